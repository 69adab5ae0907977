/*
 * logger.c - formats lines; a thread writes them once logger_start() was
 * called.
 */
#include "server/base/logger.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/fdwrite.h"
#include "proto/base/text.h"

#define TEXT_BYTES_MAX 2000
/* A line adds time and level to the text; in JSON, one byte may become six. */
#define LINE_BYTES_MAX (6 * TEXT_BYTES_MAX + 80)

static const char *const level_names[] = {"debug", "info", "warn", "error"};

/* The logger's state is global, because all threads and layers log. */
static atomic_int threshold = LOG_INFO;
static atomic_bool writes_json;

void logger_set_level(enum log_level level)
{
    atomic_store(&threshold, (int)level);
}

bool logger_parse_level(const char *text, enum log_level *level)
{
    for (int i = LOG_DEBUG; i <= LOG_ERROR; i++) {
        if (strcasecmp(text, level_names[i]) == 0) {
            *level = (enum log_level)i;
            return true;
        }
    }
    return false;
}

void logger_set_json(bool is_json)
{
    atomic_store(&writes_json, is_json);
}

bool logger_is_json(void)
{
    return atomic_load(&writes_json);
}

void logger_format_time(char time[LOGGER_TIME_BYTES])
{
    int64_t ms = clock_wall_ms();
    time_t seconds = (time_t)(ms / 1000);
    struct tm utc;
    size_t n = strftime(time, LOGGER_TIME_BYTES, "%Y-%m-%dT%H:%M:%S",
                        gmtime_r(&seconds, &utc));

    (void)snprintf(time + n, LOGGER_TIME_BYTES - n, ".%03dZ", (int)(ms % 1000));
}

/* ---- formats ------------------------------------------------------------- */

/*
 * Escape text for a JSON string. A message may contain any bytes of a client,
 * or be truncated inside a character: bytes that are not UTF-8 become U+FFFD.
 */
static char *escape(char *to, const char *text)
{
    while (*text != '\0') {
        unsigned char c = (unsigned char)*text;
        size_t n = text_printable_size(text, strnlen(text, 4));

        if (n == 0) {
            to += snprintf(to, 7, "\\u%04x", c < 0x80 ? c : 0xfffdu);
            text++;
            continue;
        }
        if (c == '"' || c == '\\') {
            *to++ = '\\';
        }
        to = mempcpy(to, text, n);
        text += n;
    }
    return to;
}

/* Returns the size of the line. */
static size_t format_line(char line[LINE_BYTES_MAX], const char *level,
                          const char *text)
{
    char time[LOGGER_TIME_BYTES], *end;

    logger_format_time(time);
    if (!logger_is_json()) {
        end = line + snprintf(line, LINE_BYTES_MAX, "%s %-5s ", time, level);
        return (size_t)(stpcpy(text_escape(end, text), "\n") - line);
    }
    end = line + snprintf(line, LINE_BYTES_MAX,
                          "{\"level\":\"%s\",\"ts\":\"%s\",\"msg\":\"", level,
                          time);
    end = stpcpy(escape(end, text), "\"}\n");
    return (size_t)(end - line);
}

/* ---- the thread ---------------------------------------------------------- */

#define WAITING_BYTES_MAX ((size_t)64 << 10)
#define FLUSH_S 1

static struct {
    pthread_mutex_t mutex; /* never held while something is written */
    pthread_cond_t wake;   /* signalled when lines are waiting */
    /* Signalled when no line is waiting or being written. */
    pthread_cond_t idle;
    bool running, writing;
    size_t n; /* bytes used in waiting */
    unsigned long lost;
    char waiting[WAITING_BYTES_MAX];
} out = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static void report_lost(unsigned long n_lines)
{
    char text[64], line[LINE_BYTES_MAX];

    (void)snprintf(text, sizeof(text), "%lu log lines were dropped", n_lines);
    (void)fdwrite_all(STDERR_FILENO, line, format_line(line, "warn", text));
}

