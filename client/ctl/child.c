/*
 * child.c - runs a command while a lock is held, and handles signals meanwhile.
 *
 *     running --- renewals fail until grace_ms are left ---> terminating
 *        |                                                   (got SIGTERM)
 *        |                                                        |
 *        v                                                        v
 *     the command ends <--- killed by the supervisor --- the lease ends
 *
 * The command gets SIGTERM while the lock is still held, so that it can end
 * before another client can hold the lock. It may not end in time: guard its
 * writes with the fencing token. If the lock's key is deleted, the keepalive
 * reports that like the end of the lease, but only afterwards.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/ctl/child.h"
#include "client/ctl/supervisor.h"

#define GRACE_MAX_MS 2000
#define GRACE_PART 5 /* of the TTL */

struct child {
    struct ctl *ctl;
    struct pawl_keepalive *keepalive;
    struct ctl_supervisor supervisor;
    int signals;  /* signalfd */
    int terminal; /* the controlling terminal; -1: none */
    uint64_t grace_ms;
    bool has_terminal; /* the command's group is in the foreground */
    bool terminating;
    bool ended;
    int code;
};

/* A signal that is ignored at the start, as by nohup, stays ignored: a signalfd
 * would receive it. */
static void add_unless_ignored(sigset_t *set, int signal)
{
    struct sigaction now;

    if (sigaction(signal, NULL, &now) == 0 && now.sa_handler != SIG_IGN) {
        sigaddset(set, signal);
    }
}

static void ending_signals(sigset_t *set)
{
    sigemptyset(set);
    add_unless_ignored(set, SIGINT);
    add_unless_ignored(set, SIGTERM);
    add_unless_ignored(set, SIGHUP);
}

void ctl_child_block(void)
{
    sigset_t set;

    ending_signals(&set);
    sigprocmask(SIG_BLOCK, &set, NULL);
}

static int open_signals(const sigset_t *set)
{
    int fd = signalfd(-1, set, SFD_CLOEXEC | SFD_NONBLOCK);

    if (fd < 0) {
        abort(); /* no descriptors, no memory */
    }
    return fd;
}

int ctl_child_ends(void)
{
    sigset_t set;

    ending_signals(&set);
    return open_signals(&set);
}

void ctl_child_unblock(void)
{
    sigset_t set;

    ending_signals(&set);
    sigprocmask(SIG_UNBLOCK, &set, NULL);
}

/* ---- stopping and continuing --------------------------------------------- */

static void send_group(const struct child *c, int signal)
{
    kill(-c->supervisor.command, signal);
}

static void give_terminal(struct child *c)
{
    if (tcgetpgrp(c->terminal) == getpgrp()) {
        c->has_terminal = tcsetpgrp(c->terminal, c->supervisor.command) == 0;
    }
}

static void take_terminal(struct child *c)
{
    if (c->has_terminal) {
        (void)tcsetpgrp(c->terminal, getpgrp()); /* it may be gone */
        c->has_terminal = false;
    }
}

/*
 * The terminal stopped the command: by Ctrl-Z (SIGTSTP), or because the command
 * used it in the background. Stop as well, so that the shell sees it and can
 * continue us; unless we are in the foreground, and so can give the terminal.
 */
static void stop_with_it(struct child *c, int signal)
{
    bool wants_terminal = c->has_terminal || signal != SIGTSTP;

    take_terminal(c);
    if (signal == SIGTSTP || tcgetpgrp(c->terminal) != getpgrp()) {
        kill(getpid(), SIGSTOP);
    }
    if (wants_terminal) {
        give_terminal(c);
    }
    send_group(c, SIGCONT);
}

/* ---- while it runs ------------------------------------------------------- */

