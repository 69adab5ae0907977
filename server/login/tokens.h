/*
 * tokens.h - what a client gets for its password, and sends with each request.
 *
 * A token is a signed JSON Web Token, so every member can check it:
 * - simple: signed with the key that AuthEnable put into the replicated state.
 *   It expires when this member has not received it for the TTL, or when the
 *   member restarts. It depends on no wall clock: see tokens_mark().
 * - jwt: signed with keys in files, as etcd's. It expires at a fixed time.
 *
 * A token also becomes invalid when its user gets a new password or is deleted.
 * Main thread.
 */
#ifndef PAWL_TOKENS_H
#define PAWL_TOKENS_H

#include "server/auth/auth.h"

struct tokens;

/*
 * option is as etcd's --auth-token: "simple", or
 * "jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m". ttl_s is the TTL
 * of simple tokens. cluster_id makes the simple tokens of another cluster
 * invalid, even if that cluster was restored from the same backup. Returns NULL
 * with error set on failure.
 */
struct tokens *tokens_new(const char *option, uint64_t ttl_s,
                          uint64_t cluster_id, char *error, size_t error_size);
void tokens_free(struct tokens *t); /* NULL is fine */

struct tokens_time {
    uint64_t ms;    /* monotonic */
    int64_t unix_s; /* only for jwt */
};

/*
 * Record a mark: all entries after index were committed after the time ms
 * (monotonic). A simple token that this member receives for the first time is
 * valid only if its login is after a mark that is younger than the TTL. So the
 * caller adds a mark whenever tokens_need_mark() is true.
 */
void tokens_mark(struct tokens *t, uint64_t index, uint64_t ms);
bool tokens_need_mark(const struct tokens *t, uint64_t now_ms);

/*
 * Returns a token for who, which the caller frees. index is that of the login's
 * entry. Returns NULL if this member has no key to sign with.
 */
char *tokens_issue(struct tokens *t, const struct auth *a,
                   struct auth_subject who, uint64_t index,
                   struct tokens_time now);
/*
 * Find the user of this token. The name is in the arena.
 *
 * Returns ST_INVALID_AUTH_TOKEN if the token is not genuine or has expired, or
 * if its user has a new password or was deleted. The cause may also be that
 * this member has not yet applied the entry that makes the token valid, so the
 * error is certain only after a read index.
 */
enum status tokens_identify(struct tokens *t, const struct auth *a,
                            struct slice token, struct tokens_time now,
                            struct arena *arena, struct auth_subject *who);

#endif
