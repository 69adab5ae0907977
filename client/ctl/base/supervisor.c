/*
 * supervisor.c - the process between pawlctl and a command that it runs.
 *
 *     [init] ── pawlctl ──socket── supervisor ── command ── its children ...
 *
 * The supervisor is a subreaper (prctl(2)): a descendant whose parent has
 * exited becomes its child, even if that descendant is in a different session.
 * The supervisor therefore has no children left if and only if the command's
 * whole process tree has exited. Only then does pawlctl release the lock,
 * unless --leave-daemons is given and the command succeeded.
 *
 * No process may outlive the lock, and pawlctl cannot make sure of that alone:
 * it can be killed, or stopped. The supervisor kills the tree when
 *     - the socket closes: pawlctl is gone, for whatever reason; or
 *     - the lock is lost: it polls the kernel timer of the keepalive.
 *
 * Whatever kills pawlctl must not also kill the supervisor. So the supervisor
 * has its own session, name and command line before the command starts. If the
 * supervisor is killed, pawlctl inherits the tree and kills it.
 *
 * The supervisor sends the command's pid, then the wait status of the command,
 * then possibly CTL_SUPERVISOR_LEFTOVERS, then CTL_SUPERVISOR_DONE. pawlctl
 * sends the signals that it wants delivered, with the bit FROM_TERMINAL if its
 * whole process group has received them.
 */
#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/select.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/ctl/base/ctl.h"
#include "client/ctl/base/supervisor.h"
#include "proto/base/base.h"

/* These flags accompany a signal number in a message to the supervisor. */
#define FROM_TERMINAL 0x100
#define COMMAND_ONLY 0x200
#define NO_GROUP (-1) /* for signal_all() */
/* The name of the supervisor in ps. Neither "pawl" nor "lock" matches it, and
 * it is short enough to overwrite "pawlctl" in argv. */
#define PROCESS_NAME "reaper"

/* The supervisor is forked from a process with threads. So the code that it
 * runs allocates no memory and takes no lock. */

/* ---- the process tree ---------------------------------------------------- */

#define TREE_MAX 32768

/* A list of distinct processes in which parents come before their children. A
 * tree with more than TREE_MAX processes is truncated. */
struct ctl_tree {
    size_t n, n_children; /* the first n_children are children of the root */
    pid_t pids[TREE_MAX];
};

static bool contains(const struct ctl_tree *t, pid_t pid)
{
    for (size_t i = 0; t != NULL && i < t->n; i++) {
        if (t->pids[i] == pid) {
            return true;
        }
    }
    return false;
}

static void add_children_of_thread(struct ctl_tree *t, int threads,
                                   const char *thread,
                                   const struct ctl_tree *except)
{
    char text[4096]; /* a list of pids, such as "12 345 " */
    pid_t pid = 0;
    ssize_t size;
    int fd;

    snprintf(text, sizeof(text), "%s/children", thread);
    fd = openat(threads, text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return; /* the thread has exited */
    }
    while ((size = read(fd, text, sizeof(text))) > 0) {
        for (ssize_t i = 0; i < size; i++) {
            if (isdigit((unsigned char)text[i])) {
                pid = pid * 10 + (text[i] - '0');
                continue;
            }
            if (pid > 0 && t->n < TREE_MAX && !contains(t, pid) &&
                !contains(except, pid)) {
                t->pids[t->n++] = pid;
            }
            pid = 0;
        }
    }
    close(fd);
}

/* Linux lists the children of each thread separately. */
static void add_children(struct ctl_tree *t, pid_t parent,
                         const struct ctl_tree *except)
{
    struct dirent64 entries[8];
    char path[32];
    long size;
    int fd;

    snprintf(path, sizeof(path), "/proc/%d/task", (int)parent);
    fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return; /* the process has exited */
    }
    while ((size = syscall(SYS_getdents64, fd, entries, sizeof(entries))) > 0) {
        for (long at = 0; at < size;) {
            const struct dirent64 *e = (const void *)((char *)entries + at);

            if (e->d_name[0] != '.') {
                add_children_of_thread(t, fd, e->d_name, except);
            }
            at += e->d_reclen;
        }
    }
    close(fd);
}

/* Returns false if /proc is missing, or shows the pids of another pid
 * namespace. */
static bool has_own_proc(void)
{
    char self[16] = "";

    return readlink("/proc/self", self, sizeof(self) - 1) > 0 &&
           strtol(self, NULL, 10) == getpid();
}

/* Finds the descendants of root, skipping the children listed in except, which
 * may be NULL. A process that is forked during the search, or whose parent
 * exits, may be missing. */
