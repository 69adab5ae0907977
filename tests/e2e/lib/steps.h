/*
 * steps.h - steps that many tests take with one member of a cluster. A step
 * that does not succeed fails the test. Only for the main thread.
 */
#ifndef E2E_STEPS_H
#define E2E_STEPS_H

#include "tests/e2e/lib/cluster.h"

/* Check that a call has succeeded, and release its answer. */
#define step_succeeds(call)                                                    \
    do {                                                                       \
        struct answer answer_ = (call);                                        \
        ck_assert_msg(answer_.code == GRPC_OK, "%s", answer_.text);            \
        answer_release(&answer_);                                              \
    } while (0)

/* A client of member i whose calls wait for WAIT_TIMEOUT_MS. The caller frees
 * it.
 */
struct client *step_connect(struct cluster *c, size_t i);

/* Put a key at member i. The first attempt must succeed. */
void step_put(struct cluster *c, size_t i, const char *key, const char *value);
/* The same, but the put is retried while the member is unavailable. So it may
 * be applied more than once. */
void step_put_with_retries(struct cluster *c, size_t i, const char *key,
                           const char *value);

/* Check the value of a key with a linearizable read at member i. Revision 0 is
 * the newest one. If value is NULL, the key must not exist. */
void step_assert_value(struct cluster *c, size_t i, const char *key,
                       int64_t revision, const char *value);
/* Check the answer to a read of one key in the same way, and release it. */
void step_assert_answer(struct answer a, const char *value);

/* The status of member i, which must respond immediately. */
struct member_status step_status(struct cluster *c, size_t i);

/* Wait until the log of member i has a line with this text. */
void step_wait_for_log(struct cluster *c, size_t i, const char *text);
/* The number of lines with this text in the log of member i. */
size_t step_count_in_log(struct cluster *c, size_t i, const char *text);

#endif
