/*
 * test_supervisor.c - pawlctl as a supervisor: each subcommand that runs a
 * command, with each signal or failure, each shape of the process tree, and as
 * pid 1.
 *
 * The command is this program again, and starts a worker. Both connect to the
 * test and report each signal that they get. The command ends on a signal that
 * asks for that. The worker ends only when the test closes its connection.
 */
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <pty.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/pidfd.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/c/pawl.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"

#define COMMAND_CODE 33
#define LOST_CODE 8

/* ---- the command and its worker ------------------------------------------ */

static const char *const shapes[] = {
    "child",   /* in the command's process group */
    "session", /* a child with a session of its own */
    "thread",  /* the same, but started by the last of many threads */
    "daemon",  /* the same, and its parent has ended */
};

static struct sockaddr_un address_of(const char *name, const char *role)
{
    struct sockaddr_un a = {.sun_family = AF_UNIX};

    snprintf(a.sun_path + 1, sizeof(a.sun_path) - 1, "pawl-%s-%s", name, role);
    return a;
}

static bool is_ending(int signal)
{
    return signal == SIGTERM || signal == SIGINT || signal == SIGQUIT;
}

static void report_signals(const char *name, const char *role,
                           const sigset_t *set)
{
    struct sockaddr_un a = address_of(name, role);
    struct pollfd fds[] = {{socket(AF_UNIX, SOCK_STREAM, 0), POLLIN, 0},
                           {signalfd(-1, set, 0), POLLIN, 0}};
    struct signalfd_siginfo info;
    bool runs = connect(fds[0].fd, (struct sockaddr *)&a, sizeof(a)) == 0;

    while (runs && poll(fds, 2, -1) > 0 && fds[0].revents == 0 &&
           read(fds[1].fd, &info, sizeof(info)) > 0) {
        char signal = (char)info.ssi_signo;

        runs = write(fds[0].fd, &signal, 1) == 1 &&
               !(is_ending(signal) && strcmp(role, "command") == 0);
    }
    _exit(COMMAND_CODE);
}

struct job {
    const char *name, *shape;
    sigset_t signals;
};

static void *start_worker(void *context)
{
    const struct job *j = context;

    if (fork() == 0) {
        if (strcmp(j->shape, "child") != 0) {
            setsid();
        }
        if (strcmp(j->shape, "daemon") == 0 && fork() != 0) {
            _exit(0);
        }
        report_signals(j->name, "worker", &j->signals);
    }
    while (strcmp(j->shape, "thread") == 0) {
        pause();
    }
    return nullptr;
}

static void *idle(void *context)
{
    pause();
    return context;
}

static void be_command(const char *name, const char *shape)
{
    struct job j = {.name = name, .shape = shape};
    pthread_t thread;

    sigfillset(&j.signals);
    sigdelset(&j.signals, SIGCHLD);
    sigdelset(&j.signals, SIGCONT);
    sigprocmask(SIG_SETMASK, &j.signals, nullptr);
    if (strcmp(shape, "thread") == 0) {
        /* With many threads, the command often ends during a search of /proc.
         */
        for (int i = 0; i < 200; i++) {
            pthread_create(&thread, nullptr, idle, nullptr);
        }
        pthread_create(&thread, nullptr, start_worker, &j);
    } else {
        start_worker(&j);
    }
    if (strcmp(shape, "daemon") == 0) {
        wait(nullptr);
    }
    report_signals(name, "command", &j.signals);
}

/* ---- pawlctl ------------------------------------------------------------- */

static struct cluster *cluster;
static char self[PATH_MAX];

/* The state of one row. */
static struct pawl *p;
static char name[40]; /* of its lock and its key */
static char row[100]; /* for messages */
static pid_t ctl;
static int ctl_end;
static int ctl_terminal = -1; /* its controlling terminal; -1: none */

static void start_cluster(void)
{
    cluster = cluster_up(&(struct cluster_config){.n = 1});
    members_wait(cluster, 0, 1); /* top needs the published client URL */
    ck_assert_int_gt(readlink("/proc/self/exe", self, sizeof(self) - 1), 0);
}

static void stop_cluster(void)
{
    cluster_free(cluster);
}

/* All runs of a test use the same member, each with a lock of its own. */
#define ONE_CLUSTER .before_runs = start_cluster, .after_runs = stop_cluster

static void setup(void)
{
    p = pawl_open(
        &(struct pawl_options){.endpoints = cluster_address(cluster, 0),
                               .connect_timeout_ms = (uint32_t)WAIT_TIMEOUT_MS,
                               .call_timeout_ms = (uint32_t)WAIT_TIMEOUT_MS},
        nullptr);
    snprintf(name, sizeof(name), "%llx", (unsigned long long)random_u64());
}

