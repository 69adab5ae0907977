/*
 * startup.h - what a member that has not started yet is doing, or waits for.
 * Clients and health checks get this message (server/daemon/startupserver.h).
 * Any thread.
 *
 * Call startup_report() when a startup phase begins that may take long, and as
 * often as its progress changes. Nothing is logged, and after startup a call
 * has no effect.
 */
#ifndef PAWL_STARTUP_H
#define PAWL_STARTUP_H

#include "proto/base/base.h"

/* Printable ASCII without '"' and '\', so that it fits into any response. */
struct startup_text {
    char text[512];
};

/*
 * Set the message, such as "waiting for all members of --initial-cluster: 2 of
 * 3 reachable". Clients get it without authentication: it may have names and
 * addresses of members, but no keys, values, users or paths of files.
 */
void startup_report(const char *format, ...)
    __attribute__((format(printf, 1, 2)));

/* Returns "this member is starting: " followed by the last report. */
struct startup_text startup_text(void);

#endif
