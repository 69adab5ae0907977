/*
 * slowlog.h - warnings with a limit on their rate, mostly about operations that
 * took too long.
 *
 * Each kind of warning has a struct slowlog. Its first warning begins an
 * interval, in which further warnings are only counted. slowlog_flush() logs
 * that count when the interval has ended. Any thread.
 */
#ifndef PAWL_SLOWLOG_H
#define PAWL_SLOWLOG_H

#include <stdint.h>

#define SLOWLOG_INTERVAL_MS 10000
/* As in etcd, a synced write is slow if it takes longer than this. */
#define SLOWLOG_SYNC_MS 1000
#define SLOWLOG_TEXT_BYTES 1024
/* As now_ms, this makes slowlog_flush() log any count, before an exit. */
#define SLOWLOG_AT_EXIT (UINT64_MAX / 2)

/* Initialise it with zeros. The owner may then set the first two fields. */
struct slowlog {
    uint64_t interval_ms;   /* 0: SLOWLOG_INTERVAL_MS */
    unsigned n_extra_lines; /* lines in one interval, after the first */

    uint64_t end_ms;     /* the end of the current interval */
    uint64_t n_warnings; /* in that interval, whether logged or not */
    uint64_t n_suppressed;
    /* The suppressed warning with the longest duration, or else the first. */
    uint64_t longest_ms;
    char longest[SLOWLOG_TEXT_BYTES];
};

/*
 * Report an event at now_ms, of any monotonic clock. The format describes it.
 * took_ms is its duration, or 0.
 */
void slowlog_add(struct slowlog *l, uint64_t now_ms, uint64_t took_ms,
                 const char *format, ...) __attribute__((format(printf, 4, 5)));
/* Log how many warnings were suppressed, if their interval has ended. Call this
 * on each tick. */
void slowlog_flush(struct slowlog *l, uint64_t now_ms);

/* Report a write to that file, which began at start_us of clock_us() and has
 * just ended, if it took more than SLOWLOG_SYNC_MS. */
void slowlog_check_sync(struct slowlog *l, const char *file, uint64_t start_us);

#endif