static void take_signals(struct child *c)
{
    struct signalfd_siginfo info;

    while (read(c->signals, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
        send_group(c, (int)info.ssi_signo);
        if (info.ssi_signo != SIGTSTP) {
            send_group(c, SIGCONT); /* a stopped process does not handle it */
        }
    }
}

static void report_loss(struct child *c, const char *what)
{
    char why[PAWL_ERROR_BYTES];

    pawl_keepalive_error(c->keepalive, why, sizeof(why));
    fprintf(c->ctl->err, "Error: %s: %s\n", what,
            why[0] != '\0' ? why : "the lease could not be renewed");
    fflush(c->ctl->err);
    c->terminating = true;
}

/* Sends SIGTERM if the lease is about to expire. Returns the time until the
 * next check, for poll(). */
static int watch_lease(struct child *c)
{
    uint64_t left;

    if (c->ended || c->terminating) {
        return -1;
    }
    left = pawl_keepalive_left_ms(c->keepalive);
    if (left > c->grace_ms) {
        uint64_t wait = left - c->grace_ms;

        return wait < 60000 ? (int)wait : 60000;
    }
    report_loss(c, left > 0 ? "ending the command: the lock is about to be lost"
                            : "ending the command: the lock is lost");
    send_group(c, SIGTERM);
    send_group(c, SIGCONT);
    return -1;
}

static void take_status(struct child *c, int status)
{
    if (WIFSTOPPED(status)) {
        if (WSTOPSIG(status) !=
            SIGSTOP) { /* the terminal never sends SIGSTOP */
            stop_with_it(c, WSTOPSIG(status));
        }
        return;
    }
    c->ended = true;
    c->code =
        WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    /* If the lock is being lost, the supervisor waits for its children too. */
    if (!c->terminating) {
        ctl_supervisor_release(&c->supervisor);
    }
}

/* Until the supervisor ends. */
static void run_until_end(struct child *c)
{
    for (;;) {
        struct pollfd fds[] = {
            {.fd = c->supervisor.socket, .events = POLLIN},
            {.fd = c->signals, .events = POLLIN},
        };
        int status;

        if (poll(fds, 2, watch_lease(c)) <= 0) {
            continue;
        }
        take_signals(c);
        if (fds[0].revents == 0) {
            continue;
        }
        if (!ctl_supervisor_read(c->supervisor.socket, &status)) {
            return;
        }
        take_status(c, status);
    }
}

static void set_number(const char *name, int64_t number)
{
    char text[24];

    snprintf(text, sizeof(text), "%" PRId64, number);
    setenv(name, text, 1);
}

static void set_environment(const struct pawl_lock_result *lock)
{
    setenv("PAWL_LOCK_KEY", lock->key.data, 1);
    set_number("PAWL_FENCING_TOKEN", lock->token);
    set_number("PAWL_HOLDER_TOKEN", lock->holder_token);
}

static uint64_t grace_of(const struct pawl_lock_result *lock)
{
    uint64_t part =
        (uint64_t)(lock->ttl_s > 0 ? lock->ttl_s : 1) * 1000 / GRACE_PART;

    return part < GRACE_MAX_MS ? part : GRACE_MAX_MS;
}

/* The supervisor ended before it reported the end of the command. */
static void explain_end(struct child *c)
{
    if (pawl_keepalive_status(c->keepalive) == PAWL_LOST) {
        if (!c->terminating) { /* the supervisor noticed it first */
            report_loss(c, "the command was killed: the lock is lost");
        }
        return;
    }
    send_group(c, SIGKILL);
    fprintf(c->ctl->err, "Error: the process that supervises the command was "
                         "killed; the command is killed as well\n");
    c->code = 128 + SIGKILL;
}

int ctl_child_run(struct ctl *ctl, const struct pawl_hold *hold, char **command,
                  bool *lost)
{
    struct child c = {
        .ctl = ctl,
        .keepalive = hold->keepalive,
        .terminal = open("/dev/tty", O_RDWR | O_CLOEXEC),
        .grace_ms = grace_of(hold->lock),
    };
    sigset_t set, before;

    *lost = false;
    ending_signals(&set);
    /* By default we would stop, and the command would not. */
    add_unless_ignored(&set, SIGTSTP);
    c.signals = open_signals(&set);
    sigaddset(&set, SIGTTOU); /* we give the terminal away and take it back */
    sigprocmask(SIG_BLOCK, &set, &before);
    set_environment(hold->lock);
    if (ctl_supervisor_start(&c.supervisor, command, hold->lost_fd)) {
        c.has_terminal = c.supervisor.foreground;
        run_until_end(&c);
        if (!c.ended) {
            explain_end(&c);
        }
        take_terminal(&c);
        ctl_supervisor_stop(&c.supervisor);
    } else {
        fprintf(ctl->err, "Error: %s: %s\n", command[0], strerror(errno));
        c.code = 126;
    }
    sigprocmask(SIG_SETMASK, &before, NULL);
    close(c.signals);
    if (c.terminal >= 0) {
        close(c.terminal);
    }
    *lost = c.terminating;
    return c.code;
}

int ctl_child_hold(struct pawl_keepalive *keepalive)
{
    struct signalfd_siginfo info = {0};
    sigset_t set;
    int signals;

    ending_signals(&set);
    signals = open_signals(&set);
    while (pawl_keepalive_status(keepalive) == PAWL_OK) {
        struct pollfd fds[] = {
            {.fd = signals, .events = POLLIN},
            {.fd = pawl_keepalive_fd(keepalive), .events = POLLIN},
        };

        (void)poll(fds, 2, -1);
        if (read(signals, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
            break;
        }
        info.ssi_signo = 0;
    }
    close(signals);
    return (int)info.ssi_signo;
}