static void teardown(void)
{
    pawl_close(p);
}

/* As 'unshare --pid --fork --mount-proc' does. */
static pid_t fork_as_init(void)
{
    long flags = CLONE_NEWPID | CLONE_NEWNS | SIGCHLD |
                 (geteuid() != 0 ? CLONE_NEWUSER : 0);
    pid_t pid = (pid_t)syscall(SYS_clone, flags, 0L, 0L, 0L, 0L);

    if (pid == 0 &&
        (mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0 ||
         mount("proc", "/proc", "proc", 0, nullptr) != 0)) {
        perror("mount");
        _exit(99);
    }
    return pid;
}

/*
 * output is the descriptor for its standard output and error; -1 keeps those of
 * the test.
 */
static void start_ctl(const char *words, bool is_init, int output)
{
    char *line = mem_printf("exec %.*sctl --endpoints %s --dial-timeout 2m "
                            "--command-timeout 2m %s </dev/null",
                            (int)strlen(pawld_path()) - 1, pawld_path(),
                            cluster_address(cluster, 0), words);

    ctl = is_init ? fork_as_init() : fork();
    if (ctl == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        setsid();
        if (ctl_terminal >= 0 && ioctl(ctl_terminal, TIOCSCTTY, 0) != 0) {
            _exit(99);
        }
        for (int i = 1; i < NSIG; i++) {
            signal(i, SIG_DFL); /* a shell ignores some for a job with & */
        }
        if (output >= 0) {
            dup2(output, STDOUT_FILENO);
            dup2(output, STDERR_FILENO);
        }
        execl("/bin/sh", "sh", "-c", line, nullptr);
        _exit(99);
    }
    ck_assert_msg(ctl > 0, "%s: %s", row, strerror(errno));
    ctl_end = pidfd_open(ctl, 0);
    free(line);
}

static bool is_readable(int fd, uint64_t wait_ms)
{
    return poll(&(struct pollfd){fd, POLLIN, 0}, 1, (int)wait_ms) == 1;
}

/* The test fails if pawlctl ends first. */
static void await_input(int fd)
{
    struct pollfd fds[] = {{fd, POLLIN, 0}, {ctl_end, POLLIN, 0}};

    ck_assert_msg(poll(fds, 2, (int)WAIT_TIMEOUT_MS) > 0, "%s: nothing happens",
                  row);
    ck_assert_msg(fds[0].revents != 0, "%s: pawlctl has ended too early", row);
}

static void assert_ctl_ends_with(int expected)
{
    int status, code;

    ck_assert_msg(is_readable(ctl_end, WAIT_TIMEOUT_MS),
                  "%s: pawlctl does not end", row);
    ck_assert_int_eq(waitpid(ctl, &status, 0), ctl);
    code = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    ck_assert_msg(code == expected, "%s: exit code %d, not %d", row, code,
                  expected);
}

static int64_t put_key(void)
{
    struct pawl_put_result *r;
    int64_t revision;

    ck_assert_int_eq(pawl_put(p, pawl_text(name), pawl_text("v"), nullptr, &r),
                     PAWL_OK);
    revision = r->header.revision;
    pawl_free(r);
    return revision;
}

/* Is the lock held? A reason that is not NULL breaks it. */
static bool check_lock(const char *reason)
{
    struct pawl_check_result *r;
    bool is_held;

    ck_assert_int_eq(pawl_lock_check(p, pawl_text(name), 0, &r), PAWL_OK);
    is_held = r->holder_token != 0;
    if (reason != nullptr) {
        ck_assert_int_eq(
            pawl_lock_break(p, r->holder, r->holder_token, reason, nullptr),
            PAWL_OK);
    }
    pawl_free(r);
    return is_held;
}

/* ---- subcommands with a command ------------------------------------------ */

struct process {
    int fd; /* the listening socket, then the connection */
    pid_t pid;
};

static struct process listen_for(const char *role)
{
    struct sockaddr_un a = address_of(name, role);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

    ck_assert_int_eq(bind(fd, (struct sockaddr *)&a, sizeof(a)), 0);
    ck_assert_int_eq(listen(fd, 1), 0);
    return (struct process){.fd = fd};
}

static void await_start(struct process *x)
{
    struct ucred peer;
    socklen_t size = sizeof(peer);

    await_input(x->fd);
    x->fd = accept(x->fd, nullptr, nullptr);
    ck_assert_int_eq(getsockopt(x->fd, SOL_SOCKET, SO_PEERCRED, &peer, &size),
                     0);
    x->pid = peer.pid;
}

