/* cluster.c - starts, kills, pauses and queries pawld processes. */
#include "tests/e2e/lib/cluster.h"

#include <arpa/inet.h>
#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tests/e2e/lib/program.h"

#define OVERLOAD_MS 100 /* a third of the shortest election timeout */

struct member {
    char *name, *data_dir, *member_dir, *log;
    char *address, *peer_address;
    pid_t pid; /* 0: not running */
    bool paused;
    atomic_uint starts;
    char *disk_path; /* NULL: the real disk */
    struct wallclock *clock;
    char *clock_path; /* NULL: the real clock */
    struct slowdisk *disk;
    int64_t waited_ns; /* how long it has waited for a CPU */
};

struct cluster {
    struct cluster_config config;
    char *dir;
    char *initial; /* --initial-cluster */
    struct member members[CLUSTER_MAX];
    int64_t waited_ns; /* total CPU wait of all processes */
};

/* ---- helpers ------------------------------------------------------------- */

void short_sleep(void)
{
    struct timespec ts = {.tv_nsec = 2 * 1000 * 1000};

    nanosleep(&ts, nullptr);
}

void built_path(char *path, size_t size, const char *name)
{
    ssize_t n = readlink("/proc/self/exe", path, size - 1);
    char *slash;

    ck_assert_int_gt(n, 0);
    path[n] = '\0';
    while ((slash = strrchr(path, '/')) != nullptr) {
        snprintf(slash, size - (size_t)(slash - path), "/%s", name);
        if (access(path, F_OK) == 0) {
            return;
        }
        *slash = '\0';
    }
    ck_abort_msg("%s is not built", name);
}

const char *pawld_path(void)
{
    static char path[4096];

    built_path(path, sizeof(path), "pawld");
    return path;
}

