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
 * The supervisor sends the command's pid (or a negative errno), then the wait
 * status of the command, then possibly CTL_SUPERVISOR_LEFTOVERS, then
 * CTL_SUPERVISOR_DONE. pawlctl sends the signals that it wants delivered, with
 * the bit FROM_TERMINAL if its whole process group has received them.
 *
 * Emulators, sandboxes and preloaded libraries make system calls fail that
 * never fail on plain Linux. If the command can run without such a call, the
 * supervisor prints a warning before it starts. If the supervisor cannot follow
 * the command any longer, it kills the tree and exits, and pawlctl reports
 * that.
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
/* For signal_all(). It is not -1, which getpgid() returns if it fails. */
#define NO_GROUP (-2)
/* The name of the supervisor in ps. Neither "pawl" nor "lock" matches it, and
 * it is short enough to overwrite "pawlctl" in argv. */
#define PROCESS_NAME "reaper"

/* The supervisor is forked from a process with threads. So the code that it
 * runs allocates no memory and takes no lock, except to print an error, which
 * the C library's fork() makes safe. */

/* ---- the process tree ---------------------------------------------------- */

#define TREE_MAX 32768
/* A scan of /proc is in the order of pids, so it misses a child with a lower
 * pid than its parent's. The number of scans is limited, because a command that
 * keeps forking would add processes to each. */
#define SCANS_MAX 4
#define ANY_IN_TREE 0 /* as the parent for add_if_child() */

/* A list of distinct processes in which parents come before their children. A
 * tree with more than TREE_MAX processes is truncated. */
struct ctl_tree {
    size_t n, n_children; /* the first n_children are children of the root */
    int stop_fd; /* the search gives up when this is readable; -1: never */
    pid_t pids[TREE_MAX];
};

static bool contains(const struct ctl_tree *t, pid_t pid)
{
    for (size_t i = 0; t != nullptr && i < t->n; i++) {
        if (t->pids[i] == pid) {
            return true;
        }
    }
    return false;
}

/* What a search adds to the tree: the children of parent, other than those in
 * except, which may be NULL. */
struct search {
    struct ctl_tree *tree;
    pid_t parent;
    const struct ctl_tree *except;
};

static void add(const struct search *s, pid_t pid)
{
    struct ctl_tree *t = s->tree;

    if (pid > 0 && t->n < TREE_MAX && !contains(t, pid) &&
        !contains(s->except, pid)) {
        t->pids[t->n++] = pid;
    }
}

static void add_children_of_thread(const struct search *s, int threads,
                                   const char *thread)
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
            add(s, pid);
            pid = 0;
        }
    }
    close(fd);
}

static void add_if_child(const struct search *s, int proc, const char *process)
{
    char text[128] = ""; /* "PID (NAME) STATE PARENT ..." */
    const char *name_end;
    pid_t parent;
    int fd;

    snprintf(text, sizeof(text), "%.20s/stat", process);
    fd = openat(proc, text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return; /* the process has exited */
    }
    (void)!read(fd, text, sizeof(text) - 1); /* text then has no name */
    close(fd);
    name_end = strrchr(text, ')'); /* NAME may contain any character */
    if (name_end == nullptr || strlen(name_end) <= strlen(") S ")) {
        return;
    }
    parent = (pid_t)strtol(name_end + strlen(") S "), nullptr, 10);
    if (s->parent == ANY_IN_TREE ? contains(s->tree, parent)
                                 : parent == s->parent) {
        add(s, (pid_t)strtol(process, nullptr, 10));
    }
}

static bool must_stop(const struct ctl_tree *t)
{
    struct pollfd stop = {.fd = t->stop_fd, .events = POLLIN};

    return t->stop_fd >= 0 && poll(&stop, 1, 0) > 0;
}

