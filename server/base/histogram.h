/*
 * histogram.h - a latency histogram with etcd's buckets: 1 ms, 2 ms, 4 ms ...
 * 8.192 s, and one for longer times. A fine histogram has 0.1 ms, 0.2 ms ...
 * 0.8192 s instead. Any thread may add a sample while another one reads.
 */
#ifndef PAWL_HISTOGRAM_H
#define PAWL_HISTOGRAM_H

#include <stdatomic.h>

#include "proto/base/base.h"

/* The last bucket counts times above all limits. */
#define HISTOGRAM_BUCKETS 15

/* A zeroed struct is empty. */
struct histogram {
    /* The buckets begin at 0.1 ms; set this before the first use. */
    bool has_fine_buckets;
    _Atomic uint64_t buckets[HISTOGRAM_BUCKETS];
    _Atomic uint64_t sum_us;
};

void histogram_add(struct histogram *h, uint64_t us);
/* The longest time that bucket i counts. The last bucket has no limit. */
uint64_t histogram_limit_us(const struct histogram *h, size_t i);

#endif
