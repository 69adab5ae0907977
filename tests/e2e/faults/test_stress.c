/*
 * test_stress.c - a thousand clients of libpawl take turns with a hundred locks
 * of all modes, and others increment a counter, while members are killed,
 * paused and partitioned.
 *
 * The deadline of each call outlasts every fault. So no call may fail, least of
 * all as "maybe applied". Each kind of fault happens once; with TIME=30m in the
 * environment, faults of random kinds and lengths continue for that time. With
 * TOKEN_TTL=3s the clients are users, whose tokens expire after that time.
 */
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

#include "client/ctl/base/request.h"
#include "proto/base/array.h"
#include "proto/base/duration.h"
#include "proto/base/sanitizer.h"
#include "tests/e2e/clients/run.h"
#include "tests/e2e/lib/program.h"

/* With a sanitizer, a thousand threads would leave the members no CPU time. */
#define LOCKERS (HAS_SANITIZER ? 100 : 1000)
#define LOCKS (LOCKERS / 10)
#define COUNTERS 12 /* clients */
#define USERS 10
#define PERMITS 3
#define TTL_S 10
#define HOLD_MS_MAX 2000
#define COUNTER_DELAY_MS_MAX 200
/* Longer than a client waits for a member that does not respond. */
#define FAULT_MS_MAX 9000
#define STACK_BYTES ((size_t)256 << 10)

enum mode { EXCLUSIVE, SHARED, SEMAPHORE, MODES };

/* From the arrival of a grant to the start of its release, if that has found
 * the key: then the client has held the lock all the time. */
struct hold {
    enum mode mode;
    int64_t token;
    uint64_t from_us, to_us;
};

struct lock {
    struct hold *holds;
    size_t n_holds, capacity;
};

struct client_thread {
    pthread_t thread;
    size_t id;
    struct random random;
    struct pawl *pawl;
};

static struct run run;
static struct network *net;
static char endpoints[200];
static const char *token_ttl; /* NULL: authentication is off */
static int stop_fd;           /* readable at the end */
static struct client_thread clients[LOCKERS + COUNTERS];
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* over locks */
static struct lock locks[LOCKS];
static atomic_llong counter_seen, counter_sum; /* of acknowledged increments */
static atomic_uint n_lost; /* grants whose release has not found the key */

/* ---- all clients --------------------------------------------------------- */

/* Sleep for ms, or until the test ends. */
static void pause_ms(uint64_t ms)
{
    (void)poll(&(struct pollfd){stop_fd, POLLIN, 0}, 1, (int)ms);
}

static struct pawl *open_handle(size_t client)
{
    char user[24];

    snprintf(user, sizeof(user), "u%zu", client % USERS);
    return pawl_open(
        &(struct pawl_options){.endpoints = endpoints,
                               .user = token_ttl != nullptr ? user : nullptr,
                               .password =
                                   token_ttl != nullptr ? "secret" : nullptr,
                               .call_timeout_ms = (uint32_t)WAIT_TIMEOUT_MS},
        nullptr);
}

static bool succeeds(const struct client_thread *c, const char *what,
                     enum pawl_status st)
{
    if (st != PAWL_OK) {
        run_finding(&run, "client %zu: %s: %s: %s", c->id, what,
                    pawl_status_text(st), pawl_error(c->pawl));
    }
    return st == PAWL_OK;
}

/* ---- the counter --------------------------------------------------------- */

/* The counter is the version of a key. */
static void increment(struct client_thread *c)
{
    const struct pawl_put_options previous = {.prev_kv = true};
    const struct pawl_get_options monotonic = {.monotonic = true};
    const struct pawl_bytes key = pawl_text("counter");
    int64_t seen = counter_seen, count;
    struct pawl_put_result *put;
    struct pawl_get_result *got;

    if (!succeeds(c, "increment",
                  pawl_put(c->pawl, key, key, &previous, &put))) {
        return;
    }
    count = put->prev_kv != nullptr ? put->prev_kv->version + 1 : 1;
    pawl_free(put);
    raise_to(&counter_seen, count);
    counter_sum += count;
    run.acknowledged++;
    if (count <= seen) {
        run_finding(&run, "the counter went from %" PRId64 " to %" PRId64, seen,
                    count);
    }
    if (succeeds(c, "read", pawl_get(c->pawl, key, &monotonic, &got))) {
        if (got->n_kvs == 0 || got->kvs[0].version < count) {
            run_finding(&run, "a read lacks the client's own increment");
        }
        pawl_free(got);
    }
}

/* Each handle begins at a random member, so all members keep clients. */
static void *run_counter(void *context)
{
    struct client_thread *c = context;

    while (!run.stop) {
        c->pawl = open_handle(c->id);
        for (int i = 0; i < 20 && !run.stop; i++) {
            increment(c);
            pause_ms(random_below(&c->random, COUNTER_DELAY_MS_MAX));
        }
        pawl_close(c->pawl);
    }
    return nullptr;
}

