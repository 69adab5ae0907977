/*
 * tokens.h - auth tokens, which a client gets by logging in and sends with each
 * request.
 *
 * A token is a signed JSON Web Token, so every member can check it:
 * - simple: signed with the key that AuthEnable put into the replicated state.
 *   It is valid while its login is in that state, where members renew it as
 *   long as they receive the token. It depends on no wall clock.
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
 * of simple tokens. cluster_id makes the tokens of another cluster
 * invalid, even if that cluster was restored from the same backup. Returns NULL
 * with error set on failure.
 */
struct tokens *tokens_new(const char *option, uint64_t ttl_s,
                          uint64_t cluster_id, char *error, size_t error_size);
void tokens_free(struct tokens *t); /* NULL is fine */

struct tokens_time {
    uint64_t ms;    /* monotonic */
    int64_t unix_s; /* only for jwt */
    /* The next two fields say how recent this member's state is. */
    uint64_t applied_index;
    uint64_t unconfirmed_ms; /* see node_unconfirmed_ms() */
};

/* The interval at which the server must renew the logins that are in use. */
uint64_t tokens_renewal_interval_ms(const struct tokens *t);
/* The TTL for the commands Login and LoginRenewal. It is 0 for jwt. */
uint64_t tokens_login_ttl_s(const struct tokens *t);
/* Returns the indexes of the *n logins whose tokens were accepted since the
 * last call. The caller frees the array. */
uint64_t *tokens_take_used(struct tokens *t, size_t *n);
/* Include this login in the next tokens_take_used(). */
void tokens_record_use(struct tokens *t, uint64_t index);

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
 * Returns ST_INVALID_AUTH_TOKEN if the token fails verification or has expired,
 * or if its user has a new password or was deleted. The cause may also be that
 * this member has not yet applied the entry that makes the token valid, so the
 * error is certain only after a read index.
 *
 * Returns ST_NOT_CAUGHT_UP if the state of this member is too old to show
 * whether the token has expired. The client keeps its token and retries.
 */
enum status tokens_identify(struct tokens *t, const struct auth *a,
                            struct slice token, struct tokens_time now,
                            struct arena *arena, struct auth_subject *who);

#endif