/* Calls visit for each entry of the directory whose name is a number. */
static void each_pid(const char *path, const struct search *s,
                     void (*visit)(const struct search *, int, const char *))
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct dirent64 entries[8];
    long size;

    if (fd < 0) {
        return; /* the process has exited */
    }
    while (!must_stop(s->tree) &&
           (size = syscall(SYS_getdents64, fd, entries, sizeof(entries))) > 0) {
        for (long at = 0; at < size;) {
            const struct dirent64 *e = (const void *)((char *)entries + at);

            if (isdigit((unsigned char)e->d_name[0])) {
                visit(s, fd, e->d_name);
            }
            at += e->d_reclen;
        }
    }
    close(fd);
}

/* Linux lists the children of each thread, if it was built with
 * CONFIG_PROC_CHILDREN. Otherwise a search must scan all processes. */
static bool has_child_lists(void)
{
    return access("/proc/thread-self/children", R_OK) == 0;
}

static void add_listed_children(const struct search *s)
{
    char path[32];

    snprintf(path, sizeof(path), "/proc/%d/task", (int)s->parent);
    each_pid(path, s, add_children_of_thread);
}

static void add_children(struct ctl_tree *t, pid_t parent,
                         const struct ctl_tree *except)
{
    const struct search s = {t, parent, except};

    if (has_child_lists()) {
        add_listed_children(&s);
    } else {
        each_pid("/proc", &s, add_if_child);
    }
}

/* Adds the descendants of the processes that are in the tree. */
static void add_descendants(struct ctl_tree *t)
{
    if (has_child_lists()) {
        for (size_t i = 0; i < t->n; i++) {
            add_listed_children(&(struct search){t, t->pids[i], nullptr});
        }
        return;
    }
    for (size_t scan = 0, n = 0; scan < SCANS_MAX && n < t->n; scan++) {
        n = t->n;
        each_pid("/proc", &(struct search){t, ANY_IN_TREE, nullptr},
                 add_if_child);
    }
}

/* Returns false if /proc is missing, or shows the pids of another pid
 * namespace. */
static bool has_own_proc(void)
{
    char self[16] = "";

    return readlink("/proc/self", self, sizeof(self) - 1) > 0 &&
           strtol(self, nullptr, 10) == getpid();
}

/* Finds the descendants of root, skipping the children listed in except, which
 * may be NULL. A process that is forked during the search, or whose parent
 * exits, may be missing. */
static void find_tree(struct ctl_tree *t, pid_t root,
                      const struct ctl_tree *except, int stop_fd)
{
    t->n = 0;
    t->stop_fd = stop_fd;
    if (has_own_proc()) {
        add_children(t, root, except);
    }
    t->n_children = t->n;
    add_descendants(t);
}

/* Adds the descendants of this process that find_tree() has missed because
 * their parent was exiting, as it often is after Ctrl-C. Such a process is
 * reparented to another thread of its parent, and then to the subreaper. Each
 * of these moves can hide it from one search. */
static void add_moved(struct ctl_tree *t)
{
    for (int move = 0; move < 2 && has_own_proc(); move++) {
        add_children(t, getpid(), nullptr);
        add_descendants(t);
    }
}

/* As waitpid(), but retries after an interruption. */
static pid_t wait_for(pid_t pid, int *status, int options)
{
    pid_t result;

    do {
        result = waitpid(pid, status, options);
    } while (result < 0 && errno == EINTR);
    return result;
}

/*
 * Kills the descendants of this process, and waits for them. When a child
 * exits, this process inherits its children, so the next iteration finds any
 * process that was missed.
 *
 * Returns 0, or a child that cannot be killed; *why then gets the errno.
 */
static pid_t kill_tree(const struct ctl_tree *except, int *why)
{
    struct ctl_tree t;
    size_t n_reaped;
    pid_t survivor;

    do {
        find_tree(&t, getpid(), except, -1);
        for (size_t i = 0; i < t.n; i++) {
            kill(t.pids[i], SIGKILL); /* the next loop checks the result */
        }
        survivor = 0;
        n_reaped = 0;
        for (size_t i = 0; i < t.n_children; i++) {
            int error = kill(t.pids[i], SIGKILL) == 0 ? 0 : errno;
            pid_t pid = wait_for(t.pids[i], nullptr, error == 0 ? 0 : WNOHANG);

            if (pid == 0) {
                survivor = t.pids[i];
                *why = error;
            }
            n_reaped += pid > 0;
        }
    } while (n_reaped > 0);
    return survivor;
}

