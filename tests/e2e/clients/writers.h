/*
 * writers.h - clients that write continuously, and others that read meanwhile.
 *
 * Each write has a unique value, "WRITER.SEQUENCE". Most go to a key of their
 * own, u/WRITER/SEQUENCE; each eighth goes to a key that is written repeatedly:
 * s/N, which all writers share, or c/WRITER.
 */
#ifndef E2E_WRITERS_H
#define E2E_WRITERS_H

#include "tests/e2e/clients/run.h"

struct writers;

struct writers *writers_new(struct run *r, size_t n_writers, size_t n_readers);
/* Start the clients' threads, also after writers_stop(). */
void writers_start(struct writers *w);
/* Stop them (run->stop) and wait until they have ended. */
void writers_stop(struct writers *w);
/*
 * Check the servers once they are settled: every member holds the same;
 * acknowledged writes are there, at the revision of their response; rejected
 * ones are not; nothing was applied twice.
 */
void writers_verify(struct writers *w);
void writers_report(const struct writers *w);
void writers_free(struct writers *w);

#endif
