/*
 * tokens.h - what a client gets for its password, and sends with each request.
 *
 * A token is a signed JSON Web Token, so every member can check it:
 * - simple: signed with the key that AuthEnable put into the replicated state.
 *   It expires when this member has not received it for the TTL, and a restart
 *   ends it. It depends on no wall clock: see tokens_mark().
 * - jwt: signed with keys in files, as etcd's. It has an end.
 *
 * A token also ends with a new password of its user, or with the user. Main
 * thread.
 */
#ifndef PAWL_TOKENS_H
#define PAWL_TOKENS_H

#include "server/auth/auth.h"

struct tokens;

/*
 * option: as etcd's --auth-token: "simple", or "jwt,sign-method=RS256,
 * pub-key=FILE,priv-key=FILE,ttl=5m". ttl_s: of simple tokens. cluster_id: a
 * simple token of another cluster is invalid, although that may have begun with
 * the same backup. NULL: error says why.
 */
struct tokens *tokens_new(const char *option, uint64_t ttl_s,
                          uint64_t cluster_id, char *error, size_t error_size);
void tokens_free(struct tokens *t); /* NULL is fine */

struct tokens_time {
    uint64_t ms;    /* monotonic */
    int64_t unix_s; /* only for jwt */
};

/*
 * A mark: all entries after index were committed after the time ms (monotonic).
 * A simple token that this member receives for the first time is valid only if
 * its login is after a mark that is younger than the TTL. So the caller adds
 * one whenever tokens_need_mark() is true.
 */
void tokens_mark(struct tokens *t, uint64_t index, uint64_t ms);
bool tokens_need_mark(const struct tokens *t, uint64_t now_ms);

/* A token for who, from malloc. index: of the entry of this login. NULL: this
 * member has no key to sign with. */
char *tokens_issue(struct tokens *t, const struct auth *a,
                   struct auth_subject who, uint64_t index,
                   struct tokens_time now);
/*
 * The user of this token. The name is in the arena.
 *
 * ST_INVALID_AUTH_TOKEN  it is not genuine, has expired, or its user has
 * another password or is gone. Or this member has not applied yet what makes it
 * valid: that is certain after a read index.
 */
enum status tokens_identify(struct tokens *t, const struct auth *a,
                            struct slice token, struct tokens_time now,
                            struct arena *arena, struct auth_subject *who);

#endif
