/*
 * report.c - writes or buffers messages about flags.
 */
#include "server/options/report.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/array.h"
#include "proto/base/text.h"

struct line {
    enum log_level level;
    char *text;
};

/*
 * This state is global, like the logger's, because every check reports to it.
 */
static struct {
    bool is_on;
    struct line *lines;
    size_t n;
} held;

/* Write the line, and free its text. */
static void write_line(struct line line)
{
    if (logger_is_json()) {
        log_line(line.level, "%s", line.text);
    } else {
        char *text = text_escaped(line.text);

        fprintf(stderr, "pawld: %s%s\n",
                line.level == LOG_WARN ? "warning: " : "", text);
        free(text);
    }
    free(line.text);
}

void report_line(enum log_level level, const char *format, ...)
{
    struct line line = {.level = level};
    va_list args;

    if (held.n > 0 && held.lines[held.n - 1].level == LOG_ERROR) {
        /*
         * Drop the message: it may be a mere consequence of the earlier error.
         */
        return;
    }
    va_start(args, format);
    if (vasprintf(&line.text, format, args) < 0) {
        abort(); /* no memory */
    }
    va_end(args);
    if (held.is_on) {
        ARRAY_APPEND(held.lines, held.n, line);
    } else {
        write_line(line);
    }
}

bool report_bad(const char *flag, const char *value, const char *why)
{
    report_line(LOG_ERROR, "--%s '%s': %s", flag, value, why);
    return false;
}

void report_hold(void)
{
    held.is_on = true;
}

void report_release(void)
{
    for (size_t i = 0; i < held.n; i++) {
        write_line(held.lines[i]);
    }
    free(held.lines);
    held.lines = nullptr;
    held.n = 0;
    held.is_on = false;
}
