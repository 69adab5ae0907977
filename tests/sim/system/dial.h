/*
 * dial.h - how long a process needs to open a connection: the lookup of the
 * host name, then three round trips (TCP, TLS, HTTP/2). It follows the contract
 * of struct rpc_channel_config in proto/rpc/rpc.h, with the timeout that the
 * code under test has given.
 *
 * It is used only in runs with long round trips or with host names. In the
 * others a connection opens immediately.
 */
#ifndef TESTS_SIM_DIAL_H
#define TESTS_SIM_DIAL_H

#include "tests/sim/options.h"

struct process;

/* What a process knows of host names. Zero-initialised at each start, as if the
 * file `addresses` were missing. */
struct dial_names {
    struct dial_name *list;
    size_t n;
};

void dial_names_release(struct dial_names *names);

/*
 * Draws round-trip times and host names for a share of the runs of whole nodes.
 * Returns the factor by which the timeouts must grow to fit the distance, or 1.
 */
uint64_t dial_draw(struct run_options *o);
bool dial_is_simulated(const struct run_options *o);
/*
 * The backoff of a client before this attempt. A start takes long in such runs,
 * so without a backoff they would consist of rejected requests.
 */
uint64_t dial_retry_us(const struct run_options *o, uint64_t tries);

/*
 * Make one connection attempt, starting now. *end_us gets the simulated time at
 * which it ends. Returns why it fails, or NULL if the connection is open then.
 */
const char *dial(struct process *p, struct dial_names *names,
                 const char *address, uint64_t timeout_ms, uint64_t *end_us);

#endif
