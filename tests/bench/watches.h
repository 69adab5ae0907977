/*
 * watches.h - many watches of one key, and how many events they have received.
 *
 * They share a few connections with one stream each, as those of etcd's clients
 * do. Events are counted, not decoded: the generator must cost less than the
 * server that it measures.
 */
#ifndef BENCH_WATCHES_H
#define BENCH_WATCHES_H

#include <stddef.h>
#include <stdint.h>

#include "tests/bench/workload.h"

struct watches;

struct watches_config {
    const char *const *addresses; /* connections take turns over them */
    size_t n_addresses;
    int epoll; /* as in connection.h */
    const struct workload *workload;
    uint64_t key;
    uint64_t count; /* at least 1 */
};

/*
 * Start to connect. Returns NULL if an address cannot be used, with the cause
 * in *reason.
 */
struct watches *watches_new(const struct watches_config *config,
                            const char **reason);
void watches_free(struct watches *w); /* NULL is fine */

/* Create the watches on connections that are up now. Call it until
   watches_are_created(). */
void watches_start(struct watches *w);
bool watches_are_created(const struct watches *w);
bool watches_are_lost(const struct watches *w); /* at least one of them */
uint64_t watches_events(const struct watches *w);

#endif
