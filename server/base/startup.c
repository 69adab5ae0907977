/* startup.c - stores the latest startup status message, under a mutex. */
#include "server/base/startup.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static char report[480] = "reading its data directory";

void startup_report(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    pthread_mutex_lock(&mutex);
    (void)vsnprintf(report, sizeof(report), format, args); /* may truncate */
    pthread_mutex_unlock(&mutex);
    va_end(args);
}

struct startup_text startup_text(void)
{
    struct startup_text t;

    pthread_mutex_lock(&mutex);
    (void)snprintf(t.text, sizeof(t.text), "this member is starting: %s",
                   report);
    pthread_mutex_unlock(&mutex);
    for (char *c = t.text; *c != '\0'; c++) {
        if (*c < ' ' || *c > '~' || *c == '"' || *c == '\\') {
            *c = '\'';
        }
    }
    return t;
}
