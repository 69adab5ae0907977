/*
 * warnlimit.h - rate-limited warnings.
 *
 * Each kind of warning has a struct warnlimit. Its first warning begins an
 * interval, in which further warnings are only counted. warnlimit_flush() logs
 * that count when the interval has ended. Any thread.
 */
#ifndef PAWL_WARNLIMIT_H
#define PAWL_WARNLIMIT_H

#include <stdint.h>

#define WARNLIMIT_INTERVAL_MS 10000
/* As in etcd, a synced write is slow if it takes longer than this. */
#define WARNLIMIT_SYNC_MS 1000
#define WARNLIMIT_TEXT_BYTES 1024
/* As now_ms, this makes warnlimit_flush() log any count, before an exit. */
#define WARNLIMIT_AT_EXIT (UINT64_MAX / 2)

/* Initialise it with zeros. The owner may then set the first two fields. */
struct warnlimit {
    uint64_t interval_ms;   /* 0: WARNLIMIT_INTERVAL_MS */
    unsigned n_extra_lines; /* lines in one interval, after the first */

    uint64_t end_ms;     /* the end of the current interval */
    uint64_t n_warnings; /* in that interval, whether logged or not */
    uint64_t n_suppressed;
    /* The suppressed warning with the longest duration, or else the first. */
    uint64_t longest_ms;
    char longest[WARNLIMIT_TEXT_BYTES];
};

/*
 * Report an event at now_ms, of any monotonic clock. The format describes it.
 * took_ms is its duration, or 0.
 */
void warnlimit_add(struct warnlimit *l, uint64_t now_ms, uint64_t took_ms,
                   const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Log how many warnings were suppressed, if their interval has ended. Call this
 * on each tick. */
void warnlimit_flush(struct warnlimit *l, uint64_t now_ms);

/* Report a write to that file, which began at start_us of clock_us() and has
 * just ended, if it took more than WARNLIMIT_SYNC_MS. */
void warnlimit_check_sync(struct warnlimit *l, const char *file,
                          uint64_t start_us);

#endif
