/*
 * test_leases.c - very many leases, and keepalives under load (I13). Prints
 * what they cost; make check-large has more of them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define AT_A_TIME 500
#define REST_MS 5000

static struct cluster *cluster;

/* ---- what a member uses -------------------------------------------------- */

static unsigned long resident_kb(size_t i)
{
    char path[64], line[128];
    unsigned long kb = 0;
    FILE *f;

    snprintf(path, sizeof(path), "/proc/%d/status",
             (int)cluster_pid(cluster, i));
    f = fopen(path, "r");
    ck_assert_ptr_nonnull(f);
    while (fgets(line, sizeof(line), f) != nullptr) {
        (void)sscanf(line, "VmRSS: %lu", &kb);
    }
    fclose(f);
    return kb;
}

static unsigned long cpu_ms(size_t i)
{
    char path[64], line[1024];
    unsigned long user = 0, system = 0;
    FILE *f;

    snprintf(path, sizeof(path), "/proc/%d/stat", (int)cluster_pid(cluster, i));
    f = fopen(path, "r");
    ck_assert_ptr_nonnull(f);
    ck_assert_ptr_nonnull(fgets(line, sizeof(line), f));
    ck_assert_int_eq(sscanf(strrchr(line, ')'),
                            ") %*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u "
                            "%lu %lu",
                            &user, &system),
                     2);
    fclose(f);
    return (user + system) * 10;
}

/* The CPU time that an idle member uses. */
static unsigned long rest_ms(size_t i)
{
    uint64_t start_ms = clock_boot_ms();
    unsigned long cpu = cpu_ms(i);

    while (clock_boot_ms() < start_ms + REST_MS) {
        short_sleep();
    }
    return cpu_ms(i) - cpu;
}

/* ---- many leases --------------------------------------------------------- */

/* Request number i of many. */
typedef void start_call(struct call *call, struct client *client, int64_t i,
                        uint64_t end_ms);

static void call_many(struct client *client, int64_t n, start_call *start,
                      uint64_t end_ms)
{
    static struct call calls[AT_A_TIME];

    for (int64_t from = 0; from < n; from += AT_A_TIME) {
        for (int64_t i = 0; i < AT_A_TIME; i++) {
            start(&calls[i], client, from + i, end_ms);
        }
        for (int64_t i = 0; i < AT_A_TIME; i++) {
            ck_assert(call_wait(&calls[i], WAIT_TIMEOUT_MS));
            ck_assert_msg(calls[i].answer.code == GRPC_OK, "%s",
                          calls[i].answer.text);
            answer_release(&calls[i].answer);
        }
    }
}

/* All these leases expire at about the same time. */
static void start_grant(struct call *call, struct client *client, int64_t i,
                        uint64_t end_ms)
{
    Etcdserverpb__LeaseGrantRequest rq =
        ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;

    rq.id = 1 + i;
    rq.ttl = (int64_t)(end_ms - clock_boot_ms()) / 1000;
    rq.ttl = rq.ttl > 1 ? rq.ttl : 1;
    call_start(call, client, "/etcdserverpb.Lease/LeaseGrant", &rq.base,
               &etcdserverpb__lease_grant_response__descriptor, nullptr, 0);
}

static size_t count_leases(struct client *client)
{
    Etcdserverpb__LeaseLeasesRequest rq =
        ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    struct answer a =
        client_call(client, "/etcdserverpb.Lease/LeaseLeases", &rq.base,
                    &etcdserverpb__lease_leases_response__descriptor);
    size_t n;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    n = ((Etcdserverpb__LeaseLeasesResponse *)a.any)->n_leases;
    answer_release(&a);
    return n;
}

/* ---- others, meanwhile --------------------------------------------------- */

#define LATENCIES_MAX 4000000

struct latencies {
    uint64_t *us; /* of each request */
    size_t n;
};

static void add_latency(struct latencies *l, uint64_t start_us, struct answer a)
{
    uint64_t us = clock_us() - start_us;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
    if (l->us == nullptr) {
        l->us = mem_alloc(LATENCIES_MAX, sizeof(*l->us));
    }
    if (l->n < LATENCIES_MAX) {
        l->us[l->n++] = us;
    }
}