/* 0 stands for the end of the process. */
static void assert_gets(const struct process *x, int expected)
{
    char got = 0;

    if (expected != 0) {
        await_input(x->fd);
    }
    ck_assert_msg(is_readable(x->fd, WAIT_TIMEOUT_MS), "%s: a process goes on",
                  row);
    ck_assert_int_ge(read(x->fd, &got, 1), 0);
    ck_assert_msg(got == expected, "%s: signal %d, not %d", row, got, expected);
}

static void await_reaped(const struct process *x)
{
    wait_until(kill(x->pid, 0) != 0, poll(nullptr, 0, 1));
}

static pid_t parent_of(const struct process *x)
{
    char text[512];
    FILE *f;

    snprintf(text, sizeof(text), "/proc/%d/stat", (int)x->pid);
    f = fopen(text, "r");
    ck_assert_ptr_nonnull(f);
    ck_assert_ptr_nonnull(fgets(text, sizeof(text), f));
    fclose(f);
    return (pid_t)strtol(strrchr(text, ')') + strlen(") S "), nullptr, 10);
}

static const char *const subcommands[] = {"lock", "elect", "watch"};

static const struct incident {
    const char *name;
    enum { SIGNAL, EXIT, KILL_CTL, KILL_SUPERVISOR, BREAK } kind;
    int signal;
} events[] = {
    {"SIGTERM", SIGNAL, SIGTERM},
    {"SIGINT", SIGNAL, SIGINT},
    {"SIGHUP", SIGNAL, SIGHUP},
    {"SIGQUIT", SIGNAL, SIGQUIT},
    {"SIGUSR1", SIGNAL, SIGUSR1},
    {"SIGUSR2", SIGNAL, SIGUSR2},
    {"the command exits", EXIT, 0},
    {"pawlctl is killed", KILL_CTL, 0},
    /* The following cases are only for subcommands with a lock. */
    {"the supervisor is killed", KILL_SUPERVISOR, 0},
    {"the lock is broken", BREAK, 0},
};

#define EVENTS_WITHOUT_LOCK 8
#define SUBCOMMANDS_AND_EVENTS (2 * ARRAY_LENGTH(events) + EVENTS_WITHOUT_LOCK)

static struct process command, worker;

/* Gives the next pawlctl a terminal, and returns the side of the keyboard. */
static int use_terminal(void)
{
    int keyboard;

    ck_assert_int_eq(
        openpty(&keyboard, &ctl_terminal, nullptr, nullptr, nullptr), 0);
    ck_assert_int_eq(fcntl(keyboard, F_SETFD, FD_CLOEXEC), 0);
    return keyboard;
}

static void start_job(const char *subcommand, const char *shape, bool is_init)
{
    char *words = mem_printf(
        "%s %s %s=%lld -- %s %s %s", subcommand, name,
        strcmp(subcommand, "watch") == 0 ? "--rev" : "--quiet --ttl",
        strcmp(subcommand, "watch") == 0 ? (long long)put_key() : 3600, self,
        name, shape);

    command = listen_for("command");
    worker = listen_for("worker");
    start_ctl(words, is_init, -1);
    free(words);
    await_start(&command);
    await_start(&worker);
}

/* The command ends, and the worker goes on. A signal that still reaches the
 * worker shows that pawlctl has seen the end of the command, and waits. */
static void assert_waits_for_worker(bool has_lock, int code)
{
    await_reaped(&command);
    kill(ctl, SIGWINCH);
    assert_gets(&worker, SIGWINCH);
    ck_assert_msg(check_lock(nullptr) == has_lock, "%s: released too early",
                  row);
    close(worker.fd);
    assert_ctl_ends_with(code);
    ck_assert_msg(!check_lock(nullptr), "%s: the lock stays", row);
}

/* The worker is gone before pawlctl ends and releases the lock. */
static void assert_kills_worker(int code)
{
    assert_ctl_ends_with(code);
    ck_assert_msg(kill(worker.pid, 0) != 0, "%s: the worker goes on", row);
    ck_assert_msg(!check_lock(nullptr), "%s: the lock stays", row);
}

static void send_signal(int signal, bool has_lock)
{
    kill(ctl, signal);
    assert_gets(&command, signal);
    if (!is_ending(signal)) { /* the worker must not get it */
        signal = SIGTERM;
        kill(ctl, signal);
        assert_gets(&command, signal);
    }
    assert_gets(&worker, signal);
    assert_waits_for_worker(has_lock, has_lock ? COMMAND_CODE : 128 + signal);
}