static bool port_is_free(const char *host, int port)
{
    struct sockaddr_in a = {.sin_family = AF_INET,
                            .sin_port = htons((uint16_t)port)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool ok;

    inet_pton(AF_INET, host, &a.sin_addr);
    ok = bind(fd, (struct sockaddr *)&a, sizeof(a)) == 0;
    close(fd);
    return ok;
}

/*
 * Choose a port below the range of outgoing ports, on a host of 127/8 that
 * hardly any other program uses. Such a port stays free while a killed server
 * is down. The shell tests use ports from 20000 on, some of them on all hosts.
 */
static char *address_on(const char *host)
{
    int port;

    do {
        port = 10000 + (int)(random_u64() % 10000);
    } while (!port_is_free(host, port));
    return mem_printf("%s:%d", host, port);
}

static char *random_host(void)
{
    uint64_t r = random_u64();

    return mem_printf("127.%u.%u.%u", 1 + (unsigned)(r % 254),
                      (unsigned)(r >> 8) % 256, 1 + (unsigned)(r >> 16) % 254);
}

char *free_address(void)
{
    char *host = random_host();
    char *address = address_on(host);

    free(host);
    return address;
}

/* ---- creating and freeing ------------------------------------------------ */

static char *make_dir(void)
{
    const char *tmp = getenv("TMPDIR");
    char *dir = mem_printf("%s/pawl-e2e-XXXXXX", tmp != nullptr ? tmp : "/tmp");

    ck_assert_msg(mkdtemp(dir) != nullptr, "mkdtemp %s: %s", dir,
                  strerror(errno));
    return dir;
}

/* Map a file with this name as memory that is shared with a member. */
static void *share(const char *path, size_t size)
{
    int fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    void *shared;

    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(ftruncate(fd, (off_t)size), 0);
    shared = mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    ck_assert_ptr_ne(shared, MAP_FAILED);
    close(fd);
    return shared;
}

static bool is_given(const struct cluster *c, const char *address)
{
    for (size_t i = 0; i < c->config.n; i++) {
        const struct member *m = &c->members[i];

        if ((m->address != nullptr && strcmp(m->address, address) == 0) ||
            (m->peer_address != nullptr &&
             strcmp(m->peer_address, address) == 0)) {
            return true;
        }
    }
    return false;
}

/*
 * A client or peer address of member i, on the host that all members share. In
 * a member's own namespace, every port is free.
 */
static char *address_of(const struct cluster *c, size_t i, const char *shared,
                        int port)
{
    char *address;

    if (c->config.network != nullptr) {
        return mem_printf("%s:%d", network_host(c->config.network, i), port);
    }
    address = address_on(shared);
    while (is_given(c, address)) {
        free(address);
        address = address_on(shared);
    }
    return address;
}

struct cluster *cluster_new(const struct cluster_config *config)
{
    struct cluster *c = mem_alloc(1, sizeof(*c));
    char *host = random_host();

    ck_assert_uint_le(config->n, CLUSTER_MAX);
    c->config = *config;
    c->dir = make_dir();
    c->initial = mem_strdup("");
    for (size_t i = 0; i < config->n; i++) {
        struct member *m = &c->members[i];
        char *longer;

        m->name = mem_printf("m%zu", i + 1);
        m->data_dir = mem_printf(
            "%s/%s",
            config->data_parent != nullptr ? config->data_parent : c->dir,
            m->name);
        m->member_dir = mem_printf("%s/member", m->data_dir);
        m->log = mem_printf("%s/%s.log", c->dir, m->name);
        m->address = address_of(c, i, host, 2379);
        m->peer_address = address_of(c, i, host, 2380);
        longer = mem_printf("%s%s%s=http://%s", c->initial, i > 0 ? "," : "",
                            m->name, m->peer_address);
        free(c->initial);
        c->initial = longer;
        if (config->slow_disks) {
            m->disk_path = mem_printf("%s/%s.disk", c->dir, m->name);
            m->disk = share(m->disk_path, sizeof(*m->disk));
        }
        if (config->wall_clocks) {
            m->clock_path = mem_printf("%s/%s.clock", c->dir, m->name);
            m->clock = share(m->clock_path, sizeof(*m->clock));
        }
    }
    free(host);
    program_watch(c->dir);
    return c;
}

struct cluster *cluster_up(const struct cluster_config *config)
{
    struct cluster *c = cluster_new(config);

    for (size_t i = 0; i < config->n; i++) {
        cluster_start(c, i);
    }
    /*
     * A leader is not enough: an initial member that has not created its data
     * yet needs all others, so none may be stopped until then.
     */
    cluster_settle(c);
    return c;
}

static void remove_tree(const char *dir)
{
    const char *argv[] = {"/bin/rm", "-rf", "--", dir, nullptr};

    (void)run_program(argv, WAIT_TIMEOUT_MS, nullptr,
                      0); /* errors are ignored */
}

void cluster_free(struct cluster *c)
{
    for (size_t i = 0; i < c->config.n; i++) {
        if (c->members[i].pid != 0) {
            cluster_kill(c, i);
        }
    }
    program_unwatch(c->dir);
    remove_tree(c->dir);
    for (size_t i = 0; i < c->config.n; i++) {
        struct member *m = &c->members[i];

        if (m->disk != nullptr) {
            munmap(m->disk, sizeof(*m->disk));
        }
        if (m->clock != nullptr) {
            munmap(m->clock, sizeof(*m->clock));
        }
        free(m->disk_path);
        free(m->clock_path);
        free(m->name);
        free(m->data_dir);
        free(m->member_dir);
        free(m->log);
        free(m->address);
        free(m->peer_address);
    }
    free(c->dir);
    free(c->initial);
    free(c);
}

/* ---- accessors ----------------------------------------------------------- */

size_t cluster_size(const struct cluster *c)
{
    return c->config.n;
}

const char *cluster_dir(const struct cluster *c)
{
    return c->dir;
}

const char *cluster_address(const struct cluster *c, size_t i)
{
    return c->members[i].address;
}

const char *cluster_peer_address(const struct cluster *c, size_t i)
{
    return c->members[i].peer_address;
}

const char *cluster_data_dir(const struct cluster *c, size_t i)
{
    return c->members[i].data_dir;
}

const char *cluster_member_dir(const struct cluster *c, size_t i)
{
    return c->members[i].member_dir;
}

const char *cluster_log(const struct cluster *c, size_t i)
{
    return c->members[i].log;
}

unsigned cluster_starts(const struct cluster *c, size_t i)
{
    return atomic_load(&c->members[i].starts);
}

struct slowdisk *cluster_disk(struct cluster *c, size_t i)
{
    ck_assert_ptr_nonnull(c->members[i].disk);
    return c->members[i].disk;
}

struct wallclock *cluster_wall_clock(struct cluster *c, size_t i)
{
    ck_assert_ptr_nonnull(c->members[i].clock);
    return c->members[i].clock;
}

pid_t cluster_pid(const struct cluster *c, size_t i)
{
    return c->members[i].pid;
}

bool cluster_is_paused(const struct cluster *c, size_t i)
{
    return c->members[i].paused;
}

uint64_t cluster_waited_ms(struct cluster *c)
{
    for (size_t i = 0; i < c->config.n; i++) {
        struct member *m = &c->members[i];
        int64_t ns = m->pid != 0 ? process_waited_ns(m->pid) : 0;

        c->waited_ns += ns > m->waited_ns ? ns - m->waited_ns : 0;
        m->waited_ns = ns;
    }
    return (uint64_t)c->waited_ns / 1000000;
}

void cluster_assert_within(struct cluster *c, uint64_t ms, uint64_t bound_ms,
                           uint64_t waited_before_ms)
{
    ck_assert_uint_le(ms, bound_ms + cluster_waited_ms(c) - waited_before_ms);
}

void cluster_skip_if_overloaded(struct cluster *c, uint64_t waited_before_ms)
{
    uint64_t ms = cluster_waited_ms(c) - waited_before_ms;

    if (ms >= OVERLOAD_MS) {
        printf("skipped: %s: there was an election, but members waited for a "
               "CPU for %" PRIu64 " ms\n",
               tcase_name(), ms); /* for scripts/count-tests */
        cluster_free(c);
        exit(EXIT_SUCCESS);
    }
}

uint64_t cluster_term(struct cluster *c)
{
    struct member_status s;

    do {
        cluster_settle(c);
    } while (!cluster_status(c, cluster_leader(c), &s));
    return s.term;
}

void cluster_assert_same_term(struct cluster *c, uint64_t term,
                              uint64_t waited_before_ms)
{
    uint64_t now = cluster_term(c);

    if (now != term) {
        cluster_skip_if_overloaded(c, waited_before_ms);
    }
    ck_assert_uint_eq(now, term);
}

/*
 * Wait until the member's logger thread is idle. Until then, lines may be
 * missing that were logged before a response that the test has received.
 */
static void wait_for_logger(pid_t pid)
{
    char pattern[40], text[200];
    glob_t tasks;

    snprintf(pattern, sizeof(pattern), "/proc/%d/task/*/stat", (int)pid);
    if (pid == 0 || glob(pattern, 0, nullptr, &tasks) != 0) {
        return;
    }
    for (size_t i = 0; i < tasks.gl_pathc; i++) {
        bool writes = true;

        while (writes) {
            FILE *f = fopen(tasks.gl_pathv[i], "r");

            writes = f != nullptr && fgets(text, sizeof(text), f) != nullptr &&
                     (strstr(text, "(logger) R") != nullptr ||
                      strstr(text, "(logger) D") != nullptr);
            if (f != nullptr) {
                fclose(f);
            }
            if (writes) {
                short_sleep();
            }
        }
    }
    globfree(&tasks);
}

bool cluster_log_has(const struct cluster *c, size_t i, const char *text)
{
    char line[4096];
    bool found = false;
    FILE *f;

    wait_for_logger(c->members[i].pid);
    f = fopen(c->members[i].log, "r");
    while (f != nullptr && !found && fgets(line, sizeof(line), f) != nullptr) {
        found = strstr(line, text) != nullptr;
    }
    if (f != nullptr) {
        fclose(f);
    }
    return found;
}

void cluster_await_log(const struct cluster *c, const char *text)
{
    uint64_t end_ms = clock_ms() + WAIT_TIMEOUT_MS;

    for (size_t i = 0; !cluster_log_has(c, i % cluster_size(c), text); i++) {
        ck_assert_msg(clock_ms() < end_ms, "no member has logged: %s", text);
        short_sleep();
    }
}

/* ---- processes ----------------------------------------------------------- */

/*
 * Execute argv in a child. It dies with its parent, writes all output to fd,
 * and has no other file open.
 */
static void exec_child(const char *const *argv, int fd, pid_t parent)
{
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) {
        _exit(126);
    }
    dup2(fd, STDOUT_FILENO);
    dup2(fd, STDERR_FILENO);
    close_range(3, ~0u, 0);
    execv(argv[0], (char *const *)(uintptr_t)argv);
    _exit(127);
}

