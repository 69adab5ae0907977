/*
 * notifier.c - the datagrams of sd_notify(3).
 *
 * libsystemd would save few of these lines, and load several compression and
 * cryptography libraries into each member, also where there is no systemd.
 */
#include "server/base/notifier.h"

#include <errno.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/logger.h"

#define INTERVAL_MS_MAX 1000
#define REPORTS_PER_WATCHDOG 4
#define STATUS_BYTES 512
/* 90 s is systemd's default time limit for a start. */
#define EXTEND_TIMEOUT "EXTEND_TIMEOUT_USEC=90000000"

struct notifier {
    /*
     * An unconnected socket, because a manager that restarts creates a new
     * socket.
     */
    int fd;
    struct sockaddr_un address;
    socklen_t address_size;
    /* The time between two reports to the service manager. */
    uint64_t interval_ms;
    atomic_bool is_ready;
    /* The time and the readiness of the last report. */
    uint64_t reported_ms;
    bool reported_ready;
};

static uint64_t interval_ms(void)
{
    const char *text = getenv("WATCHDOG_USEC");
    uint64_t watchdog_ms =
        text != nullptr ? strtoull(text, nullptr, 10) / 1000 : 0;
    uint64_t ms = watchdog_ms / REPORTS_PER_WATCHDOG;

    return ms > 0 && ms < INTERVAL_MS_MAX ? ms : INTERVAL_MS_MAX;
}

struct notifier *notifier_new(void)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    size_t size = path != nullptr ? strlen(path) : 0;
    struct notifier *n;

    if (size == 0) {
        return nullptr;
    }
    if ((path[0] != '/' && path[0] != '@') ||
        size >= sizeof(address.sun_path)) {
        log_line(LOG_WARN,
                 "NOTIFY_SOCKET=%s is not a Unix socket address; the service "
                 "manager will not be notified",
                 path);
        return nullptr;
    }
    memcpy(address.sun_path, path, size);
    if (path[0] == '@') {
        address.sun_path[0] = '\0'; /* an abstract address */
    }
    n = mem_alloc(1, sizeof(*n));
    n->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (n->fd < 0) {
        log_die("cannot create a socket for NOTIFY_SOCKET: %s",
                strerror(errno));
    }
    n->address = address;
    n->address_size =
        (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size);
    n->interval_ms = interval_ms();
    return n;
}

static void send_text(const struct notifier *n, const char *text)
{
    /* Ignore errors, because the next report repeats everything. */
    (void)sendto(n->fd, text, strlen(text), MSG_NOSIGNAL,
                 (const struct sockaddr *)&n->address, n->address_size);
}

void notifier_free(struct notifier *n)
{
    if (n != nullptr) {
        send_text(n, "STOPPING=1\nSTATUS=");
        close(n->fd);
        free(n);
    }
}

void notifier_set_ready(struct notifier *n)
{
    if (n != nullptr) {
        atomic_store(&n->is_ready, true);
    }
}

bool notifier_is_due(const struct notifier *n)
{
    return n != nullptr && (clock_ms() - n->reported_ms >= n->interval_ms ||
                            atomic_load(&n->is_ready) != n->reported_ready);
}

void notifier_report(struct notifier *n, const char *format, ...)
{
    char status[STATUS_BYTES], *text;
    va_list args;

    if (n == nullptr) {
        return;
    }
    va_start(args, format);
    (void)vsnprintf(status, sizeof(status), format, args); /* may truncate */
    va_end(args);
    /*
     * Replace unprintable characters: clients choose the names of members, and
     * a newline would begin a command to the service manager.
     */
    for (char *c = status; *c != '\0'; c++) {
        if (*c < ' ' || *c > '~') {
            *c = '?';
        }
    }
    n->reported_ms = clock_ms();
    n->reported_ready = atomic_load(&n->is_ready);
    text = mem_printf("STATUS=%s\nWATCHDOG=1\n%s", status,
                      n->reported_ready ? "READY=1" : EXTEND_TIMEOUT);
    send_text(n, text);
    free(text);
}
