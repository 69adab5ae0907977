/*
 * jwt.h - JSON Web Tokens (RFC 7519) with etcd's claims: username and revision.
 * Signed and verified by OpenSSL. All functions are thread-safe.
 */
#ifndef PAWL_JWT_H
#define PAWL_JWT_H

#include <stddef.h>
#include <stdint.h>

#include "proto/base/arena.h"
#include "proto/base/base.h"

struct jwt_key;

struct jwt_claims {
    const char *user;
    /* The auth revision at the login; see struct auth_subject. */
    uint64_t revision;
    /* The login's index in the Raft log; 0: the token has no index. */
    uint64_t index;
    /* The cluster that has issued the token; 0: the token does not say. */
    uint64_t cluster_id;
    int64_t expires_s; /* Unix time; 0: the token has no expiry */
    /* Unix time; 0: valid from the start. jwt_encode() ignores it. */
    int64_t not_before_s;
};

/*
 * method is HS256, RS256, PS256 or ES256, each also with 384 and 512, or EdDSA.
 * For HS, private_key is the secret itself; otherwise both keys are PEM. With a
 * public key alone, tokens can only be verified. Returns NULL with *error set
 * on failure.
 */
struct jwt_key *jwt_key_new(const char *method, struct slice private_key,
                            struct slice public_key, const char **error);
void jwt_key_free(struct jwt_key *k); /* NULL is fine */

/* Returns a token that the caller frees, or NULL if the key cannot sign. */
char *jwt_encode(const struct jwt_key *k, const struct jwt_claims *claims);
/*
 * Returns false if the token was not signed with this key and method, or if a
 * claim is missing or malformed. Times are not compared with the clock.
 * claims->user is in the arena.
 */
bool jwt_decode(const struct jwt_key *k, struct slice token,
                struct arena *arena, struct jwt_claims *claims);

#endif