static pid_t spawn(const char *const *argv, int fd)
{
    pid_t parent = getpid(), pid = fork();

    ck_assert_int_ge(pid, 0);
    if (pid == 0) {
        exec_child(argv, fd, parent);
    }
    return pid;
}

/* Start argv with the network, disk and clock of member i. */
static pid_t spawn_member(struct cluster *c, size_t i, const char *const *argv,
                          int fd)
{
    const struct member *m = &c->members[i];
    pid_t parent = getpid(), pid;
    char path[4096];

    built_path(path, sizeof(path),
               m->clock != nullptr  ? "tests/e2e/preload/wallclock.so"
               : m->disk != nullptr ? "tests/e2e/preload/slowdisk.so"
                                    : "tests/e2e/preload/quota.so");
    pid = fork();
    ck_assert_int_ge(pid, 0);
    if (pid == 0) {
        if (c->config.network != nullptr) {
            network_enter(c->config.network, i);
        }
        if (m->disk != nullptr || m->clock != nullptr || c->config.quotas) {
            setenv("LD_PRELOAD", path, 1);
        }
        if (m->disk != nullptr) {
            setenv(SLOWDISK_ENV, m->disk_path, 1);
        }
        if (m->clock != nullptr) {
            setenv(WALLCLOCK_ENV, m->clock_path, 1);
        }
        exec_child(argv, fd, parent);
    }
    return pid;
}

