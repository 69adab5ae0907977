/*
 * counter.h - a counter that clients increment with exactly-once writes. It is
 * the version of the key c/n. A client retries an increment at any member until
 * it has a response.
 */
#ifndef TESTS_SIM_COUNTER_H
#define TESTS_SIM_COUNTER_H

#include "tests/sim/clients/session.h"
#include "tests/sim/system/calls.h"

/* Send an increment. The arguments are those of call_start(). */
void counter_increment(struct process *p, const struct op *op,
                       struct client_call *a, struct arena *arena);
/* Check that the response matches the one entry that executed the increment. */
struct op_answer counter_check_response(struct process *p, uint64_t attempt,
                                        struct arena *arena,
                                        const uint8_t *reply, size_t size);
/* A read of the counter whose minimum revision is the highest that any client
 * has seen. The response must be the state at that revision or a later one. */
void counter_read(struct process *p, const struct op *op, struct client_call *a,
                  struct arena *arena);
struct op_answer counter_check_read(struct process *p, const struct op *op,
                                    struct arena *arena, const uint8_t *reply,
                                    size_t size);
/*
 * At the end of a run, check that the counter equals the number of acknowledged
 * increments, plus some of those whose outcome is unknown.
 */
void counter_check(struct cluster *c);

#endif