static void find_tree(struct ctl_tree *t, pid_t root,
                      const struct ctl_tree *except)
{
    t->n = 0;
    if (has_own_proc()) {
        add_children(t, root, except);
    }
    t->n_children = t->n;
    for (size_t i = 0; i < t->n; i++) {
        add_children(t, t->pids[i], NULL);
    }
}

/* Adds the descendants of this process that find_tree() has missed because
 * their parent was exiting, as it often is after Ctrl-C. Such a process is
 * reparented to another thread of its parent, and then to the subreaper. Each
 * of these moves can hide it from one search. */
static void add_moved(struct ctl_tree *t)
{
    for (int move = 0; move < 2 && has_own_proc(); move++) {
        add_children(t, getpid(), NULL);
        for (size_t i = 0; i < t->n; i++) {
            add_children(t, t->pids[i], NULL);
        }
    }
}

/* Kills the descendants of this process, and waits for them. When a child
 * exits, this process inherits its children, so the next iteration finds any
 * process that was missed. */
static void kill_tree(const struct ctl_tree *except)
{
    struct ctl_tree t;

    do {
        find_tree(&t, getpid(), except);
        for (size_t i = 0; i < t.n; i++) {
            kill(t.pids[i], SIGKILL);
        }
        for (size_t i = 0; i < t.n_children; i++) {
            waitpid(t.pids[i], NULL, 0);
        }
    } while (t.n > 0);
}

/* ---- in the supervisor --------------------------------------------------- */

struct supervision {
    int socket, lock_lost_fd;
    pid_t command;
    pid_t job;         /* the process group of pawlctl */
    bool is_running;   /* the command runs; later its pid may be reused */
    bool has_failed;   /* the command has exited with a nonzero status */
    bool has_children; /* as of the last reap() */
    /* Whether to wait for the processes that the command leaves behind. It is
     * always true after a termination signal. */
    bool waits_for_all;
    bool was_sent_reload; /* the command alone has received SIGHUP */
};

/* The command starts when pawlctl closes the other end of the pipe `gate`. */
static void exec_command(const struct ctl_command *c, pid_t parent, int gate)
{
    sigset_t none;
    int code;

    (void)!read(gate, &code, 1);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) {
        _exit(CTL_LOST);
    }
    if (c->input > STDIN_FILENO) {
        dup2(c->input, STDIN_FILENO);
        close(c->input);
    }
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    execvpe(c->words[0], c->words, c->variables);
    code = errno == ENOENT ? 127 : 126;
    dprintf(STDERR_FILENO, "Error: %s: %s\n", c->words[0], strerror(errno));
    _exit(code);
}

/* musl has no close_range(), and Linux has it only since version 5.9. */
static void close_between(unsigned first, unsigned last)
{
#ifdef SYS_close_range
    if (syscall(SYS_close_range, first, last, 0) == 0) {
        return;
    }
#endif
    /* The limit on open files can be a billion, but pawlctl uses few. */
    for (unsigned fd = first; fd <= MIN(last, FD_SETSIZE); fd++) {
        close((int)fd);
    }
}

/* Closes all descriptors except a and b. The supervisor must not keep the
 * terminal, pipes and connections of pawlctl open. */
static void close_all_but(int a, int b)
{
    unsigned low = (unsigned)(a < b ? a : b);
    unsigned high = (unsigned)(a < b ? b : a);

    if (low > 0) {
        close_between(0, low - 1);
    }
    if (high - low > 1) {
        close_between(low + 1, high - 1);
    }
    close_between(high + 1, ~0U);
}

/* Sends the signal once to each process that is not in the process group
 * `except`, which may be NO_GROUP. If the command leads a group, that group
 * gets it in one call, which also reaches a process that is being forked. */
static void signal_all(const struct supervision *s, int signal, pid_t except)
{
    bool has_group = false;
    struct ctl_tree t;

    find_tree(&t, getpid(), NULL);
    if (signal != SIGKILL) { /* urgent, and kill_tree() follows it */
        add_moved(&t);
    }
    if (t.n == 0 && s->is_running) { /* /proc is missing */
        t.pids[t.n++] = s->command;
    }
    for (size_t i = 0; i < t.n; i++) {
        pid_t group = getpgid(t.pids[i]);

        if (group == s->command) {
            has_group = true;
        } else if (group != except) {
            kill(t.pids[i], signal);
        }
    }
    if (has_group) {
        kill(-s->command, signal);
    }
}

static void signal_orphans(int signal)
{
    struct ctl_tree t;

    find_tree(&t, getpid(), NULL);
    for (size_t i = 0; i < t.n_children; i++) {
        kill(t.pids[i], signal);
    }
}