/* ---- in the supervisor --------------------------------------------------- */

struct supervision {
    int socket, lock_lost_fd;
    int sigchld; /* a signalfd */
    bool has_lock;
    pid_t command;
    pid_t job;       /* the process group of pawlctl */
    bool is_running; /* the command runs; later its pid may be reused */
    bool has_failed; /* the command has exited with a nonzero status */
    /* Whether to wait for the processes that the command leaves behind. It is
     * always true after a termination signal. */
    bool waits_for_all;
    bool was_sent_reload; /* the command alone has received SIGHUP */
};

/* Prints that pawlctl cannot do `what`, because of errno. */
static void warn(const struct ctl_command *c, const char *what)
{
    if (c->warns) {
        dprintf(STDERR_FILENO,
                "Warning: cannot %s: %s; the command's processes may outlive "
                "%s\n",
                what, strerror(errno), c->has_lock ? "the lock" : "pawlctl");
    }
}

/* The command starts when pawlctl closes the other end of the pipe `gate`. */
static void exec_command(const struct ctl_command *c, pid_t parent, int gate)
{
    sigset_t none;
    int code;

    (void)!read(gate, &code, 1);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0) {
        warn(c, "set the parent-death signal");
    }
    if (getppid() != parent) {
        _exit(CTL_LOST);
    }
    if (c->input > STDIN_FILENO) {
        dup2(c->input, STDIN_FILENO);
        close(c->input);
    }
    sigemptyset(&none);
    if (sigprocmask(SIG_SETMASK, &none, nullptr) == 0) {
        execvpe(c->words[0], c->words, c->variables);
    }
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

    /* A scan of /proc must not delay the kill after the loss of the lock. */
    find_tree(&t, getpid(), nullptr, signal != SIGKILL ? s->lock_lost_fd : -1);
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

static void signal_orphans(const struct supervision *s, int signal)
{
    struct ctl_tree t;

    find_tree(&t, getpid(), nullptr, s->lock_lost_fd);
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
        signal_orphans(s, signal);
    }
}

/* If the number cannot be sent, the other side sees the socket close. So it
 * does not wait for the number, and the command is killed. */
static void send_number(int socket, int number)
{
    while (send(socket, &number, sizeof(number), MSG_NOSIGNAL) < 0) {
        if (errno != EINTR) {
            shutdown(socket, SHUT_WR);
            return;
        }
    }
}

enum progress {
    RUNNING,   /* the supervisor must wait for a process */
    LEFTOVERS, /* processes are left, but it need not wait for them */
    FINISHED,  /* no process is left */
    ABORTED,   /* the lock is lost, pawlctl is gone, or a system call failed */
};

/* Reaps the children that have exited. */
static enum progress reap(struct supervision *s)
{
    int status;
    pid_t pid;

    while ((pid = wait_for(-1, &status, WNOHANG)) > 0) {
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
    if (pid < 0) {
        return errno == ECHILD && !s->is_running ? FINISHED : ABORTED;
    }
    return s->is_running || s->waits_for_all ? RUNNING : LEFTOVERS;
}

/* Delivers signals for as long as the result of reap() is RUNNING. */
static enum progress await_processes(struct supervision *s)
{
    struct signalfd_siginfo info;
    enum progress progress;
    int signal;

