/*
 * child.h - signal handling, and running the user's command.
 */
#ifndef PAWL_CTL_CHILD_H
#define PAWL_CTL_CHILD_H

#include "client/ctl/base/ctl.h"

/* Sets up signal handling. Must be called for every subcommand, before the
 * first thread is started. From then on SIGUSR1 and SIGUSR2 do not terminate
 * pawlctl, and other signals have their usual effect even if pawlctl has pid
 * 1. */
void ctl_child_init(void);

/*
 * Blocks the termination signals (SIGINT, SIGTERM, SIGHUP and SIGQUIT), so that
 * the functions below receive them. Signals that are ignored, as SIGHUP under
 * nohup, stay ignored.
 *
 * Returns a descriptor that becomes readable when such a signal arrives. The
 * caller closes it.
 */
int ctl_child_block(void);
/* As ctl_child_block(), but SIGHUP does not make the descriptor readable. That
 * signal stays pending until ctl_child_discard_sighup(). */
int ctl_child_block_as_standby(void);
void ctl_child_discard_sighup(void);
/* Undoes ctl_child_block(). If a signal is pending, it terminates pawlctl
 * here. */
void ctl_child_unblock(void);

/*
 * Runs a command under a lock, with PAWL_LOCK_KEY, PAWL_FENCING_TOKEN and
 * PAWL_HOLDER_TOKEN in its environment, and forwards signals to it. It returns
 * when the command and all its descendants have exited. With --leave-daemons,
 * the descendants keep running if the command succeeded, and are killed
 * otherwise. If the lease is not renewed, they get SIGTERM shortly before it
 * expires, and SIGKILL when it does. They also get SIGKILL if pawlctl is
 * killed. If a system call that this needs is not available, a warning is
 * printed before the command starts.
 *
 * Returns the command's exit code, 128 + n if signal n killed it, 126 or 127 if
 * it could not be run, and CTL_LOST if it was terminated because the lease was
 * lost. If a termination signal was forwarded to the command, it is stored in
 * *termination_signal, which may be NULL.
 *
 * Call it after ctl_child_block(). After Ctrl-C, SIGINT is left pending for
 * ctl_child_unblock(): bash aborts a script only if its child dies of SIGINT.
 */
int ctl_child_run_locked(struct ctl *ctl, const struct pawl_hold *hold,
                         char **words, int *termination_signal);
/*
 * Runs a command without a lock, with this environment and standard input. It
 * does not wait for the processes that the command leaves behind. But if a
 * termination signal arrives, it waits for all of them, and then the signal
 * takes effect. For `warns`, see struct ctl_command.
 */
int ctl_child_run(struct ctl *ctl, char **words, char **variables, int input,
                  bool warns);

/* Prints the error `what`, followed by the reason why the lock is lost. */
void ctl_child_print_loss(struct ctl *ctl, const struct pawl_hold *hold,
                          const char *what);

/* Waits for a termination signal, and returns it. Returns 0 if the lease is
 * lost first. */
int ctl_child_hold(struct pawl_keepalive *keepalive);

#endif
