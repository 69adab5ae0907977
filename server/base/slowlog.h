/*
 * slowlog.h - warnings about operations that took too long, with a limit on
 * their rate.
 *
 * Each kind of operation has a struct slowlog, which belongs to one thread.
 */
#ifndef PAWL_SLOWLOG_H
#define PAWL_SLOWLOG_H

#include <stdint.h>

/* The shortest time between two lines of one kind. */
#define SLOWLOG_INTERVAL_MS 10000
/* As in etcd, a synced write is slow if it takes longer than this. */
#define SLOWLOG_SYNC_MS 1000

/* Initialise it with zeros. */
struct slowlog {
    uint64_t quiet_until_ms; /* no line is written before this time */
    /* Slow operations that were not logged since the last line. */
    uint64_t n_skipped;
    uint64_t longest_ms; /* the longest duration of those skipped operations */
};

/*
 * Report a slow operation that ended at now_ms, of any monotonic clock. The
 * format describes it. If the last line is too recent, the operation is only
 * counted, and the next line reports that count.
 */
void slowlog_add(struct slowlog *l, uint64_t now_ms, uint64_t took_ms,
                 const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Report a write to that file, which began at start_us of clock_us() and has
 * just ended, if it took more than SLOWLOG_SYNC_MS. */
void slowlog_check_sync(struct slowlog *l, const char *file, uint64_t start_us);

#endif
