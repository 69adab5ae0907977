/*
 * child.c - runs a command, and handles signals while it runs. A command that
 * runs under a lock has these states:
 *
 *     running --- renewals fail until grace_ms are left ---> terminating
 *        |                                                   (got SIGTERM)
 *        |                                                        |
 *        v                                                        v
 *     all processes exit <-- killed by the supervisor --- the lease expires
 *
 * The command gets SIGTERM while the lock is still held, so that it can exit
 * before another client acquires the lock. The command might not exit in time,
 * so its writes should carry the fencing token. If the lock's key is
 * deleted, there is no such warning: the keepalive reports the loss after it
 * has happened.
 */
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/c/internal.h"
#include "client/ctl/base/child.h"
#include "client/ctl/base/fence.h"
#include "client/ctl/base/supervisor.h"
#include "proto/base/base.h"

#define GRACE_MAX_MS 2000
#define GRACE_DIVISOR 5 /* the grace period is a fifth of the TTL */
/* The grace period for a TTL of 1 s. It is less than a fifth, because a renewal
 * may need 0.8 s in a failover. */
#define GRACE_MIN_MS 100
/* The delay between the command's exit and print_notice(). */
#define NOTICE_MS 1000
/* The terminal is polled, because a descriptor would keep it open. */
#define TERMINAL_POLL_MS 1000
/* SIGHUP is a hangup if it is this close in time to the terminal's closing. */
#define HANGUP_MS 5000
#define LOCK_LOST_TEXT "the command was killed: the lock was lost"

struct child {
    struct ctl *ctl;
    /* Both are NULL if there is no lock. */
    const struct pawl_hold *hold;
    struct pawl_keepalive *keepalive;
    struct ctl_supervisor supervisor;
    int signals; /* signalfd */
    uint64_t grace_ms;
    bool interrupted; /* by Ctrl-C */
    bool terminating;
    bool ended; /* the command has exited; code is its exit code */
    int code;
    uint64_t notice_ms;     /* the time for print_notice(); 0: never */
    int termination_signal; /* the last one that was forwarded, or 0 */
    bool has_terminal;
    /* When the terminal was found closed, and when a process last sent SIGHUP,
     * by clock_ms(); 0: never. */
    uint64_t closed_ms, sighup_ms;
};

/*
 * A signal that is ignored at startup, as under nohup, must stay ignored. It is
 * left out of the set, because a signalfd would otherwise receive it.
 */
static void add_unless_ignored(sigset_t *set, int signal)
{
    struct sigaction now;

    if (sigaction(signal, nullptr, &now) == 0 && now.sa_handler != SIG_IGN) {
        sigaddset(set, signal);
    }
}

static void termination_signals(sigset_t *set)
{
    sigemptyset(set);
    add_unless_ignored(set, SIGINT);
    add_unless_ignored(set, SIGTERM);
    add_unless_ignored(set, SIGHUP);
    add_unless_ignored(set, SIGQUIT);
}

/* These signals are only forwarded to the command; they mean nothing to
 * pawlctl. */
static void user_signals(sigset_t *set)
{
    sigemptyset(set);
    sigaddset(set, SIGUSR1);
    sigaddset(set, SIGUSR2);
}

void ctl_child_init(void)
{
    sigset_t set;

    user_signals(&set);
    sigprocmask(SIG_BLOCK, &set, nullptr);
    ctl_supervisor_be_init();
}

static int open_signals(const sigset_t *set)
{
    int fd = signalfd(-1, set, SFD_CLOEXEC | SFD_NONBLOCK);

    /* This does not run exit handlers, because libpawl's thread may be active.
     * No command is running, and a lock is released when its lease expires. */
    if (fd < 0) {
        perror("Error: cannot receive signals: signalfd");
        _exit(CTL_FAILED);
    }
    return fd;
}

int ctl_child_block(void)
{
    sigset_t set;

    termination_signals(&set);
    sigprocmask(SIG_BLOCK, &set, nullptr);
    return open_signals(&set);
}

int ctl_child_block_as_standby(void)
{
    sigset_t set;

    termination_signals(&set);
    sigprocmask(SIG_BLOCK, &set, nullptr);
    sigdelset(&set, SIGHUP);
    return open_signals(&set);
}

void ctl_child_discard_sighup(void)
{
    sigset_t set;

    sigemptyset(&set);
    sigaddset(&set, SIGHUP);
    /* This fails if the signal is not pending. */
    (void)sigtimedwait(&set, nullptr, &(struct timespec){});
}

void ctl_child_unblock(void)
{
    sigset_t set;

    termination_signals(&set);
    sigprocmask(SIG_UNBLOCK, &set, nullptr);
}

/* ---- while it runs ------------------------------------------------------- */