    while ((progress = reap(s)) == RUNNING) {
        struct pollfd fds[] = {
            {.fd = s->socket, .events = POLLIN},
            {.fd = s->lock_lost_fd, .events = POLLIN},
            {.fd = s->sigchld, .events = POLLIN},
        };

        if ((poll(fds, 3, CTL_RECHECK_MS) < 0 && errno != EINTR) ||
            fds[1].revents != 0 ||
            (fds[0].revents != 0 && !ctl_supervisor_read(s->socket, &signal))) {
            return ABORTED;
        }
        if (fds[0].revents != 0) {
            deliver(s, signal);
        }
        (void)!read(s->sigchld, &info, sizeof(info));
    }
    return progress;
}

/* pawlctl inherits any process that is left, and reports it. */
static void kill_all(const struct supervision *s)
{
    int why;

    if (s->is_running) {            /* first, because a search may take long */
        kill(-s->command, SIGKILL); /* fails unless it is a group leader */
        kill(s->command, SIGKILL);
    }
    signal_all(s, SIGKILL, NO_GROUP);
    (void)kill_tree(nullptr, &why);
}

static void supervise(struct supervision *s)
{
    enum progress progress;
    sigset_t set;

    close_all_but(s->socket,
                  s->lock_lost_fd >= 0 ? s->lock_lost_fd : s->socket);
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    s->sigchld = signalfd(-1, &set, SFD_NONBLOCK); /* or CTL_RECHECK_MS */
    progress = await_processes(s);
    if (progress == LEFTOVERS && s->has_lock) {
        send_number(s->socket, CTL_SUPERVISOR_LEFTOVERS);
        /* A failed command may not have waited for its workers, and the next
         * holder is about to do the same work. The lock stays held for those
         * that cannot be killed. */
        if (s->has_failed) {
            kill_all(s);
            s->waits_for_all = true;
            progress = await_processes(s);
        }
    }
    if (progress == ABORTED) {
        kill_all(s);
    } else {
        send_number(s->socket, CTL_SUPERVISOR_DONE);
    }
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

/* Replaces the name and the command line that ps and pkill read. Returns false
 * and sets errno on failure. */
static bool rename_process(char **argv)
{
    size_t capacity = strlen(argv[0]) + 1;

    for (char **word = argv; *word != nullptr; word++) {
        memset(*word, 0, strlen(*word));
    }
    snprintf(argv[0], capacity, "%s", PROCESS_NAME);
    return prctl(PR_SET_NAME, PROCESS_NAME) == 0;
}

/* Tries the calls that find and kill processes on the command, which has not
 * started yet. */
static void warn_unless_killable(const struct ctl_command *c, pid_t command)
{
    struct ctl_tree t;

    errno = ESRCH; /* if no call fails, /proc belongs to another namespace */
    find_tree(&t, getpid(), nullptr, -1);
    if (!contains(&t, command)) {
        warn(c, "find processes in /proc");
    } else if (kill(command, 0) != 0) {
        warn(c, "send signals");
    }
}

static void run(const struct ctl_command *c, char **argv, int socket, int gate)
{
    pid_t self = getpid(), job = getpgrp();
    sigset_t all;
    pid_t pid;

    if (prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) {
        warn(c, "make the supervisor a subreaper");
    }
    sigfillset(&all);
    /* Reset SIGCHLD: if it is ignored, waitpid() reports nothing. */
    pid = signal(SIGCHLD, SIG_DFL) != SIG_ERR &&
                  sigprocmask(SIG_SETMASK, &all, nullptr) == 0
              ? fork()
              : -1;
    if (pid < 0) {
        send_number(socket, -errno);
        _exit(0);
    }
    if (pid == 0) {
        close(socket);
        exec_command(c, self, gate);
    }
    /* With a terminal, the command stays in the group of pawlctl, because only
     * the foreground group may read the terminal. So it can also stay there
     * after a failure. */
    if (!ctl_has_terminal()) {
        (void)setpgid(pid, pid);
    }
    if (c->warns) {
        warn_unless_killable(c, pid);
    }
    if (setsid() < 0 || !rename_process(argv)) {
        warn(c, "detach the supervisor from pawlctl");
    }
    send_number(socket, pid);
    supervise(&(struct supervision){
        .socket = socket,
        .lock_lost_fd = c->lock_lost_fd,
        .has_lock = c->has_lock,
        .command = pid,
        .job = job,
        .is_running = true,
        .waits_for_all = c->waits_for_all,
    });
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

    *s = (struct ctl_supervisor){};
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) != 0) {
        return false;
    }
    if (pipe2(gate, O_CLOEXEC) != 0) {
        close(fds[0]);
        close(fds[1]);
        return false;
    }
    s->socket = fds[0];
    if (command->has_lock) {
        signal(SIGCHLD, SIG_DFL); /* kill_tree() must be able to wait */
        if (prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) {
            warn(command, "make pawlctl a subreaper");
        }
        s->earlier = mem_alloc(1, sizeof(*s->earlier));
        find_tree(s->earlier, getpid(), nullptr, -1);
        s->earlier->n = s->earlier->n_children; /* other pids may be reused */
    }
    fflush(nullptr); /* Flush the buffers, or the child would write them too. */
    s->pid = fork();
    if (s->pid == 0) {
        close(fds[0]);
        close(gate[1]);
        run(command, argv, fds[1], gate[0]);
    }
    why = s->pid < 0 ? errno : ECHILD;
    close(fds[1]);
    close(gate[0]);
    if (s->pid < 0 || !ctl_supervisor_read(s->socket, &s->command) ||
        s->command < 0) {
        /* The command has not started, and exits without its supervisor. */
        (void)ctl_supervisor_stop(s, false, nullptr, nullptr);
        close(gate[1]);
        errno = s->command < 0 ? -s->command : why;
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

    find_tree(&t, s->pid, nullptr, -1);
    return t.n > 0 ? t.pids[0] : 0;
}

void ctl_supervisor_kill(const struct ctl_supervisor *s)
{
    shutdown(s->socket, SHUT_WR);
}

/* As kill_tree(), but also asks the kernel for children that /proc does not
 * show. That is not possible if pawlctl has children of its own. */
static pid_t kill_inherited(const struct ctl_supervisor *s, int *why)
{
    pid_t survivor = kill_tree(s->earlier, why), pid;

    if (survivor != 0 || s->earlier->n > 0) {
        return survivor;
    }
    while ((pid = wait_for(-1, nullptr, WNOHANG)) > 0) {
    }
    return pid == 0 ? CTL_SUPERVISOR_UNSEEN : 0;
}

pid_t ctl_supervisor_stop(struct ctl_supervisor *s, bool is_done,
                          struct pawl_keepalive *lock, int *why)
{
    pid_t survivor = 0;

