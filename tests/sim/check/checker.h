/*
 * checker.h - is a history of one key linearizable? The checker uses Wing and
 * Gong's search, with Lowe's cache of tried states. It looks for an order in
 * which every operation takes effect between its start and its end, and returns
 * the value that its client received.
 *
 * Keys are independent, so a store is linearizable if each key is. An operation
 * with an unknown outcome is open: it may take effect at any time after its
 * begin, or never.
 */
#ifndef TESTS_SIM_CHECKER_H
#define TESTS_SIM_CHECKER_H

#include <stddef.h>
#include <stdint.h>

#define CHECK_OPEN UINT64_MAX

/* Values are numbers, 0 is "no such key". */
struct check_op {
    uint64_t begin, end; /* CHECK_OPEN: no response arrived */
    bool sees;           /* the response has the previous value */
    uint64_t seen;
    bool writes; /* it sets `value`; the value 0 is a delete */
    uint64_t value;
};

enum check_result { CHECK_GOOD, CHECK_BAD, CHECK_UNDECIDED };

/* Returns UNDECIDED if steps_max steps were not enough. */
enum check_result checker_run(const struct check_op *ops, size_t n,
                              uint64_t steps_max);

#endif