/* The increments have returned 1 to n, each once. */
static void verify_counter(void)
{
    struct pawl *p = open_handle(0);
    int64_t n = (int64_t)run.acknowledged;
    struct pawl_get_result *got;

    ck_assert_int_eq(pawl_get(p, pawl_text("counter"), nullptr, &got), PAWL_OK);
    if (got->kvs[0].version != n || counter_sum != n * (n + 1) / 2) {
        run_finding(&run,
                    "the counter is %" PRId64 " after %" PRId64
                    " increments, or two have returned the same",
                    got->kvs[0].version, n);
    }
    pawl_free(got);
    pawl_close(p);
}

/* ---- locks --------------------------------------------------------------- */

/* A lock is used in one mode, or in all. */
static enum mode draw_mode(struct client_thread *c, size_t lock)
{
    size_t kind = lock % (MODES + 1);

    return (enum mode)(kind < MODES ? kind : random_below(&c->random, MODES));
}

static enum pawl_status write_fenced(struct client_thread *c,
                                     const struct pawl_lock_result *l)
{
    const struct pawl_fence fence = {l->key, l->token};

    return pawl_put(c->pawl, pawl_text("fenced"), l->key,
                    &(struct pawl_put_options){.fence = &fence}, nullptr);
}

/* True if the key was still there. */
static bool release(struct client_thread *c, const struct pawl_lock_result *l)
{
    struct pawl_release_result *r;
    bool released = false;

    if (succeeds(c, "release",
                 pawl_lock_release(c->pawl, l->key, l->token, &r))) {
        released = r->released;
        pawl_free(r);
    }
    return released;
}

static void hold(struct client_thread *c, struct lock *lock, enum mode mode,
                 const struct pawl_lock_result *l)
{
    struct hold h = {mode, l->token, .from_us = clock_us()};
    enum pawl_status written = mode != SHARED ? write_fenced(c, l) : PAWL_OK;
    bool released;

    if (written != PAWL_FENCED) {
        (void)succeeds(c, "fenced write", written);
    }
    pause_ms(random_below(&c->random, HOLD_MS_MAX));
    h.to_us = clock_us();
    released = release(c, l);
    n_lost += !released;
    if (released && written == PAWL_FENCED) {
        run_finding(&run, "the token %" PRId64 " of a holder was rejected",
                    l->token);
    }
    if (random_below(&c->random, 8) == 0 && write_fenced(c, l) != PAWL_FENCED) {
        run_finding(&run, "the old token %" PRId64 " was not rejected: %s",
                    l->token, pawl_error(c->pawl));
    }
    if (released) {
        pthread_mutex_lock(&mutex);
        ARRAY_PUSH(lock->holds, lock->n_holds, lock->capacity, h);
        pthread_mutex_unlock(&mutex);
    }
}

/* The leases of half of the clients never expire, so a key that a late request
 * has left in the queue would stop the lock forever. */
static void lock_once(struct client_thread *c)
{
    size_t lock = c->id % LOCKS;
    enum mode mode = draw_mode(c, lock);
    const struct pawl_lock_options o = {
        .ttl_s = c->id / LOCKS % 2 == 0 ? 1000000 : TTL_S,
        .wait_ms = -1,
        .shared = mode == SHARED,
        .permits = mode == SEMAPHORE ? PERMITS : 0,
    };
    struct pawl_hold *h = nullptr;
    enum pawl_status st;
    char name[24];

    snprintf(name, sizeof(name), "lock-%zu", lock);
    st = pawl_lock_hold(c->pawl, pawl_text(name), &o, &h);
    if (succeeds(c, "acquire", st)) {
        hold(c, &locks[lock], mode, h->lock);
        (void)pawl_hold_release(c->pawl, h); /* its key is gone already */
    }
}

static void *run_locker(void *context)
{
    struct client_thread *c = context;

    pause_ms(random_below(&c->random, HOLD_MS_MAX));
    c->pawl = open_handle(c->id);
    do {
        lock_once(c);
        /* Without this, shared locks would keep the CPUs busy. */
        pause_ms(random_below(&c->random, 10 * HOLD_MS_MAX));
    } while (!run.stop && run.findings == 0);
    pawl_close(c->pawl);
    return nullptr;
}

static int compare_holds(const void *a, const void *b)
{
    const struct hold *x = a, *y = b;

    return (x->from_us > y->from_us) - (x->from_us < y->from_us);
}

/* Holds that overlap have the same mode, and are as many as that allows. Others
 * are in the order of their tokens, unless they could have overlapped. */
