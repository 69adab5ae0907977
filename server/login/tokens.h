/*
 * tokens.h - what a client gets for its password, and sends with each request.
 *
 * A token is a signed JSON Web Token, so a login needs no entry in the log, and
 * every member accepts it, also after a restart:
 * - simple: signed with the key that AuthEnable put into the replicated state.
 *   It expires when this member has not received it for the TTL. A restart
 *   starts this time again for tokens of the last 24 hours. Older ones end.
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

/* The time: for tests. tokens_now() reads both clocks. */
struct tokens_time {
    uint64_t ms;    /* clock_ms() */
    int64_t unix_s; /* only the expiry of tokens depends on it */
};
struct tokens_time tokens_now(void);

/* A token for who, from malloc. NULL: this member has no key to sign with. */
char *tokens_issue(struct tokens *t, const struct auth *a,
                   struct auth_subject who, struct tokens_time now);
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