static void *writer_main(void *arg)
{
    static char leaving[WAITING_BYTES_MAX];

    (void)arg;
    pthread_mutex_lock(&out.mutex);
    for (;;) {
        unsigned long lost = out.lost;
        size_t n = out.n;

        if (n == 0) {
            out.writing = false;
            pthread_cond_broadcast(&out.idle);
            pthread_cond_wait(&out.wake, &out.mutex);
            continue;
        }
        memcpy(leaving, out.waiting, n);
        out.n = 0;
        out.lost = 0;
        out.writing = true;
        pthread_mutex_unlock(&out.mutex);
        (void)fdwrite_all(STDERR_FILENO, leaving, n);
        if (lost > 0) {
            report_lost(lost);
        }
        pthread_mutex_lock(&out.mutex);
    }
    return nullptr;
}

void logger_start(void)
{
    pthread_condattr_t monotonic;
    pthread_t thread;

    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&out.wake, nullptr);
    pthread_cond_init(&out.idle, &monotonic);
    pthread_condattr_destroy(&monotonic);
    if (pthread_create(&thread, nullptr, writer_main, nullptr) != 0) {
        return; /* without this thread, each thread writes its own lines */
    }
    /* Ignore errors: the name is only cosmetic. */
    (void)pthread_setname_np(thread, "logger");
    pthread_detach(thread); /* runs until the process ends */
    pthread_mutex_lock(&out.mutex);
    out.running = true;
    pthread_mutex_unlock(&out.mutex);
    /* If this fails, the last lines may be lost at exit. */
    (void)atexit(logger_flush);
}

/*
 * Wait until all lines are written; returns false after FLUSH_S. The caller
 * holds the mutex.
 */
static bool wait_until_idle(void)
{
    struct timespec end;
    int error = 0;

    clock_gettime(CLOCK_MONOTONIC, &end);
    end.tv_sec += FLUSH_S;
    while (error == 0 && (out.n > 0 || out.writing)) {
        error = pthread_cond_timedwait(&out.idle, &out.mutex, &end);
    }
    return error == 0;
}

void logger_flush(void)
{
    pthread_mutex_lock(&out.mutex);
    if (out.running) {
        (void)wait_until_idle(); /* after a second the rest is lost */
    }
    pthread_mutex_unlock(&out.mutex);
}

static void put(const char *line, size_t n, bool is_last)
{
    bool running;

    pthread_mutex_lock(&out.mutex);
    running = out.running;
    if (running && is_last && out.n + n > WAITING_BYTES_MAX) {
        (void)wait_until_idle();
    }
    if (running && out.n + n > WAITING_BYTES_MAX) {
        out.lost++;
    } else if (running) {
        memcpy(out.waiting + out.n, line, n);
        out.n += n;
        pthread_cond_signal(&out.wake);
    }
    pthread_mutex_unlock(&out.mutex);
    if (!running) {
        (void)fdwrite_all(STDERR_FILENO, line, n);
    }
}

/* ---- lines --------------------------------------------------------------- */

static void write_line(const char *level, const char *text, bool is_last)
{
    char line[LINE_BYTES_MAX];

    put(line, format_line(line, level, text), is_last);
}

static void log_to_stderr(enum log_level level, const char *text)
{
    write_line(level_names[level], text, false);
}

static void end_process(const char *text)
{
    write_line("fatal", text, true);
    logger_flush();
    _exit(1);
}

static struct log_sink sink = {log_to_stderr, end_process};

void logger_set_sink(const struct log_sink *other)
{
    sink = *other;
}

void log_line(enum log_level level, const char *format, ...)
{
    char text[TEXT_BYTES_MAX];
    va_list ap;

    if ((int)level < atomic_load(&threshold)) {
        return;
    }
    va_start(ap, format);
    (void)vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    sink.write(level, text);
}

void log_die(const char *format, ...)
{
    char text[TEXT_BYTES_MAX];
    va_list ap;

    va_start(ap, format);
    (void)vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    sink.die(text);
    abort(); /* die() must not return */
}