static void verify_lock(size_t number, struct lock *lock)
{
    static const size_t allowed[MODES] = {1, SIZE_MAX, PERMITS};
    struct hold open[LOCKERS / LOCKS]; /* a client has one at a time */
    int64_t highest[MODES] = {};
    size_t n_open = 0;

    qsort(lock->holds, lock->n_holds, sizeof(struct hold), compare_holds);
    for (size_t i = 0; i < lock->n_holds; i++) {
        const struct hold *h = &lock->holds[i];
        bool is_wrong = false;

        for (size_t k = n_open; k-- > 0;) {
            if (open[k].to_us <= h->from_us) {
                open[k] = open[--n_open];
            } else {
                is_wrong |= open[k].mode != h->mode;
            }
        }
        open[n_open++] = *h;
        for (enum mode m = 0; m < MODES; m++) {
            is_wrong |=
                (m != h->mode || m == EXCLUSIVE) && highest[m] >= h->token;
        }
        if (is_wrong || n_open > allowed[h->mode]) {
            run_finding(&run,
                        "lock-%zu: token %" PRId64 " in mode %d is one of %zu "
                        "holders, or out of order",
                        number, h->token, (int)h->mode, n_open);
        }
        if (h->token > highest[h->mode]) {
            highest[h->mode] = h->token;
        }
    }
}

/* ---- users --------------------------------------------------------------- */

static void call(struct pawl *p, const char *method, const void *request)
{
    ck_assert_msg(ctl_call(p, method, request, nullptr) == PAWL_OK, "%s: %s",
                  method, pawl_error(p));
}

static void call_with(struct pawl *p, const char *method, char *a, char *b)
{
    ProtobufCMessage *request =
        ctl_request_new(method, (char *[]){a, b, nullptr});

    call(p, method, request);
    free(request);
}

/* The users may read and write all keys. */
static void enable_users(void)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest grant =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission all = AUTHPB__PERMISSION__INIT;
    struct pawl *p = open_handle(0);
    char name[24] = "root", password[] = "secret", role[] = "stress";

    call_with(p, "Auth/UserAdd", name, password);
    call_with(p, "Auth/UserGrantRole", name, name);
    call_with(p, "Auth/RoleAdd", role, nullptr);
    all.permtype = AUTHPB__PERMISSION__TYPE__READWRITE;
    all.key = all.range_end = (ProtobufCBinaryData){1, (uint8_t[]){'\0'}};
    grant.name = role;
    grant.perm = &all;
    call(p, "Auth/RoleGrantPermission", &grant);
    for (size_t i = 0; i < USERS; i++) {
        snprintf(name, sizeof(name), "u%zu", i);
        call_with(p, "Auth/UserAdd", name, password);
        call_with(p, "Auth/UserGrantRole", name, role);
    }
    call(p, "Auth/AuthEnable", nullptr);
    pawl_close(p);
}

/* The value of --auth-token. A JWT expires even while it is in use. */
static char *token_flag(const char *key_file)
{
    FILE *f = fopen(key_file, "w");

    ck_assert_ptr_nonnull(f);
    fputs("the key that signs the tokens of this test", f);
    ck_assert_int_eq(fclose(f), 0);
    return mem_printf("jwt,sign-method=HS256,priv-key=%s,ttl=%s", key_file,
                      token_ttl != nullptr ? token_ttl : "5m");
}

/* ---- faults -------------------------------------------------------------- */

enum fault { KILL, PAUSE, PARTITION, DROP_INBOUND_THEN_KILL, FAULTS };

static bool leads(struct pawl *p, size_t member)
{
    Etcdserverpb__StatusResponse *r;
    bool is_leader = ctl_call_endpoint(p, member, "Maintenance/Status", nullptr,
                                       &r) == PAWL_OK &&
                     r->leader == r->header->member_id;

    pawl_free(r);
    return is_leader;
}

/* cluster_leader() cannot log in. */
static size_t find_leader(void)
{
    struct pawl *p = open_handle(0);
    size_t i = 0;

    wait_until(leads(p, ++i % 3), short_sleep());
    pawl_close(p);
    return i % 3;
}

static void wait_for_progress(void)
{
    uint64_t start = run.acknowledged;

    wait_until(run.acknowledged > start + 2 * COUNTERS || run.findings > 0,
               pause_ms(20));
}

/* The deaf follower forwards writes, and does not learn that they are applied.
 */
static void inject_fault(enum fault fault, size_t victim, size_t leader,
                         uint64_t ms)
{
    struct cluster *c = run.cluster;

    switch (fault) {
    case KILL:
        cluster_kill(c, victim);
        pause_ms(ms);
        cluster_start(c, victim);
        break;
    case PAUSE:
        cluster_pause(c, victim);
        pause_ms(ms);
        cluster_resume(c, victim);
        break;
    case PARTITION:
        network_cut_from_all(net, victim, true);
        pause_ms(ms);
        network_heal(net);
        break;
    default:
        victim = (leader + 1) % cluster_size(c);
        network_cut(net, leader, victim, true);
        pause_ms(ms);
        cluster_kill(c, victim);
        network_heal(net);
        cluster_start(c, victim);
    }
    wait_for_progress();
}