    close(s->socket);
    if (s->pid > 0) {
        (void)wait_for(s->pid, nullptr, 0); /* it may have been reaped */
    }
    if (!is_done && lock != nullptr) {
        survivor = kill_inherited(s, why);
    }
    /* Try again at least once: a call may have failed by chance, and a process
     * that was killed through its group may still be exiting. */
    while (survivor != 0) {
        (void)poll(nullptr, 0, CTL_RECHECK_MS);
        survivor = kill_inherited(s, why);
        if (pawl_keepalive_status(lock) != PAWL_OK) {
            break;
        }
    }
    if (survivor == 0) {
        free(s->earlier);
    }
    return survivor;
}

void ctl_supervisor_await_survivors(struct ctl_supervisor *s, int cancel_fd)
{
    struct pollfd cancel = {.fd = cancel_fd, .events = POLLIN};
    int why;

    while (kill_inherited(s, &why) != 0 &&
           poll(&cancel, 1, CTL_RECHECK_MS) <= 0) {
        /* Look for the processes again. */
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
        sigprocmask(SIG_SETMASK, &before, nullptr);
        return;
    }
    for (;;) { /* reap_as_init() exits with the child */
        const struct timespec recheck = {.tv_sec = CTL_RECHECK_MS / 1000};

        /* Signals from the terminal, except SIGHUP, also reach the child
         * directly, so they are not forwarded. */
        if (sigtimedwait(&all, &info, &recheck) < 0 ||
            info.si_signo == SIGCHLD) {
            reap_as_init(child);
        } else if (info.si_code != SI_KERNEL || info.si_signo == SIGHUP) {
            kill(child, info.si_signo);
        }
    }
}
