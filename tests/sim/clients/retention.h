/*
 * retention.h - clients that add, compact and remove retained prefixes, and
 * that read old revisions inside, across and outside those prefixes (E6).
 *
 * The compacted revision of a range never falls. So a read below the one that
 * its member had when the request arrived must fail, and a read that fails must
 * be below the one that the member has when it responds.
 */
#ifndef TESTS_SIM_CLIENTS_RETENTION_H
#define TESTS_SIM_CLIENTS_RETENTION_H

#include "tests/sim/clients/session.h"
#include "tests/sim/system/calls.h"

/* Returns true if the client has begun an operation of this file, a write or a
 * compaction. It draws nothing in a run without retention. */
bool retention_use(struct cluster *c, unsigned client);
/* Draw an old revision for the keys from key up to end, often one next to a
 * compacted revision. */
int64_t retention_draw_revision(struct cluster *c, const char *key,
                                const char *end);

/* True for the operations that the next two functions handle. */
bool retention_is_for(const struct op *op);
/* Send a request. The arguments are those of call_start(). */
void retention_call(struct process *p, const struct op *op,
                    struct client_call *a, struct arena *arena);
/* Check a response, whose reply is empty unless st is ST_OK. st must be a
 * result of the operation, not a rejection. Returns the response's revision. */
int64_t retention_check_response(struct process *p, uint64_t attempt,
                                 enum status st, struct slice reply);

/* Check that a range from key up to end, at the revision of the attempt's
 * operation, may end with ST_OK, ST_COMPACTED or ST_FUTURE_REVISION. */
void retention_check_range_status(struct process *p, uint64_t attempt,
                                  const char *key, const char *end,
                                  enum status st);

#endif