static void inject_faults_for(uint64_t duration_ms)
{
    struct random random = random_stream(1);
    uint64_t start_ms = clock_ms();
    unsigned n = 0;

    for (enum fault f = FAULTS; f-- > 0; n++) {
        size_t leader = find_leader();

        inject_fault(f, leader, leader, 1000);
    }
    while (clock_ms() < start_ms + duration_ms && run.findings == 0) {
        size_t leader = find_leader();

        inject_fault((enum fault)random_below(&random, FAULTS),
                     random_below(&random, 2) ? leader
                                              : random_below(&random, 3),
                     leader, random_below(&random, FAULT_MS_MAX));
        pause_ms(random_below(&random, FAULT_MS_MAX / 2));
        if (++n % 10 == 0) {
            printf("%" PRIu64 " s: %u faults, %llu increments\n",
                   (clock_ms() - start_ms) / 1000, n, run.acknowledged);
        }
    }
}

/* ---- the test ------------------------------------------------------------ */

static void start_cluster(void)
{
    static const char *flags[] = {"--bcrypt-cost", "4", "--auth-token", nullptr,
                                  nullptr};
    char *key_file;

    net = network_new(3);
    run.cluster = cluster_new(&(struct cluster_config){.n = 3,
                                                       .heartbeat_ms = "50",
                                                       .election_ms = "500",
                                                       .flags = flags,
                                                       .network = net});
    key_file = mem_printf("%s/token.key", cluster_dir(run.cluster));
    flags[3] = token_flag(key_file);
    free(key_file);
    for (size_t i = 0; i < 3; i++) {
        cluster_start(run.cluster, i);
    }
    cluster_settle(run.cluster);
    snprintf(endpoints, sizeof(endpoints), "%s,%s,%s",
             cluster_address(run.cluster, 0), cluster_address(run.cluster, 1),
             cluster_address(run.cluster, 2));
    if (token_ttl != nullptr) {
        enable_users();
    }
}

static void start_clients(void)
{
    pthread_attr_t small;
    struct rlimit files;

    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    stop_fd = eventfd(0, EFD_CLOEXEC);
    pthread_attr_init(&small);
    pthread_attr_setstacksize(&small, STACK_BYTES);
    for (size_t i = 0; i < ARRAY_LENGTH(clients); i++) {
        struct client_thread *c = &clients[i];

        c->id = i;
        c->random = random_stream(2 + i);
        ck_assert_int_eq(pthread_create(&c->thread, &small,
                                        i < LOCKERS ? run_locker : run_counter,
                                        c),
                         0);
    }
    pthread_attr_destroy(&small);
}

/* No wait is canceled: each client that is in a queue must get its turn. */
static void stop_clients(void)
{
    run.stop = true;
    ck_assert_int_eq(eventfd_write(stop_fd, 1), 0);
    for (size_t i = 0; i < ARRAY_LENGTH(clients); i++) {
        wait_until(pthread_tryjoin_np(clients[i].thread, nullptr) == 0,
                   short_sleep());
    }
}

static uint64_t duration_ms(void)
{
    const char *given = getenv("TIME");
    double ms = 0;

    if (given != nullptr && given[0] != '\0' &&
        !duration_parse(given, SECOND_MS, &ms)) {
        fprintf(stderr, "TIME must be a duration, such as 30m\n");
        exit(2);
    }
    return (uint64_t)ms;
}

TEST(J1_locks_and_counters_stay_exact_under_faults,
     .timeout_s = (double)(duration_ms() + 10 * WAIT_TIMEOUT_MS) / 1000)
{
    size_t n_holds = 0;

    test_clock_use_real();
    token_ttl = getenv("TOKEN_TTL");
    if (token_ttl != nullptr && token_ttl[0] == '\0') {
        token_ttl = nullptr;
    }
    start_cluster();
    start_clients();
    wait_for_progress();
    inject_faults_for(duration_ms());
    stop_clients();
    verify_counter();
    for (size_t i = 0; i < LOCKS; i++) {
        ck_assert_ptr_nonnull(locks[i].holds);
        verify_lock(i, &locks[i]);
        n_holds += locks[i].n_holds;
        free(locks[i].holds);
    }
    printf("%llu increments; %zu grants checked, %u others ended with their "
           "lease or an earlier attempt\n",
           run.acknowledged, n_holds, n_lost);
    run_assert_clean(&run);
    cluster_free(run.cluster);
    network_free(net);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
