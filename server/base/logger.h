/*
 * logger.h - log lines for the operator, on standard error. Any thread.
 *
 * One line per event: time (UTC), level, text. It says what happened, to which
 * object, and what to do.
 */
#ifndef PAWL_LOGGER_H
#define PAWL_LOGGER_H

enum log_level { LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR };

void logger_set_level(enum log_level level);
/*
 * Parse "debug", "info", "warn" or "error". Returns false for any other string.
 */
bool logger_parse_level(const char *text, enum log_level *level);
/* Write each line as {"level":"info","ts":"...","msg":"..."}, as etcd does. */
void logger_set_json(bool is_json);
bool logger_is_json(void);

/* Write the current time as log lines have it: 2026-01-31T14:05:09.123Z. */
#define LOGGER_TIME_BYTES 32
void logger_format_time(char time[LOGGER_TIME_BYTES]);

/*
 * Start the thread that writes the lines, so that logging never blocks on
 * standard error, whether that is a pipe or a file on a slow disk. If 64 KiB of
 * lines are queued, further ones are dropped and counted. At exit() the thread
 * has a second to write the rest; before _exit() call logger_flush().
 */
void logger_start(void);
void logger_flush(void);

/*
 * The destination of log lines. die() gets the line of log_die() and must not
 * return. A simulator sets its own sink, which is copied, while there is only
 * one thread.
 */
struct log_sink {
    void (*write)(enum log_level level, const char *text);
    void (*die)(const char *text);
};
void logger_set_sink(const struct log_sink *other);

void log_line(enum log_level level, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/*
 * Log why the process cannot continue safely, and terminate it immediately with
 * exit status 1. Only the log is flushed, for at most a second; the next start
 * recovers.
 */
[[noreturn]] void log_die(const char *format, ...)
    __attribute__((format(printf, 1, 2)));

#endif
