/*
 * warnlimit.c - see warnlimit.h.
 */
#include "server/base/warnlimit.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>

#include "proto/base/base.h"
#include "server/base/logger.h"

/* This guards every struct warnlimit, because the main thread flushes those of
 * the threads that write to the disk, which may be idle or may hang. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static void begin_interval(struct warnlimit *l, uint64_t now_ms)
{
    l->end_ms =
        now_ms + (l->interval_ms != 0 ? l->interval_ms : WARNLIMIT_INTERVAL_MS);
    l->n_warnings = l->n_suppressed = 0;
}

/* The count is the first line of a new interval, so a constant flood causes no
 * more lines than the limit. */
static void flush(struct warnlimit *l, uint64_t now_ms)
{
    if (l->n_suppressed > 0 && now_ms >= l->end_ms) {
        log_line(LOG_WARN,
                 "suppressed %" PRIu64 " similar warning(s), such as: %s",
                 l->n_suppressed, l->longest);
        begin_interval(l, now_ms);
        l->n_warnings = 1;
    }
}

void warnlimit_add(struct warnlimit *l, uint64_t now_ms, uint64_t took_ms,
                   const char *format, ...)
{
    char text[WARNLIMIT_TEXT_BYTES];
    va_list arguments;

    va_start(arguments, format);
    pthread_mutex_lock(&mutex);
    flush(l, now_ms);
    if (now_ms >= l->end_ms) {
        begin_interval(l, now_ms);
    }
    if (l->n_warnings++ <= l->n_extra_lines) {
        vsnprintf(text, sizeof(text), format, arguments);
        log_line(LOG_WARN, "%s", text);
    } else if (l->n_suppressed++ == 0 || took_ms > l->longest_ms) {
        vsnprintf(l->longest, sizeof(l->longest), format, arguments);
        l->longest_ms = took_ms;
    }
    pthread_mutex_unlock(&mutex);
    va_end(arguments);
}

void warnlimit_flush(struct warnlimit *l, uint64_t now_ms)
{
    pthread_mutex_lock(&mutex);
    flush(l, now_ms);
    pthread_mutex_unlock(&mutex);
}

void warnlimit_check_sync(struct warnlimit *l, const char *file,
                          uint64_t start_us)
{
    uint64_t now_us = clock_us(), took_ms = (now_us - start_us) / 1000;

    if (took_ms > WARNLIMIT_SYNC_MS) {
        warnlimit_add(
            l, now_us / 1000, took_ms,
            "slow disk: writing and syncing %s took %" PRIu64
            " ms; check for other load on this disk, or use a faster one",
            file, took_ms);
    }
}