static void deliver(struct supervision *s, int message)
{
    int signal = message & ~(FROM_TERMINAL | COMMAND_ONLY);
    bool has_job_received_it = (message & FROM_TERMINAL) != 0;

    if ((message & COMMAND_ONLY) == 0) {
        s->waits_for_all = true;
        signal_all(s, signal, has_job_received_it ? s->job : NO_GROUP);
    } else if (s->is_running) {
        s->was_sent_reload |= signal == SIGHUP;
        kill(s->command, signal);
    } else {
        signal_orphans(signal);
    }
}

static void send_number(int socket, int number)
{
    /* If the other side is gone, the next read shows that. */
    (void)send(socket, &number, sizeof(number), MSG_NOSIGNAL);
}

/* Reaps the children that have exited. Returns false if no process is left to
 * wait for. */
static bool reap(struct supervision *s)
{
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (s->is_running && pid == s->command) {
            s->is_running = false;
            s->has_failed = ctl_exit_code_of(status) != 0;
            /* If SIGHUP terminates the command, it terminates the job. */
            if (s->was_sent_reload &&
                ctl_exit_code_of(status) == 128 + SIGHUP) {
                signal_all(s, SIGHUP, NO_GROUP);
                signal_all(s, SIGCONT, NO_GROUP);
            }
            send_number(s->socket, status);
        }
    }
    s->has_children = pid == 0;
    return s->has_children && (s->is_running || s->waits_for_all);
}

static void kill_all(const struct supervision *s)
{
    signal_all(s, SIGKILL, NO_GROUP);
    kill_tree(NULL);
    /* Also wait for the children that /proc does not show. */
    while (waitpid(-1, NULL, 0) > 0) {
    }
}

static void supervise(struct supervision *s)
{
    struct signalfd_siginfo info;
    sigset_t set;
    int ends, signal;

    close_all_but(s->socket,
                  s->lock_lost_fd >= 0 ? s->lock_lost_fd : s->socket);
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    ends = signalfd(-1, &set, SFD_NONBLOCK);
    while (reap(s)) {
        struct pollfd fds[] = {
            {.fd = s->socket, .events = POLLIN},
            {.fd = s->lock_lost_fd, .events = POLLIN},
            {.fd = ends, .events = POLLIN},
        };

        (void)poll(fds, 3, -1);
        if (fds[1].revents != 0 ||
            (fds[0].revents != 0 && !ctl_supervisor_read(s->socket, &signal))) {
            kill_all(s);
            return;
        }
        if (fds[0].revents != 0) {
            deliver(s, signal);
        }
        (void)!read(ends, &info, sizeof(info));
    }
    if (s->has_children && s->lock_lost_fd >= 0) {
        send_number(s->socket, CTL_SUPERVISOR_LEFTOVERS);
        /* A failed command may not have waited for its workers, and the next
         * holder is about to do the same work. */
        if (s->has_failed) {
            kill_all(s);
        }
    }
    send_number(s->socket, CTL_SUPERVISOR_DONE);
}

bool ctl_has_terminal(void)
{
    int fd = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    if (fd < 0) { /* that file may be missing in a chroot */
        return tcgetpgrp(STDIN_FILENO) >= 0;
    }
    close(fd);
    return true;
}

/* Replaces the name and the command line that ps and pkill read. */
static void rename_process(char **argv)
{
    size_t capacity = strlen(argv[0]) + 1;

    for (char **word = argv; *word != NULL; word++) {
        memset(*word, 0, strlen(*word));
    }
    snprintf(argv[0], capacity, "%s", PROCESS_NAME);
    prctl(PR_SET_NAME, PROCESS_NAME);
}

static void run(const struct ctl_command *c, char **argv, int socket, int gate)
{
    pid_t self = getpid(), job = getpgrp();
    sigset_t all;
    pid_t pid;

    prctl(PR_SET_CHILD_SUBREAPER, 1);
    /* Reset SIGCHLD: if it is ignored, waitpid() reports nothing. */
    signal(SIGCHLD, SIG_DFL);
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, NULL);
    pid = fork();
    if (pid == 0) {
        close(socket);
        exec_command(c, self, gate);
    }
    if (pid > 0) {
        /* With a terminal, the command stays in the group of pawlctl, because
         * only the foreground group may read the terminal. */
        if (!ctl_has_terminal()) {
            setpgid(pid, pid);
        }
        setsid();
        rename_process(argv);
        send_number(socket, pid);
        supervise(&(struct supervision){
            .socket = socket,
            .lock_lost_fd = c->lock_lost_fd,
            .command = pid,
            .job = job,
            .is_running = true,
            .waits_for_all = c->waits_for_all,
        });
    }
    _exit(0);
}

/* ---- in pawlctl ---------------------------------------------------------- */

