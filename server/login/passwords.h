/*
 * passwords.h - hashes passwords with bcrypt, on a dedicated thread: one hash
 * takes 50 ms at the default cost.
 *
 * Main thread.
 */
#ifndef PAWL_PASSWORDS_H
#define PAWL_PASSWORDS_H

#include <event2/event.h>

#include "proto/base/arena.h"

#define PASSWORD_BYTES_MAX 72 /* bcrypt ignores the rest */
#define PASSWORD_COST_MIN 4
#define PASSWORD_COST_MAX 31

struct passwords;
struct password_task; /* a hash that is queued or being computed */

/* cost is the bcrypt cost of new hashes. Each increment doubles the time. */
struct passwords *passwords_new(struct event_base *base, unsigned cost);
/* All tasks must have ended, or be cancelled. NULL is fine. */
void passwords_free(struct passwords *p);

/* The client that tries to log in. */
struct password_login {
    const char *client; /* an address with a port */
    const char *user;
};

/*
 * Hash a password. To verify a password, pass its stored hash as old, and
 * compare the result with it; with NULL, a new salt is used. The strings are
 * copied. done() gets the result, which is "" if old is not a bcrypt hash.
 *
 * login is NULL for a request that is already authorized. For fairness, the
 * next login to run is the one that shares its address or user with the fewest
 * other queued logins. So a client that guesses passwords delays only itself.
 * When too many logins wait, the one that shares them with the most is
 * rejected: its done() gets NULL. If the new login is rejected, this function
 * returns NULL instead.
 */
struct password_task *
passwords_hash(struct passwords *p, const struct password_login *login,
               const char *password, const char *old,
               void (*done)(void *context, const char *hash), void *context);
/* done() will not be called. Do not call this after done(). */
void passwords_cancel(struct password_task *t);

/*
 * Decode a hash from base64, as etcd's requests have it, into the arena.
 * Returns NULL if text is not base64.
 */
char *password_decode_hash(const char *text, struct arena *arena);

/*
 * A hash that matches no password. The password of an unknown user is compared
 * with it, so that such a login takes as long as any other.
 */
const char *passwords_dummy_hash(const struct passwords *p);

#endif
