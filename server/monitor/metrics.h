/*
 * metrics.h - the metrics of this member, for Prometheus. Main thread.
 */
#ifndef PAWL_MONITOR_METRICS_H
#define PAWL_MONITOR_METRICS_H

#include "server/monitor/stats.h"

struct watch_stats {
    size_t streams, watches;
    size_t behind; /* watches that have not received all events */
};

/* The numbers of responses to /health. */
struct health_counts {
    uint64_t successes, failures;
};

/* Where the values come from. The pointers are borrowed. */
struct metrics_sources {
    const struct service *service;
    const struct waiters *waiters;
    const struct member_stats *stats;
    struct watch_stats watches;
    struct health_counts health;
    const struct tls *client_tls; /* NULL without TLS */
    int64_t start_time; /* when the process started, in seconds since 1970 */
};

/* Appends all metrics to out. */
void metrics_print(struct buffer *out, const struct metrics_sources *from);

#endif
