/*
 * introduce.h - a running member whose list of members is empty, or so old that
 * it rejects a caller as unknown, asks the servers of --initial-cluster for
 * theirs, each second, until it is connected and has a leader. Main thread.
 */
#ifndef PAWL_INTRODUCE_H
#define PAWL_INTRODUCE_H

#include "server/options/options.h"
#include "server/recovery/identify.h"

/* The caller sets the first four, which are borrowed; the rest is zero. */
struct introduction {
    struct rpc_loop *loop;
    struct trust *trust;
    const struct options *options;
    struct peers *peers;
    struct identify_round *round; /* NULL: none is under way */
    uint64_t next_ms;
};

void introduction_tick(struct introduction *i);
void introduction_release(struct introduction *i);

#endif