static void terminate(struct child *c, int signal, bool from_terminal)
{
    c->termination_signal = signal;
    ctl_supervisor_signal(&c->supervisor, signal, from_terminal);
    /*
     * Send SIGCONT too, because a stopped process would not handle the signal.
     */
    ctl_supervisor_signal(&c->supervisor, SIGCONT, false);
}

/*
 * A background job gets the SIGHUP for a closed terminal from its shell, and
 * not from the kernel. Some terminal emulators close first, and others signal
 * first. Either event alone is harmless: it is a reload, or the job is
 * disowned.
 */
static bool is_hangup(struct child *c)
{
    if (c->has_terminal && !ctl_has_terminal()) {
        c->has_terminal = false;
        c->closed_ms = clock_ms();
    }
    return c->closed_ms != 0 && c->sighup_ms != 0 &&
           clock_ms() - MIN(c->closed_ms, c->sighup_ms) < HANGUP_MS;
}

/* Returns wait_ms, or the time until the next check if that is less. */
static int watch_terminal(struct child *c, int wait_ms)
{
    if (!c->has_terminal) {
        return wait_ms;
    }
    if (is_hangup(c)) {
        terminate(c, SIGHUP, false);
    }
    return wait_ms >= 0 ? MIN(wait_ms, TERMINAL_POLL_MS) : TERMINAL_POLL_MS;
}

static void take_signal(struct child *c, int signal, bool from_kernel)
{
    switch (signal) {
    case SIGCHLD:
        /* Reap all children, because a subreaper may inherit orphans. */
        while (waitpid(-1, nullptr, WNOHANG) > 0) {
        }
        break;
    case SIGINT:
    case SIGQUIT:
        /* The kernel sends these two only for keys pressed at the terminal. */
        if (from_kernel && signal == SIGINT) {
            c->interrupted = true;
        }
        terminate(c, signal, from_kernel);
        break;
    case SIGHUP:
        /* The kernel sends SIGHUP when the terminal is closed. From a process,
         * it usually requests a reload, and would kill the command's workers.
         * But a periodic job is not a service: it may exit with 0 on SIGHUP,
         * which must not count as a success. */
        c->sighup_ms = from_kernel ? 0 : clock_ms();
        if (from_kernel || is_hangup(c) || c->ctl->options.period_s != 0) {
            terminate(c, signal, false);
        } else {
            ctl_supervisor_signal_command(&c->supervisor, signal);
        }
        break;
    case SIGUSR1:
    case SIGUSR2:
    case SIGWINCH:
        ctl_supervisor_signal_command(&c->supervisor, signal);
        break;
    default:
        terminate(c, signal, false);
    }
}

void ctl_child_print_loss(struct ctl *ctl, const struct pawl_hold *hold,
                          const char *what)
{
    char why[PAWL_ERROR_BYTES];

    pawl_keepalive_error(hold->keepalive, why, sizeof(why));
    ctl_error(ctl, "%s: %s", what,
              why[0] != '\0' ? why : "the lease could not be renewed");
    /* The library reports the cause only as text, which it takes from these
     * two constants. A renewal may notice a revoke before the deletion is
     * reported. */
    if (strcmp(why, KEY_DELETED_ERROR) == 0 ||
        strcmp(why, status_text(ST_LEASE_NOT_FOUND)) == 0) {
        fputs("To see when its key was deleted, and by which user, run "
              "'pawlctl history' for the key ",
              ctl->err);
        ctl_print_escaped(ctl->err, hold->lock->key);
        fputc('\n', ctl->err);
    }
    fflush(ctl->err);
}

/* Only the first call prints a message. */
static void report_loss(struct child *c, const char *what)
{
    if (c->terminating) {
        return;
    }
    ctl_child_print_loss(c->ctl, c->hold, what);
    c->terminating = true;
    c->ctl->has_reported_loss = true;
}

/* Sends SIGTERM if the lease is about to expire. Returns the time until the
 * next check, for poll(). */
static int watch_lease(struct child *c)
{
    uint64_t left;

    if (c->keepalive == nullptr) {
        return -1;
    }
    left = pawl_keepalive_remaining_ms(c->keepalive);
    if (left == 0) {
        /* The supervisor has noticed that too, unless its timer has failed. */
        ctl_supervisor_kill(&c->supervisor);
        report_loss(c, LOCK_LOST_TEXT);
        return -1;
    }
    if (left <= c->grace_ms && !c->terminating) {
        report_loss(c, "terminating the command: the lock is about to be lost");
        terminate(c, SIGTERM, false);
    }
    return (int)MIN(c->terminating ? left : left - c->grace_ms, CTL_RECHECK_MS);
}

static void take_status(struct child *c, int status)
{
    c->ended = true;
    c->code = ctl_exit_code_of(status);
    c->notice_ms = c->ctl->options.quiet ? 0 : clock_ms() + NOTICE_MS;
}