/* Sends the command a signal that pawlctl has received but not handled yet. The
 * terminal may have sent it before the command was forked. */
static void forward_if_pending(pid_t command, int signal)
{
    sigset_t pending;

    if (sigpending(&pending) == 0 && sigismember(&pending, signal)) {
        kill(command, signal);
    }
}

bool ctl_supervisor_start(struct ctl_supervisor *s,
                          const struct ctl_command *command, char **argv)
{
    int fds[2], gate[2], why;

    *s = (struct ctl_supervisor){0};
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) != 0) {
        return false;
    }
    if (pipe2(gate, O_CLOEXEC) != 0) {
        close(fds[0]);
        close(fds[1]);
        return false;
    }
    s->socket = fds[0];
    if (command->lock_lost_fd >= 0) {
        prctl(PR_SET_CHILD_SUBREAPER, 1);
        s->earlier = mem_alloc(1, sizeof(*s->earlier));
        find_tree(s->earlier, getpid(), NULL);
        s->earlier->n = s->earlier->n_children; /* other pids may be reused */
    }
    fflush(NULL); /* Flush the buffers, or the child would write them too. */
    s->pid = fork();
    if (s->pid == 0) {
        close(fds[0]);
        close(gate[1]);
        run(command, argv, fds[1], gate[0]);
    }
    /*
     * If the supervisor has started but sends no pid, it could not fork: report
     * EAGAIN.
     */
    why = s->pid < 0 ? errno : EAGAIN;
    close(fds[1]);
    close(gate[0]);
    if (s->pid < 0 || !ctl_supervisor_read(s->socket, &s->command)) {
        ctl_supervisor_stop(s, false);
        close(gate[1]);
        errno = why;
        return false;
    }
    forward_if_pending(s->command, SIGINT);
    forward_if_pending(s->command, SIGQUIT);
    close(gate[1]);
    return true;
}

bool ctl_supervisor_read(int socket, int *value)
{
    ssize_t size;

    /* If the other side has exited without reading all its messages, recv()
     * fails once with ECONNRESET. The messages that it has sent can still be
     * read afterwards. */
    do {
        size = recv(socket, value, sizeof(*value), 0);
    } while (size < 0 && (errno == ECONNRESET || errno == EINTR));
    return size == (ssize_t)sizeof(*value);
}

void ctl_supervisor_signal(const struct ctl_supervisor *s, int signal,
                           bool from_terminal)
{
    send_number(s->socket, signal | (from_terminal ? FROM_TERMINAL : 0));
}

void ctl_supervisor_signal_command(const struct ctl_supervisor *s, int signal)
{
    send_number(s->socket, signal | COMMAND_ONLY);
}

pid_t ctl_supervisor_any_pid(const struct ctl_supervisor *s)
{
    struct ctl_tree t;

    find_tree(&t, s->pid, NULL);
    return t.n > 0 ? t.pids[0] : 0;
}

void ctl_supervisor_stop(struct ctl_supervisor *s, bool is_done)
{
    close(s->socket);
    while (s->pid > 0 && waitpid(s->pid, NULL, 0) < 0 && errno == EINTR) {
    }
    if (!is_done && s->earlier != NULL) {
        kill_tree(s->earlier);
    }
    free(s->earlier);
}

int ctl_exit_code_of(int wait_status)
{
    return WIFSIGNALED(wait_status) ? 128 + WTERMSIG(wait_status)
                                    : WEXITSTATUS(wait_status);
}

/* ---- as pid 1 ------------------------------------------------------------ */

static void reap_as_init(pid_t child)
{
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0) {
        if (pid == child && WIFSTOPPED(status)) {
            /* Resume the child, because no shell would do that. */
            kill(child, SIGCONT);
        } else if (pid == child) {
            _exit(ctl_exit_code_of(status));
        }
    }
}

void ctl_supervisor_be_init(void)
{
    sigset_t all, before;
    siginfo_t info;
    pid_t child;

    if (getpid() != 1) {
        return;
    }
    signal(SIGCHLD, SIG_DFL);
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &before);
    child = fork();
    if (child < 0) {
        perror("Error: fork");
        _exit(CTL_FAILED);
    }
    if (child == 0) {
        sigprocmask(SIG_SETMASK, &before, NULL);
        return;
    }
    for (;;) { /* reap_as_init() exits with the child */
        if (sigwaitinfo(&all, &info) < 0) {
            continue;
        }
        /* Signals from the terminal, except SIGHUP, also reach the child
         * directly, so they are not forwarded. */
        if (info.si_signo == SIGCHLD) {
            reap_as_init(child);
        } else if (info.si_code != SI_KERNEL || info.si_signo == SIGHUP) {
            kill(child, info.si_signo);
        }
    }
}