TEST(lock_is_held_until_the_whole_process_tree_has_ended,
     .runs = SUBCOMMANDS_AND_EVENTS * ARRAY_LENGTH(shapes) * 2, ONE_CLUSTER)
{
    size_t i = (size_t)_i;
    bool is_init = i % 2 == 1;
    const char *shape = shapes[i / 2 % ARRAY_LENGTH(shapes)];
    size_t pair = i / 2 / ARRAY_LENGTH(shapes);
    const struct incident *e = &events[pair % ARRAY_LENGTH(events)];
    const char *subcommand = subcommands[pair / ARRAY_LENGTH(events)];
    bool has_lock = strcmp(subcommand, "watch") != 0;

    snprintf(row, sizeof(row), "%s%s, %s, %s", subcommand,
             is_init ? " as pid 1" : "", shape, e->name);
    start_job(subcommand, shape, is_init);
    switch (e->kind) {
    case SIGNAL:
        send_signal(e->signal, has_lock);
        break;
    case EXIT:
        close(command.fd);
        if (has_lock) {
            assert_waits_for_worker(true, COMMAND_CODE);
        } else { /* watch does not wait for the worker */
            assert_ctl_ends_with(COMMAND_CODE);
        }
        break;
    case KILL_CTL:
        kill(ctl, SIGKILL);
        assert_gets(&worker, 0);
        assert_ctl_ends_with(128 + SIGKILL);
        ck_assert_msg(check_lock(nullptr) == has_lock, "%s", row);
        break;
    case KILL_SUPERVISOR:
        kill(parent_of(&command), SIGKILL);
        assert_kills_worker(128 + SIGKILL);
        break;
    case BREAK:
        (void)check_lock("a test");
        assert_kills_worker(LOST_CODE);
        break;
    }
}

TEST(signal_at_a_terminal_reaches_the_whole_tree, .runs = ARRAY_LENGTH(shapes),
     ONE_CLUSTER)
{
    (void)use_terminal();
    start_job("lock", shapes[_i], false);
    send_signal(SIGUSR1, true);
}

/* The kernel signals only the session leader, which pawlctl is under ssh -t. */
TEST(closed_terminal_sends_sighup_to_the_whole_tree,
     .runs = ARRAY_LENGTH(shapes), ONE_CLUSTER)
{
    int keyboard = use_terminal();

    start_job("lock", shapes[_i], false);
    close(keyboard);
    assert_gets(&command, SIGHUP);
    assert_gets(&worker, SIGHUP);
}

TEST(standby_survives_sighup_unless_it_has_a_terminal, .runs = 2, ONE_CLUSTER)
{
    bool has_terminal = _i == 1;
    char *words =
        mem_printf("elect %s --ttl 1h -- sh -c 'exit %d'", name, COMMAND_CODE);
    int output[2];

    start_job("elect", "child", false);
    if (has_terminal) {
        (void)use_terminal();
    }
    ck_assert_int_eq(pipe(output), 0);
    start_ctl(words, false, output[1]);
    free(words);
    await_input(output[0]); /* it says that it is waiting */
    kill(ctl, SIGHUP);
    if (!has_terminal) {
        (void)check_lock("a failover");
    }
    assert_ctl_ends_with(has_terminal ? 128 + SIGHUP : COMMAND_CODE);
}

/* pawlctl is stopped at first, or two signals could merge into one. */
TEST(ctrl_c_reaches_each_process_once, .runs = 20 * ARRAY_LENGTH(shapes),
     ONE_CLUSTER)
{
    int keyboard = use_terminal();
    const char *shape = shapes[(size_t)_i % ARRAY_LENGTH(shapes)];
    bool is_in_job = strcmp(shape, "child") == 0;

    start_job("lock", shape, false);
    kill(ctl, SIGSTOP);
    ck_assert_int_eq(waitpid(ctl, nullptr, WUNTRACED), ctl);
    ck_assert_int_eq(write(keyboard, "\x03", 1), 1);
    assert_gets(&command, SIGINT);
    if (is_in_job) {
        assert_gets(&worker, SIGINT);
    }
    kill(ctl, SIGCONT);
    if (!is_in_job) {
        assert_gets(&worker, SIGINT);
    }
    assert_waits_for_worker(true, 128 + SIGINT);
}

/* A calling script and a pager are in the group of pawlctl too. */
TEST(command_shares_the_terminal_with_its_job,
     .runs = ARRAY_LENGTH(subcommands), ONE_CLUSTER)
{
    int keyboard = use_terminal();

    start_job(subcommands[_i], "child", false);
    ck_assert_int_eq(tcgetpgrp(keyboard), ctl);
    ck_assert_int_eq(getpgid(command.pid), ctl);
}