static void put_and_get(struct client *client, struct latencies *l)
{
    uint64_t start_us = clock_us();

    add_latency(l, start_us, client_put(client, "other", "v", 0, nullptr));
    start_us = clock_us();
    add_latency(l, start_us, client_get(client, "other", 0, false));
}

static int compare_us(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return *x < *y ? -1 : *x > *y;
}

static void report(const char *when, struct latencies *l)
{
    if (l->n > 0) {
        size_t half = l->n / 2, most = l->n * 99 / 100;

        qsort(l->us, l->n, sizeof(*l->us), compare_us);
        printf(
            "%s: %zu puts and gets, median %.1f ms, 99 %% %.1f, longest %.1f\n",
            when, l->n, (double)l->us[half] / 1e3, (double)l->us[most] / 1e3,
            (double)l->us[l->n - 1] / 1e3);
    }
    free(l->us);
}

/*
 * Returns the leader. With MEMBERS=1, members do not compete for the
 * CPUs.
 */
static size_t start_cluster(void)
{
    const char *members = getenv("MEMBERS");

    cluster = cluster_up(&(struct cluster_config){
        .n = members != nullptr ? strtoul(members, nullptr, 10) : 3});
    return cluster_leader(cluster);
}

static void write_until_they_are_gone(struct client *client,
                                      struct client *list, size_t n)
{
    struct latencies before = {}, meanwhile = {};
    uint64_t start_ms = 0, listed_ms = 0;
    size_t left = n;

    while (left > 0) {
        put_and_get(client, left == n ? &before : &meanwhile);
        if (clock_boot_ms() - listed_ms > 1000) {
            listed_ms = clock_boot_ms();
            left = count_leases(list);
            start_ms = start_ms == 0 && left < n ? listed_ms : start_ms;
        }
    }
    report("before leases expire", &before);
    report("while they expire", &meanwhile);
    printf("all are gone after %" PRIu64 " ms\n", clock_boot_ms() - start_ms);
}

TEST(I13_many_leases_that_expire_at_once_cause_no_election, .tags = "many")
{
    const char *leases = getenv("LEASES");
    int64_t n = leases != nullptr ? strtoll(leases, nullptr, 10) : 10000;
    uint64_t waited_ms, start_ms, end_ms;
    struct client *client, *list;
    struct member_status before;
    unsigned long kb, cpu, idle;
    size_t leader;

    leader = start_cluster();
    client = step_connect(cluster, (leader + 1) % cluster_size(cluster));
    list = step_connect(cluster, (leader + 1) % cluster_size(cluster));
    waited_ms = cluster_waited_ms(cluster);
    before = step_status(cluster, leader);
    idle = rest_ms(leader);
    kb = resident_kb(leader);
    cpu = cpu_ms(leader);
    start_ms = clock_boot_ms();
    end_ms = start_ms + 10000 + (uint64_t)n / 2;
    call_many(client, n, start_grant, end_ms);
    printf("%" PRId64 " leases granted in %" PRIu64 " ms; leader: %lu ms of "
           "CPU time, %lu KB more memory\n",
           n, clock_boot_ms() - start_ms, cpu_ms(leader) - cpu,
           resident_kb(leader) - kb);
    start_ms = clock_boot_ms();
    /* On a busy machine, the first leases may have expired by now. */
    ck_assert(count_leases(list) == (size_t)n ||
              clock_boot_ms() + 1000 >= end_ms);
    printf("listed in %" PRIu64 " ms\n", clock_boot_ms() - start_ms);
    printf("at rest: %lu ms of CPU time in %d ms, without leases %lu\n",
           rest_ms(leader), REST_MS, idle);
    write_until_they_are_gone(client, list, (size_t)n);
    cluster_assert_same_term(cluster, before.term, waited_ms);
    client_free(client);
    client_free(list);
    cluster_free(cluster);
}

static void start_put(struct call *call, struct client *client, int64_t i,
                      uint64_t unused)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    char key[32];

    (void)unused;
    snprintf(key, sizeof(key), "leased/%" PRId64, i);
    rq.key = (ProtobufCBinaryData){strlen(key), (uint8_t *)key};
    rq.lease = 7;
    call_start(call, client, "/etcdserverpb.KV/Put", &rq.base,
               &etcdserverpb__put_response__descriptor, nullptr, 0);
}

/* KEYS=150000 for more. Other writes wait for the revoke, and heartbeats do
 * not. */
