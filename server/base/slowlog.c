/*
 * slowlog.c - warnings about slow operations, at most one per interval.
 */
#include "server/base/slowlog.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "proto/base/base.h"
#include "server/base/logger.h"

void slowlog_add(struct slowlog *l, uint64_t now_ms, uint64_t took_ms,
                 const char *format, ...)
{
    char text[512];
    va_list arguments;

    if (now_ms < l->quiet_until_ms) {
        l->n_skipped++;
        l->longest_ms = took_ms > l->longest_ms ? took_ms : l->longest_ms;
        return;
    }
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (l->n_skipped == 0) {
        log_line(LOG_WARN, "%s", text);
    } else {
        log_line(LOG_WARN,
                 "%s (%" PRIu64
                 " similar messages suppressed; the slowest took %" PRIu64
                 " ms)",
                 text, l->n_skipped, l->longest_ms);
    }
    *l = (struct slowlog){.quiet_until_ms = now_ms + SLOWLOG_INTERVAL_MS};
}

void slowlog_check_sync(struct slowlog *l, const char *file, uint64_t start_us)
{
    uint64_t now_us = clock_us(), took_ms = (now_us - start_us) / 1000;

    if (took_ms > SLOWLOG_SYNC_MS) {
        slowlog_add(
            l, now_us / 1000, took_ms,
            "slow disk: writing and syncing %s took %" PRIu64
            " ms; check for other load on this disk, or use a faster one",
            file, took_ms);
    }
}
