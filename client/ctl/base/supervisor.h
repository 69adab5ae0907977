/*
 * supervisor.h - the processes that pawlctl forks to supervise others: one for
 * each command that it runs, and an init process if its pid is 1.
 */
#ifndef PAWL_CTL_SUPERVISOR_H
#define PAWL_CTL_SUPERVISOR_H

#include <sys/types.h>

struct pawl_keepalive;

/* A process that waits for a child or for the loss of a lock checks it at this
 * interval too, in case a system call has failed to report the event. */
#define CTL_RECHECK_MS 1000

/* All pointers and descriptors are borrowed. */
struct ctl_command {
    char **words;     /* ends with NULL */
    char **variables; /* its environment; ends with NULL */
    int input;        /* its standard input; -1: inherited */
    bool has_lock;
    int lock_lost_fd; /* readable once its lock is lost; or -1 */
    /* Print a warning before the start if the command's processes may survive
     * pawlctl or the lock, because a system call is not available. */
    bool warns;
    /* Also wait for the processes that the command leaves behind. */
    bool waits_for_all;
};

struct ctl_supervisor {
    pid_t pid;
    pid_t command;
    /* For ctl_supervisor_read(); it closes when the supervisor exits. */
    int socket;
    struct ctl_tree *earlier; /* pawlctl's pre-existing children */
};

/*
 * Starts a command: in the process group of pawlctl if that has a controlling
 * terminal, or else in a new process group. The command and all its descendants
 * are killed when pawlctl exits, or when the lock is lost. argv is main()'s
 * argv; the supervisor overwrites its copy. Returns false and sets errno on
 * failure.
 */
bool ctl_supervisor_start(struct ctl_supervisor *s,
                          const struct ctl_command *command, char **argv);

/* The supervisor sends this number last, when no process is left that pawlctl
 * must wait for. It does not send it if it has killed the command, or was
 * killed itself. */
#define CTL_SUPERVISOR_DONE (-1)
/* The supervisor sends this number if a command with a lock, but without
 * waits_for_all, leaves processes behind. It kills them if the command has
 * failed. */
#define CTL_SUPERVISOR_LEFTOVERS (-2)

/* Waits for the wait status of the command, or one of the numbers above.
 * Returns false if the socket was closed. */
bool ctl_supervisor_read(int socket, int *value);
/*
 * Sends a signal to the command and all its descendants; with from_terminal,
 * only to those outside the process group of pawlctl.
 */
void ctl_supervisor_signal(const struct ctl_supervisor *s, int signal,
                           bool from_terminal);
/* Sends a signal to the command alone. After the command has exited, the signal
 * goes to the orphans that it left behind. */
void ctl_supervisor_signal_command(const struct ctl_supervisor *s, int signal);
/* Returns one of the processes that are still running, or 0 if it finds no
 * process. */
pid_t ctl_supervisor_any_pid(const struct ctl_supervisor *s);
/* Tells the supervisor to kill the command and all its descendants, and to
 * exit. Its earlier messages can still be read. */
void ctl_supervisor_kill(const struct ctl_supervisor *s);
/*
 * Waits for the supervisor. Unless it has sent CTL_SUPERVISOR_DONE (is_done),
 * this also kills what is left of a command that has a lock, and waits for
 * that. lock is NULL for other commands.
 *
 * It waits for a process that cannot be killed only while the lock is held, and
 * then returns its pid, with an errno in *why, or CTL_SUPERVISOR_UNSEEN if
 * /proc does not show the process. Otherwise it returns 0.
 */
#define CTL_SUPERVISOR_UNSEEN (-1)
pid_t ctl_supervisor_stop(struct ctl_supervisor *s, bool is_done,
                          struct pawl_keepalive *lock, int *why);
/* Must follow a ctl_supervisor_stop() that did not return 0. It waits until all
 * processes of the command have exited, or cancel_fd is readable. */
void ctl_supervisor_await_survivors(struct ctl_supervisor *s, int cancel_fd);

/*
 * The kernel drops signals for pid 1 that have no handler, and gives it all
 * orphans. So if this process has pid 1, it forks, and only the child returns.
 * The parent forwards signals, reaps orphans, and exits with the child's exit
 * code. Call it before the first thread is started.
 */
void ctl_supervisor_be_init(void);

/* Returns true if this process has a controlling terminal. */
bool ctl_has_terminal(void);

/* Returns the exit code for a wait status: as in a shell, 128 + n if signal n
 * killed the process. */
int ctl_exit_code_of(int wait_status);

#endif