TEST(end_of_a_lease_with_many_keys_causes_no_election, .tags = "many")
{
    const char *keys = getenv("KEYS");
    int64_t n = keys != nullptr ? strtoll(keys, nullptr, 10) : 5000;
    Etcdserverpb__LeaseRevokeRequest rq =
        ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    struct latencies before = {}, meanwhile = {};
    struct member_status status;
    struct client *owner, *other;
    struct call revoke;
    uint64_t waited_ms, start_ms;
    size_t leader;
    struct answer a;

    leader = start_cluster();
    owner = step_connect(cluster, (leader + 1) % cluster_size(cluster));
    other = step_connect(cluster, (leader + 1) % cluster_size(cluster));
    waited_ms = cluster_waited_ms(cluster);
    status = step_status(cluster, leader);
    step_succeeds(client_lease_grant(owner, 7, 6000));
    call_many(owner, n, start_put, 0);
    for (int i = 0; i < 100; i++) {
        put_and_get(other, &before);
    }
    rq.id = 7;
    start_ms = clock_boot_ms();
    call_start(&revoke, owner, "/etcdserverpb.Lease/LeaseRevoke", &rq.base,
               &etcdserverpb__lease_revoke_response__descriptor, nullptr, 0);
    do {
        put_and_get(other, &meanwhile);
    } while (!call_wait(&revoke, 0));
    printf("lease with %" PRId64 " keys revoked in %" PRIu64 " ms\n", n,
           clock_boot_ms() - start_ms);
    ck_assert_msg(revoke.answer.code == GRPC_OK, "%s", revoke.answer.text);
    answer_release(&revoke.answer);
    report("before", &before);
    report("meanwhile", &meanwhile);
    a = client_range(other, "leased/", "leased0", 0, 1, false);
    ck_assert_msg(a.code == GRPC_OK && a.range->count == 0, "%s", a.text);
    answer_release(&a);
    cluster_assert_same_term(cluster, status.term, waited_ms);
    client_free(owner);
    client_free(other);
    cluster_free(cluster);
}

/* ---- keepalives and writes ----------------------------------------------- */

#define WRITES 1000
#define VALUE_BYTES 20000

static void start_writes(struct call *writes, struct client *writer)
{
    static uint8_t value[VALUE_BYTES];

    for (size_t i = 0; i < WRITES; i++) {
        Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
        uint8_t key[2] = {(uint8_t)(i / 256), (uint8_t)i};

        rq.key = (ProtobufCBinaryData){sizeof(key), key};
        rq.value = (ProtobufCBinaryData){VALUE_BYTES, value};
        call_start(&writes[i], writer, "/etcdserverpb.KV/Put", &rq.base,
                   &etcdserverpb__put_response__descriptor, nullptr, 0);
    }
    ck_assert(call_wait(&writes[0], WAIT_TIMEOUT_MS)); /* they are under way */
}

static void renew(struct client *owner, int64_t lease)
{
    struct answer a = client_lease_keep_alive(owner, lease);

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_int_eq(a.keep_alive->ttl, 600);
    answer_release(&a);
}

/* Of two clients at the same member, one sends many large writes. Some of them
 * may time out on a slow machine. */
TEST(I13_keepalive_overtakes_writes, .runs = 2)
{
    static struct call writes[WRITES];
    struct client *writer, *owner;
    size_t at, left = 0;

    cluster = cluster_up(&(struct cluster_config){.n = 3});
    at = (cluster_leader(cluster) + (size_t)_i) % 3;
    writer = step_connect(cluster, at);
    owner = step_connect(cluster, at);
    step_succeeds(client_lease_grant(owner, 7, 600));
    renew(owner, 7);
    start_writes(writes, writer);
    renew(owner, 7);
    for (size_t i = 0; i < WRITES; i++) {
        left += !call_wait(&writes[i], 0);
    }
    printf("%s: %zu of %d writes are left after the keepalive\n",
           _i == 0 ? "leader" : "follower", left, WRITES);
    ck_assert_uint_gt(left, WRITES / 4);
    for (size_t i = 0; i < WRITES; i++) {
        ck_assert(call_wait(&writes[i], WAIT_TIMEOUT_MS));
        answer_release(&writes[i].answer);
    }
    client_free(writer);
    client_free(owner);
    cluster_free(cluster);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
