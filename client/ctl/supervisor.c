/*
 * supervisor.c - the process between pawlctl and the command of a lock.
 *
 *     pawlctl ──socket── supervisor ── command ── its children ...
 *
 * A command must not outlive its lock, and pawlctl cannot make sure of that
 * alone: it can be killed, or stopped. The supervisor kills the command with
 * all descendants when
 *     - the socket closes: pawlctl is gone, however it ended; or
 *     - the lease ends: it polls the keepalive's timer, which the kernel runs.
 * It is a subreaper (prctl(2)), so a descendant whose parent ended becomes its
 * child, also if that descendant has a session of its own. And it has a process
 * group of its own, so that a signal to pawlctl's group does not reach it.
 *
 * On the socket it sends the command's pid, then each wait status of the
 * command. It closes the socket when it ends.
 */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/ctl/ctl.h"
#include "client/ctl/supervisor.h"

/* All below up to ctl_supervisor_start() runs in a process that was forked from
 * one with threads: only what signal-safety(7) allows. */

static void exec_command(char **command, pid_t parent, bool foreground)
{
    sigset_t none;
    int code;

    setpgid(0, 0);
    if (foreground) {
        tcsetpgrp(STDIN_FILENO, getpid()); /* so that it can read */
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) {
        _exit(CTL_LOST);
    }
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    execvp(command[0], command);
    code = errno == ENOENT ? 127 : 126;
    dprintf(STDERR_FILENO, "Error: %s: %s\n", command[0], strerror(errno));
    _exit(code);
}

/* The terminal, pipes and connections of pawlctl must not stay open with us. */
static void close_all_but(int a, int b)
{
    unsigned low = (unsigned)(a < b ? a : b);
    unsigned high = (unsigned)(a < b ? b : a);

    if (low > 0) {
        close_range(0, low - 1, 0);
    }
    if (high - low > 1) {
        close_range(low + 1, high - 1, 0);
    }
    close_range(high + 1, ~0U, 0);
}

/* Some of them, if there are very many. */
static void kill_children(void)
{
    char text[4096]; /* "12 345 " */
    int fd = open("/proc/thread-self/children", O_RDONLY | O_CLOEXEC);
    ssize_t size = fd >= 0 ? read(fd, text, sizeof(text)) : 0;
    pid_t pid = 0;

    for (ssize_t i = 0; i < size; i++) {
        if (isdigit((unsigned char)text[i])) {
            pid = pid * 10 + (text[i] - '0');
        } else if (pid > 0) { /* a truncated number at the end is ignored */
            kill(pid, SIGKILL);
            pid = 0;
        }
    }
    if (fd >= 0) {
        close(fd);
    }
}

/*
 * When a child ends, its own children become ours, so this repeats until there
 * are none. It never blocks on a child that is not killed yet: such a child was
 * inherited from one that has ended, and waitpid() reports that end first.
 */
static void kill_descendants(pid_t group)
{
    kill(-group, SIGKILL); /* most of them, at once */
    do {
        kill_children();
    } while (waitpid(-1, NULL, 0) > 0);
}

/* False: there is no descendant any more. */
static bool report_children(int socket, pid_t command)
{
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0) {
        if (pid == command) {
            (void)send(socket, &status, sizeof(status), MSG_NOSIGNAL);
        }
    }
    return pid == 0;
}

static void supervise(int socket, int lease_end, pid_t command)
{
    struct signalfd_siginfo info;
    sigset_t set;
    int ends;

    close_all_but(socket, lease_end);
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    ends = signalfd(-1, &set, SFD_NONBLOCK);
    while (report_children(socket, command)) {
        struct pollfd fds[] = {
            {.fd = socket, .events = POLLIN},
            {.fd = lease_end, .events = POLLIN},
            {.fd = ends, .events = POLLIN},
        };
        char released;

        (void)poll(fds, 3, -1);
        if (fds[0].revents != 0 && read(socket, &released, 1) == 1) {
            return; /* remaining descendants continue, without the lock */
        }
        if (fds[0].revents != 0 || fds[1].revents != 0) {
            kill_descendants(command);
        }
        (void)!read(ends, &info, sizeof(info));
    }
}

static void run(char **command, int socket, int lease_end, bool foreground)
{
    pid_t self = getpid();
    sigset_t all;
    pid_t pid;

    prctl(PR_SET_NAME, "lock-supervisor"); /* no target of pkill pawlctl */
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    signal(SIGCHLD, SIG_DFL); /* if it is ignored, waitpid() reports nothing */
    pid = fork();
    if (pid == 0) {
        exec_command(command, self, foreground);
    }
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    setpgid(0, 0);
    setpgid(pid, pid); /* here too: whichever comes first */
    if (pid > 0) {
        (void)send(socket, &pid, sizeof(pid), MSG_NOSIGNAL);
        supervise(socket, lease_end, pid);
    }
    _exit(0);
}

/* ---- in pawlctl ---------------------------------------------------------- */

bool ctl_supervisor_start(struct ctl_supervisor *s, char **command,
                          int lease_end)
{
    int fds[2];

    *s = (struct ctl_supervisor){
        .socket = -1,
        .foreground = tcgetpgrp(STDIN_FILENO) == getpgrp(),
    };
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) != 0) {
        return false;
    }
    fflush(NULL); /* or the child's copy would be written too */
    s->pid = fork();
    if (s->pid == 0) {
        close(fds[0]);
        run(command, fds[1], lease_end, s->foreground);
    }
    close(fds[1]);
    if (s->pid < 0 || !ctl_supervisor_read(fds[0], &s->command)) {
        int why = s->pid < 0 ? errno : EAGAIN; /* of its own fork() */

        close(fds[0]);
        if (s->pid > 0) {
            waitpid(s->pid, NULL, 0);
        }
        errno = why;
        return false;
    }
    s->socket = fds[0];
    return true;
}

bool ctl_supervisor_read(int socket, int *value)
{
    return recv(socket, value, sizeof(*value), 0) == (ssize_t)sizeof(*value);
}

void ctl_supervisor_release(const struct ctl_supervisor *s)
{
    (void)send(s->socket, "", 1, MSG_NOSIGNAL);
}

void ctl_supervisor_stop(struct ctl_supervisor *s)
{
    close(s->socket);
    while (waitpid(s->pid, NULL, 0) < 0 && errno == EINTR) {
    }
}