/* If the command has left processes running, this prints once why pawlctl still
 * waits. Returns wait_ms, or the time until that notice is due if that is
 * less. */
static int print_notice(struct child *c, int wait_ms)
{
    uint64_t now_ms = clock_ms();

    if (c->notice_ms > now_ms) {
        int left_ms = (int)(c->notice_ms - now_ms);

        return wait_ms >= 0 && wait_ms < left_ms ? wait_ms : left_ms;
    }
    if (c->notice_ms != 0) {
        bool flag_helps = c->keepalive != nullptr &&
                          c->termination_signal == 0 &&
                          !c->ctl->options.leave_daemons;

        c->notice_ms = 0;
        fprintf(
            c->ctl->err,
            "The command has exited; waiting for the processes that it "
            "started, such as pid %d%s\n",
            (int)ctl_supervisor_any_pid(&c->supervisor),
            flag_helps
                ? "; use --leave-daemons to release the lock without waiting"
                : "");
        fflush(c->ctl->err);
    }
    return wait_ms;
}

/* --quiet does not suppress this warning, because the processes may be workers
 * that overlap with the next run. */
static void report_leftovers(const struct child *c)
{
    fprintf(c->ctl->err, "Warning: the command left processes running; %s\n",
            c->code == 0 ? "they keep running without the lock"
                         : "killing them because the command failed");
    fflush(c->ctl->err);
}

/*
 * Handles signals and the supervisor's messages until all processes have
 * exited. Returns false if the supervisor exited without sending
 * CTL_SUPERVISOR_DONE, or if pawlctl cannot receive messages or signals.
 */
