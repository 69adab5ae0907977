/*
 * notifier.h - reports to a service manager such as systemd (Type=notify).
 *
 * The protocol is that of sd_notify(3): datagrams to the socket that the
 * variable NOTIFY_SOCKET names. Each report has the whole state, so one that is
 * lost needs no retry, and no call waits.
 *
 * Only one thread reports at a time: the one whose loop serves the client
 * ports. So the manager's watchdog kills the process if that loop hangs.
 */
#ifndef PAWL_NOTIFIER_H
#define PAWL_NOTIFIER_H

struct notifier;

/* Returns NULL if no manager asks for reports. All functions accept NULL. */
struct notifier *notifier_new(void);

/* Reports that the process is stopping, which turns the watchdog off. */
void notifier_free(struct notifier *n);

/*
 * Mark the start as complete for the manager; a report is due immediately.
 * Until this call, each report extends the time limit of the start. Any thread.
 */
void notifier_set_ready(struct notifier *n);

/*
 * Returns true if a report is due: once a second, or more often if the watchdog
 * needs that.
 */
bool notifier_is_due(const struct notifier *n);

/* Feeds the watchdog, and sets the line that `systemctl status` shows. */
void notifier_report(struct notifier *n, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
