/*
 * supervisor.h - a process that kills a command when its lock is lost.
 */
#ifndef PAWL_CTL_SUPERVISOR_H
#define PAWL_CTL_SUPERVISOR_H

#include <stdbool.h>
#include <sys/types.h>

struct ctl_supervisor {
    pid_t pid;
    pid_t command; /* and its process group */
    int socket;    /* wait statuses of the command; ends with the supervisor */
    bool
        foreground; /* the command's group is the terminal's foreground group */
};

/*
 * Starts a command in a process group of its own, in the foreground if pawlctl
 * is. The command and all its descendants are killed when pawlctl ends without
 * ctl_supervisor_release(), or when the descriptor lease_end becomes readable.
 * False: errno has the reason.
 */
bool ctl_supervisor_start(struct ctl_supervisor *s, char **command,
                          int lease_end);
/* Waits for the next number on the socket. False: the socket was closed. */
bool ctl_supervisor_read(int socket, int *value);
/* The command has ended: its remaining descendants are not killed. */
void ctl_supervisor_release(const struct ctl_supervisor *s);
/* Ends the supervisor and waits for it. Without ctl_supervisor_release() it
 * first kills the command and its descendants. */
void ctl_supervisor_stop(struct ctl_supervisor *s);

#endif
