/*
 * lock_clients.h - clients that take and give back a few locks, and write under
 * their tokens.
 *
 * A locker acquires, does a fenced write of its token to g/NAME, and releases;
 * now and then it abandons its lock, as a crashed client would, or tries a
 * write with one of its old tokens.
 */
#ifndef E2E_LOCKERS_H
#define E2E_LOCKERS_H

#include "tests/e2e/clients/run.h"

struct lock_clients;

struct lock_clients *lock_clients_start(struct run *r, size_t n);
void lock_clients_join(struct lock_clients *l);
/*
 * No two clients held a lock at the same time; tokens rose with each grant;
 * fenced writes are in the order of their tokens.
 */
void lock_clients_verify(struct lock_clients *l);
void lock_clients_report(const struct lock_clients *l);
void lock_clients_free(struct lock_clients *l);

#endif