/* These commands print pids. $p is the pid of pawlctl, and $n its lock. */
static const char *const searches[] = {
    "pgrep -g $p",      "pgrep -s $p",   "pgrep pawl",
    "pgrep -f pawlctl", "pgrep -f lock", "pgrep -f $n",
};

static bool finds(const char *search, pid_t pid)
{
    char *line = mem_printf("p=%d n=%s; %s | grep -qx %d", (int)ctl, name,
                            search, (int)pid);
    pid_t shell = fork();
    int status;

    if (shell == 0) {
        execl("/bin/sh", "sh", "-c", line, nullptr);
        _exit(99);
    }
    free(line);
    ck_assert_int_eq(waitpid(shell, &status, 0), shell);
    return status == 0;
}

/* The test kills only the group, since the searches find other tests too. */
TEST(search_for_a_holder_spares_its_supervisor, .runs = 2, ONE_CLUSTER)
{
    if (_i == 1) {
        (void)use_terminal();
    }
    start_job("lock", "daemon", false);
    for (size_t i = 0; i < ARRAY_LENGTH(searches); i++) {
        ck_assert_msg(finds(searches[i], ctl), "%s fails", searches[i]);
        ck_assert_msg(!finds(searches[i], parent_of(&command)),
                      "%s finds the supervisor", searches[i]);
    }
    kill(-ctl, SIGKILL);
    await_reaped(&worker);
    ck_assert(check_lock(nullptr));
}

/* The command succeeds, so watch goes on, and the worker is an orphan. */
TEST(orphans_are_reaped_as_pid_1, ONE_CLUSTER)
{
    char *words =
        mem_printf("watch %s --rev %lld -- sh -c '%s %s daemon; true'", name,
                   (long long)put_key(), self, name);

    snprintf(row, sizeof(row), "watch as pid 1");
    command = listen_for("command");
    worker = listen_for("worker");
    start_ctl(words, true, -1);
    free(words);
    await_start(&command);
    await_start(&worker);
    close(command.fd);
    wait_until(parent_of(&worker) == ctl, poll(nullptr, 0, 1));
    close(worker.fd);
    await_reaped(&worker);
    kill(ctl, SIGTERM);
    assert_ctl_ends_with(128 + SIGTERM);
}

/* ---- subcommands that run forever ---------------------------------------- */

/* In words, $n is a key and a lock, $n-held a lock of the test, and $l a lease.
 */
static const struct {
    const char *words;
    bool exits_with_0;
} endless[] = {
    {"watch $n --rev 1", false},
    {"lease keep-alive $l", false},
    {"top", false},
    {"elect --listen $n", false},
    {"lock $n", true},
    {"elect $n", true},
    {"lock $n-held -- true", false},
};

TEST(endless_subcommand_survives_sigusr1_and_ends_on_sigterm_or_sigint,
     .runs = ARRAY_LENGTH(endless) * 4, ONE_CLUSTER)
{
    bool is_init = _i % 2 == 1;
    int signal = _i / 2 % 2 == 0 ? SIGTERM : SIGINT;
    char text[64];
    struct pawl_lease_result *held;
    int terminal, output;

    snprintf(row, sizeof(row), "%s%s, signal %d", endless[_i / 4].words,
             is_init ? " as pid 1" : "", signal);
    (void)put_key();
    ck_assert_int_eq(pawl_lease_grant(p, 3600, 0, &held), PAWL_OK);
    snprintf(text, sizeof(text), "%s-held/%llx", name,
             (unsigned long long)held->lease);
    ck_assert_int_eq(pawl_put(p, pawl_text(text), pawl_text(""),
                              &(struct pawl_put_options){.lease = held->lease},
                              nullptr),
                     PAWL_OK);
    snprintf(text, sizeof(text), "%llx", (unsigned long long)held->lease);
    pawl_free(held);
    setenv("n", name, 1);
    setenv("l", text, 1);
    ck_assert_int_eq(openpty(&terminal, &output, nullptr, nullptr, nullptr), 0);
    start_ctl(endless[_i / 4].words, is_init, output);
    await_input(terminal);
    kill(ctl, SIGUSR1);
    kill(ctl, signal);
    assert_ctl_ends_with(endless[_i / 4].exits_with_0 ? 0 : 128 + signal);
    ck_assert_msg(!check_lock(nullptr), "%s: the lock stays", row);
}

int main(int argc, char **argv)
{
    if (argc == 3) {
        be_command(argv[1], argv[2]);
    }
    /* SIGQUIT ends watch. */
    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    return program_run(setup, teardown);
}
