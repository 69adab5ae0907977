/*
 * supervisor.h - the processes that pawlctl forks to supervise others: one for
 * each command that it runs, and an init process if its pid is 1.
 */
#ifndef PAWL_CTL_SUPERVISOR_H
#define PAWL_CTL_SUPERVISOR_H

#include <stdbool.h>
#include <sys/types.h>

/* All pointers and descriptors are borrowed. */
struct ctl_command {
    char **words;     /* ends with NULL */
    char **variables; /* its environment; ends with NULL */
    int input;        /* its standard input; -1: that of pawlctl */
    int lock_end;     /* readable once its lock is lost; -1: it has no lock */
};

struct ctl_supervisor {
    pid_t pid;
    pid_t command;   /* and its process group */
    int socket;      /* for ctl_supervisor_read(); ends with the supervisor */
    bool foreground; /* the command's group is the foreground group */
    struct ctl_tree *earlier; /* the children that pawlctl had before */
};

/*
 * Starts a command in a process group of its own. It is in the foreground if
 * pawlctl is, and if it has the same standard input. The command and all its
 * descendants are killed when pawlctl ends, or when the lock is lost.
 * False: errno has the reason.
 */
bool ctl_supervisor_start(struct ctl_supervisor *s,
                          const struct ctl_command *command);

/* The last number on the socket, unless the supervisor has killed the command
 * or was killed itself: no process is left that pawlctl must wait for. */
#define CTL_SUPERVISOR_DONE (-1)

/* Waits for the next wait status of the command, or CTL_SUPERVISOR_DONE. False:
 * the socket was closed. */
bool ctl_supervisor_read(int socket, int *value);
/*
 * SIGUSR1, SIGUSR2 and SIGWINCH go to the command alone, since they would kill
 * its helpers; after its end, to the processes that it has left as orphans. Any
 * other signal goes to the command and all its descendants.
 */
void ctl_supervisor_signal(const struct ctl_supervisor *s, int signal);
/* One of the processes that are still running; 0: none was found. */
pid_t ctl_supervisor_example(const struct ctl_supervisor *s);
/* Waits for the supervisor. Unless it has sent CTL_SUPERVISOR_DONE (is_done),
 * this also kills what is left of the command, and waits for that. */
void ctl_supervisor_stop(struct ctl_supervisor *s, bool is_done);

/*
 * The kernel drops signals for pid 1 that have no handler, and gives it all
 * orphans. So if this process has pid 1, it forks, and only the child returns.
 * The parent forwards signals, reaps orphans, and ends with the child's exit
 * code. Call it before the first thread is started.
 */
void ctl_supervisor_be_init(void);

/* 128 + n if signal n has ended the process, as in a shell. */
int ctl_exit_code_of(int wait_status);

#endif