static char *url_of(const char *address)
{
    return mem_printf("http://%s", address);
}

void cluster_start(struct cluster *c, size_t i)
{
    static const char *const none[] = {nullptr};

    cluster_start_with(c, i,
                       c->config.flags != nullptr ? c->config.flags : none);
}

void cluster_start_with(struct cluster *c, size_t i, const char *const *flags)
{
    struct member *m = &c->members[i];
    char *client = url_of(m->address), *peer = url_of(m->peer_address);
    int fd = open(m->log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    const char *argv[40] = {
        pawld_path(),
        "--name",
        m->name,
        "--data-dir",
        m->data_dir,
        "--listen-client-urls",
        client,
        "--advertise-client-urls",
        client,
        "--listen-peer-urls",
        peer,
        "--initial-advertise-peer-urls",
        peer,
        "--initial-cluster",
        c->initial,
        "--initial-cluster-token",
        strrchr(c->dir, '/') + 1,
    };
    size_t n = 17;

    if (c->config.heartbeat_ms != nullptr) {
        argv[n++] = "--heartbeat-interval";
        argv[n++] = c->config.heartbeat_ms;
        argv[n++] = "--election-timeout";
        argv[n++] = c->config.election_ms;
    }
    for (; *flags != nullptr; flags++) {
        ck_assert_uint_lt(n + 1, ARRAY_LENGTH(argv));
        argv[n++] = *flags;
    }
    ck_assert_int_eq(m->pid, 0);
    ck_assert_int_ge(fd, 0);
    atomic_fetch_add(&m->starts, 1);
    m->pid = spawn_member(c, i, argv, fd);
    close(fd);
    free(client);
    free(peer);
}

static int status_of(int status)
{
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

/* Returns -1 if the process still runs after timeout_ms. */
static int wait_exit(pid_t pid, uint64_t timeout_ms)
{
    uint64_t deadline_ms = clock_ms() + timeout_ms;
    int status;

    while (waitpid(pid, &status, WNOHANG) == 0) {
        if (clock_ms() > deadline_ms) {
            return -1;
        }
        short_sleep();
    }
    return status_of(status);
}

void cluster_kill(struct cluster *c, size_t i)
{
    struct member *m = &c->members[i];
    int status;

    ck_assert_int_ne(m->pid, 0);
    kill(m->pid, SIGKILL);
    ck_assert_int_eq(waitpid(m->pid, &status, 0), m->pid);
    m->pid = 0;
    m->paused = false;
    ck_assert_msg(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL,
                  "%s had ended by itself before it was killed: status %d",
                  m->name, status_of(status));
}

void cluster_pause(struct cluster *c, size_t i)
{
    int status;

    kill(c->members[i].pid, SIGSTOP);
    ck_assert_int_eq(waitpid(c->members[i].pid, &status, WUNTRACED),
                     c->members[i].pid);
    ck_assert(WIFSTOPPED(status));
    c->members[i].paused = true;
}

void cluster_resume(struct cluster *c, size_t i)
{
    kill(c->members[i].pid, SIGCONT);
    c->members[i].paused = false;
}

int cluster_wait_exit(struct cluster *c, size_t i)
{
    struct member *m = &c->members[i];
    int status = wait_exit(m->pid, WAIT_TIMEOUT_MS);

    ck_assert_msg(status != -1, "%s does not end: it runs after %" PRIu64 " s",
                  m->name, WAIT_TIMEOUT_MS / 1000);
    m->pid = 0;
    return status;
}

void cluster_stop(struct cluster *c, size_t i)
{
    int status;

    ck_assert_int_ne(c->members[i].pid, 0);
    kill(c->members[i].pid, SIGTERM);
    status = cluster_wait_exit(c, i);
    ck_assert_msg(status == 0, "%s ended after SIGTERM with %s %d",
                  c->members[i].name, status > 128 ? "signal" : "status",
                  status > 128 ? status - 128 : status);
}

static void read_all(int fd, char *output, size_t size)
{
    ssize_t n = pread(fd, output, size - 1, 0);

    output[n > 0 ? n : 0] = '\0';
}

int run_program(const char *const *argv, uint64_t timeout_ms, char *output,
                size_t output_size)
{
    char path[] = "/tmp/pawl-e2e-out-XXXXXX";
    int fd = mkostemp(path, O_CLOEXEC), status;
    pid_t pid;

    ck_assert_int_ge(fd, 0);
    unlink(path);
    pid = spawn(argv, fd);
    status = wait_exit(pid, timeout_ms);
    if (status == -1) {
        kill(pid, SIGKILL);
        waitpid(pid, nullptr, 0);
    }
    if (output != nullptr) {
        read_all(fd, output, output_size);
    }
    close(fd);
    return status;
}

/* ---- queries ------------------------------------------------------------- */

bool cluster_status(struct cluster *c, size_t i, struct member_status *out)
{
    struct client *client;
    struct answer a;

    if (c->members[i].pid == 0 || c->members[i].paused) {
        return false;
    }
    client = client_new(c->members[i].address);
    client_set_timeout(client, 1000);
    a = client_status(client);
    *out = (struct member_status){};
    if (a.code == GRPC_OK) {
        *out = (struct member_status){
            .member = a.status->header->member_id,
            .cluster = a.status->header->cluster_id,
            .leader = a.status->leader,
            .term = a.status->raftterm,
            .commit = a.status->raftindex,
            .applied = a.status->raftappliedindex,
            .revision = a.status->header->revision,
        };
    }
    answer_release(&a);
    client_free(client);
    return out->member != 0;
}

/*
 * The member that leads in the newest term and that a majority follows, or n if
 * there is no such member.
 */
static size_t find_leader(struct cluster *c)
{
    struct member_status s[CLUSTER_MAX];
    bool ok[CLUSTER_MAX];
    uint64_t term = 0, leader = 0;
    size_t followers = 0, slot = c->config.n;

    for (size_t i = 0; i < c->config.n; i++) {
        ok[i] = cluster_status(c, i, &s[i]);
        if (ok[i] && s[i].leader != 0 && s[i].term >= term) {
            term = s[i].term;
            leader = s[i].leader;
        }
    }
    for (size_t i = 0; i < c->config.n && leader != 0; i++) {
        if (ok[i] && s[i].term == term && s[i].leader == leader) {
            followers++;
            slot = s[i].member == leader ? i : slot;
        }
    }
    return followers > c->config.n / 2 ? slot : c->config.n;
}

/*
 * Fail immediately if a server has exited unexpectedly, instead of waiting for
 * it.
 */
static void check_alive(struct cluster *c)
{
    for (size_t i = 0; i < c->config.n; i++) {
        struct member *m = &c->members[i];
        int status;

        if (m->pid != 0 && waitpid(m->pid, &status, WNOHANG) == m->pid) {
            m->pid = 0;
            ck_abort_msg("%s ended by itself: status %d", m->name,
                         status_of(status));
        }
    }
}

size_t cluster_leader(struct cluster *c)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    size_t leader;

    while ((leader = find_leader(c)) == c->config.n) {
        check_alive(c);
        ck_assert_msg(clock_ms() < deadline_ms, "no leader");
        short_sleep();
    }
    return leader;
}

static bool is_settled(struct cluster *c)
{
    struct member_status s[CLUSTER_MAX];
    uint64_t commit = 0;

    for (size_t i = 0; i < c->config.n; i++) {
        if (!cluster_status(c, i, &s[i])) {
            return false;
        }
        commit = s[i].commit > commit ? s[i].commit : commit;
    }
    for (size_t i = 0; i < c->config.n; i++) {
        if (s[i].leader == 0 || s[i].leader != s[0].leader ||
            s[i].term != s[0].term || s[i].applied < commit) {
            return false;
        }
    }
    return true;
}

/* A read succeeds once the leader knows what was committed before its term. */
static bool reads(struct cluster *c, size_t i)
{
    struct client *client = client_new(c->members[i].address);
    struct answer a = client_get(client, "settled?", 0, false);
    bool ok = a.code == GRPC_OK;

    answer_release(&a);
    client_free(client);
    return ok;
}

void cluster_settle(struct cluster *c)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;

    while (!reads(c, 0) || !is_settled(c)) {
        check_alive(c);
        ck_assert_msg(clock_ms() < deadline_ms, "members do not catch up");
        short_sleep();
    }
}