static bool run_until_end(struct child *c)
{
    for (;;) {
        struct pollfd fds[] = {
            {.fd = c->supervisor.socket, .events = POLLIN},
            {.fd = c->signals, .events = POLLIN},
        };
        struct signalfd_siginfo info;
        int wait_ms = watch_terminal(c, watch_lease(c));
        int status;

        if (poll(fds, 2, print_notice(c, wait_ms)) < 0 && errno != EINTR) {
            return false;
        }
        if (read(c->signals, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
            take_signal(c, (int)info.ssi_signo, info.ssi_code == SI_KERNEL);
        } else if (errno != EAGAIN && errno != EINTR) {
            return false;
        }
        if (fds[0].revents == 0) {
            continue;
        }
        if (!ctl_supervisor_read(c->supervisor.socket, &status)) {
            return false;
        }
        if (status == CTL_SUPERVISOR_DONE) {
            return true;
        }
        if (status == CTL_SUPERVISOR_LEFTOVERS) {
            report_leftovers(c);
        } else {
            take_status(c, status);
        }
    }
}

static uint64_t grace_of(const struct pawl_lock_result *lock)
{
    uint64_t part = (uint64_t)lock->ttl_s * 1000 / GRACE_DIVISOR;

    return lock->ttl_s > 1 ? MIN(part, GRACE_MAX_MS) : GRACE_MIN_MS;
}

/* Prints why the command did not exit on its own: the supervisor killed it, was
 * killed itself, or could not go on after an error. */
static void explain_end(struct child *c)
{
    if (c->keepalive != nullptr &&
        pawl_keepalive_status(c->keepalive) == PAWL_LOST) {
        /* The supervisor may have noticed it before watch_lease() did. */
        report_loss(c, LOCK_LOST_TEXT);
        return;
    }
    if (!c->ended) { /* fails unless the command is a group leader */
        kill(-c->supervisor.command, SIGKILL);
    }
    ctl_error(c->ctl,
              "the command's supervisor process was killed, or a system "
              "call has failed; killing the command as well");
    c->code = 128 + SIGKILL;
}

/* Blocks the signals that take_signal() handles, and opens c->signals. *before
 * gets the earlier mask. */
static void receive_signals(struct child *c, sigset_t *before)
{
    sigset_t set, user;

    user_signals(&user);
    while (sigtimedwait(&user, nullptr, &(struct timespec){}) > 0) {
        /* A signal that arrived while no command was running is dropped. */
    }
    termination_signals(&set);
    sigorset(&set, &set, &user);
    sigaddset(&set, SIGWINCH);
    sigaddset(&set, SIGCHLD);
    c->signals = open_signals(&set);
    sigprocmask(SIG_BLOCK, &set, before);
}

/* If pawlctl exited, a loop that restarts it would start a second copy of the
 * command beside these processes. So only a signal to terminate ends the wait,
 * and not SIGHUP, which asks for a reload. */
static void await_survivors(struct child *c, pid_t survivor, int why)
{
    int signals = ctl_child_block_as_standby();
    struct signalfd_siginfo info;

    if (survivor == CTL_SUPERVISOR_UNSEEN) {
        ctl_error(c->ctl, "cannot find the remaining processes of the command; "
                          "they keep running without the lock, and pawlctl "
                          "waits for them");
    } else {
        ctl_error(c->ctl,
                  "cannot kill process %d of the command: %s; it keeps running "
                  "without the lock, and pawlctl waits for it",
                  (int)survivor, strerror(why));
    }
    fflush(c->ctl->err);
    ctl_supervisor_await_survivors(&c->supervisor, signals);
    while (read(signals, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
        c->termination_signal = (int)info.ssi_signo;
    }
    ctl_child_discard_sighup();
    close(signals);
}

static int run(struct child *c, const struct ctl_command *command)
{
    sigset_t before;

    c->has_terminal = ctl_has_terminal();
    receive_signals(c, &before);
    if (ctl_supervisor_start(&c->supervisor, command, c->ctl->argv)) {
        bool is_done = run_until_end(c);
        pid_t survivor;
        int why;

        if (!is_done) {
            explain_end(c);
        }
        survivor =
            ctl_supervisor_stop(&c->supervisor, is_done, c->keepalive, &why);
        if (survivor != 0) {
            await_survivors(c, survivor, why);
        }
    } else {
        c->code = errno == ENOENT ? 127 : 126;
        ctl_error(c->ctl, "cannot start a process for %s: %s",
                  command->words[0], strerror(errno));
    }
    sigprocmask(SIG_SETMASK, &before, nullptr);
    close(c->signals);
    return c->terminating ? CTL_LOST : c->code;
}

static void export_number(struct ctl *ctl, const char *name, int64_t value)
{
    setenv(name, ctl_keep(ctl, mem_printf("%" PRId64, value)), 1);
}

static void export_lock(struct ctl *ctl, const struct pawl_lock_result *lock)
{
    setenv("PAWL_LOCK_KEY", lock->key.data, 1);
    export_number(ctl, "PAWL_FENCING_TOKEN", lock->token);
    export_number(ctl, "PAWL_HOLDER_TOKEN", lock->holder_token);
    ctl_export_fence(ctl, lock);
    if (ctl->options.as_etcdctl) {
        /* etcdctl exports the revision at which it acquired the lock. That of a
         * waiter is higher than its token. */
        setenv("ETCD_LOCK_KEY", lock->key.data, 1);
        export_number(ctl, "ETCD_LOCK_REV", lock->header.revision);
    }
}

int ctl_child_run_locked(struct ctl *ctl, const struct pawl_hold *hold,
                         char **words, int *termination_signal)
{
    struct child c = {
        .ctl = ctl,
        .hold = hold,
        .keepalive = hold->keepalive,
        .grace_ms = grace_of(hold->lock),
    };
    struct ctl_command command = {
        .words = words,
        .input = -1,
        .has_lock = true,
        .lock_lost_fd = pawl_keepalive_fd(hold->keepalive),
        .warns = true,
        .waits_for_all = !ctl->options.leave_daemons,
    };
    bool has_died_of_sigint;
    int code;

    if (command.lock_lost_fd < 0) {
        fprintf(ctl->err,
                "Warning: cannot create a timer: %s; the command's processes "
                "may outlive the lock while pawlctl is stopped\n",
                strerror(errno));
    }
    export_lock(ctl, hold->lock);
    command.variables = environ; /* setenv() may have moved it */
    code = run(&c, &command);
    if (termination_signal != nullptr) {
        *termination_signal = c.termination_signal;
    }
    has_died_of_sigint = c.termination_signal == SIGINT && code == 128 + SIGINT;
    if (c.interrupted || has_died_of_sigint) {
        /* The signal stays pending until ctl_child_unblock(): see child.h. */
        raise(SIGINT);
    }
    return code;
}

int ctl_child_run(struct ctl *ctl, char **words, char **variables, int input,
                  bool warns)
{
    struct child c = {.ctl = ctl};
    const struct ctl_command command = {.words = words,
                                        .variables = variables,
                                        .input = input,
                                        .lock_lost_fd = -1,
                                        .warns = warns};
    int code = run(&c, &command);

    if (c.termination_signal != 0) {
        raise(c.termination_signal);
    }
    return code;
}

int ctl_child_hold(struct pawl_keepalive *keepalive)
{
    struct signalfd_siginfo info = {};
    int signals = ctl_child_block();

    while (pawl_keepalive_status(keepalive) == PAWL_OK) {
        struct pollfd fds[] = {
            {.fd = signals, .events = POLLIN},
            {.fd = pawl_keepalive_fd(keepalive), .events = POLLIN},
        };

        (void)poll(fds, 2, CTL_RECHECK_MS);
        if (read(signals, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
            break;
        }
        info.ssi_signo = 0;
    }
    close(signals);
    return (int)info.ssi_signo;
}
