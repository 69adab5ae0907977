/*
 * call.h - operations that go through the services of server/api/, which run
 * unmodified: transactions, compaction, and the Lock and Election services.
 */
#ifndef TESTS_SIM_CALL_H
#define TESTS_SIM_CALL_H

#include "tests/sim/clients/session.h"
#include "tests/sim/system/calls.h"

struct process;

bool call_is_for(const struct op *op);
/*
 * Send the request. Its memory comes from the arena, which must live as long as
 * the call. The call may be complete when this function returns.
 */
void call_start(struct process *p, const struct op *op, struct client_call *a,
                struct arena *arena);
/* Interpret the response, and compare it with the model. */
struct op_answer call_answer(struct process *p, uint64_t attempt,
                             const struct client_call *client_call,
                             enum grpc_code code, const char *text,
                             const uint8_t *reply, size_t size);

#endif
