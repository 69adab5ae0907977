/*
 * report.h - messages about flags, on standard error. Main thread.
 *
 * Their format depends on a flag too, which may be read last. So they are
 * buffered while the flags are read.
 */
#ifndef PAWL_OPTIONS_REPORT_H
#define PAWL_OPTIONS_REPORT_H

#include "server/base/logger.h"

/* level is LOG_WARN or LOG_ERROR. */
void report_line(enum log_level level, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Report an error about the value of a flag. Always returns false. */
bool report_bad(const char *flag, const char *value, const char *why);

/*
 * Buffer all lines until report_release(), which writes them up to the first
 * error.
 */
void report_hold(void);
void report_release(void);

#endif
