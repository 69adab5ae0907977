/* histogram.c - latency histograms. */
#include "server/base/histogram.h"

uint64_t histogram_limit_us(const struct histogram *h, size_t i)
{
    ASSERT(i < HISTOGRAM_BUCKETS - 1);
    return (uint64_t)(h->has_fine_buckets ? 100 : 1000) << i;
}

void histogram_add(struct histogram *h, uint64_t us)
{
    size_t i = 0;

    while (i < HISTOGRAM_BUCKETS - 1 && us > histogram_limit_us(h, i)) {
        i++;
    }
    atomic_fetch_add_explicit(&h->buckets[i], 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&h->sum_us, us, memory_order_relaxed);
}
