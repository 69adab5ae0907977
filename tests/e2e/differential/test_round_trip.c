/*
 * test_round_trip.c - a random store goes from etcd to pawl, and from there to
 * another etcd. All three must have the same revisions, keys and leases.
 *
 *     SEED=0x5eed               begin with this store; the next one is SEED + 2
 *     STORES=60                 how many; otherwise one of each kind
 *     ETCD=/path/to/etcd        another etcd than that in PATH
 *     ETCDUTL=/path/to/etcdutl  of that version; otherwise etcdctl, as in 3.4
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/differential/choose.h"
#include "tests/e2e/differential/known.h"
#include "tests/e2e/differential/print.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/steps.h"

#define REVISIONS_COMPARED 40
#define KEY_BYTES_MAX 32768 /* pawl rejects a backup with a longer key */

#define CALL(client, method, rq, response)                                     \
    client_call(client, "/etcdserverpb." method, &(rq)->base,                  \
                &etcdserverpb__##response##_response__descriptor)

/* The first etcd, and what the test knows of its store. */
struct store {
    struct etcd etcd;
    struct choice choice;
};

/* ---- kinds of stores ----------------------------------------------------- */

static void expect_ok(struct store *s, struct answer a)
{
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    /* Each response begins with its header. */
    s->choice.now = a.put->header->revision;
    answer_release(&a);
}

static ProtobufCBinaryData random_bytes(struct store *s, size_t size)
{
    uint8_t *data = arena_alloc(&s->choice.arena, size + 1);

    for (size_t i = 0; i < size; i++) {
        data[i] = (uint8_t)choose_below(&s->choice, 256);
    }
    return (ProtobufCBinaryData){size, data};
}

static void put(struct store *s, size_t key_size, size_t value_size)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;

    rq.key = random_bytes(s, key_size);
    rq.value = random_bytes(s, value_size);
    expect_ok(s, CALL(s->etcd.client, "KV/Put", &rq, put));
    arena_reset(&s->choice.arena);
}

static struct answer delete_all(struct client *c)
{
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    rq.key = rq.range_end = (ProtobufCBinaryData){1, (uint8_t *)""};
    return CALL(c, "KV/DeleteRange", &rq, delete_range);
}

static struct answer compact(struct client *c, int64_t revision, bool physical)
{
    Etcdserverpb__CompactionRequest rq = ETCDSERVERPB__COMPACTION_REQUEST__INIT;

    rq.revision = revision;
    rq.physical = physical;
    return CALL(c, "KV/Compact", &rq, compaction);
}

static void leave_empty(struct store *s)
{
    (void)s;
}

/* The lease may exist already. */
static void put_with_lease(struct store *s, const char *key, int64_t lease)
{
    struct answer a = client_lease_grant(s->etcd.client, lease, 3600);

    answer_release(&a);
    expect_ok(s, client_put(s->etcd.client, key, "leased", lease, nullptr));
}

static void send_random_request(struct store *s)
{
    struct chosen c = choose_call(&s->choice);

    /* Such a lease might expire during the test. */
    if (strstr(c.path, "LeaseGrant") == nullptr) {
        struct answer a =
            client_call(s->etcd.client, c.path, c.request, c.response);

        answer_release(&a);
    }
    arena_reset(&s->choice.arena);
    expect_ok(s, client_get(s->etcd.client, "a", 0, false));
}

static void send_random_requests(struct store *s)
{
    for (int round = 0; round < 10; round++) {
        for (int i = 0; i < 30; i++) {
            send_random_request(s);
        }
        put_with_lease(s, "b", 7);
        put_with_lease(s, "c", 8);
    }
}

static void leave_only_deletes(struct store *s)
{
    for (int i = 0; i < 100; i++) {
        put(s, 8, 8);
    }
    expect_ok(s, delete_all(s->etcd.client));
    expect_ok(s, compact(s->etcd.client, s->choice.now, true));
}

/* The snapshot may show a compaction that is under way. */
static void compact_just_now(struct store *s)
{
    send_random_requests(s);
    put(s, 1, 1);
    expect_ok(s, compact(s->etcd.client, s->choice.now, false));
}

static void put_large_values(struct store *s)
{
    for (size_t size = 256; size <= 1 << 20; size *= 2) {
        put(s, 1, size + choose_below(&s->choice, size / 3));
    }
}

static void put_keys_of_every_length(struct store *s)
{
    for (size_t size = 1; size < KEY_BYTES_MAX; size += 1 + size / 64) {
        put(s, size, choose_below(&s->choice, 3));
    }
    put(s, KEY_BYTES_MAX, 1);
}

static const struct {
    const char *name;
    void (*fill)(struct store *s);
} kinds[] = {
    {"empty", leave_empty},
    {"random requests", send_random_requests},
    {"only deletes", leave_only_deletes},
    {"just compacted", compact_just_now},
    {"large values", put_large_values},
    {"keys of every length", put_keys_of_every_length},
};

/* ---- comparing ----------------------------------------------------------- */

static void compare(const struct store *s, struct client *copy,
                    const char *path, const ProtobufCMessage *rq,
                    const ProtobufCMessageDescriptor *response)
{
    struct pair p = {.clients = {[PAWL] = copy, [ETCD] = s->etcd.client}};
    struct exchange x = pair_call(&p, path, rq, response);

    if (!exchange_is_same(&x, s->etcd.version)) {
        print_message(rq);
        ck_abort_msg("%s differs: \"%s\", first \"%s\"", path,
                     x.answers[PAWL].text, x.answers[ETCD].text);
    }
    exchange_release(&x);
}

/* Each of the newest revisions; older ones at random. */
static void compare_keys(struct store *s, struct client *copy)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    int64_t now = s->choice.now;

    rq.key = rq.range_end = (ProtobufCBinaryData){1, (uint8_t *)""};
    for (int64_t i = 0; i < REVISIONS_COMPARED && i <= now; i++) {
        rq.revision = i < REVISIONS_COMPARED / 2
                          ? now + 1 - i
                          : (int64_t)choose_below(&s->choice, (size_t)now);
        compare(s, copy, "/etcdserverpb.KV/Range", &rq.base,
                &etcdserverpb__range_response__descriptor);
    }
}

static void compare_store(struct store *s, struct client *copy)
{
    Etcdserverpb__LeaseLeasesRequest list =
        ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    Etcdserverpb__LeaseTimeToLiveRequest lease =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;

    compare_keys(s, copy);
    compare(s, copy, "/etcdserverpb.Lease/LeaseLeases", &list.base,
            &etcdserverpb__lease_leases_response__descriptor);
    lease.keys = true;
    for (lease.id = 7; lease.id <= 8; lease.id++) {
        compare(s, copy, "/etcdserverpb.Lease/LeaseTimeToLive", &lease.base,
                &etcdserverpb__lease_time_to_live_response__descriptor);
    }
}

/* ---- the trip ------------------------------------------------------------ */

#define RUN(...) run((const char *const[]){__VA_ARGS__, nullptr})

static void run(const char *const *argv)
{
    char output[4096];

    ck_assert_msg(run_program(argv, WAIT_TIMEOUT_MS, output, sizeof(output)) ==
                      0,
                  "%s %s: %s", argv[0], argv[1], output);
}

static void save(const char *address, const char *file)
{
    char *pawlctl = mem_printf("%.*spawlctl", (int)(strlen(pawld_path()) - 5),
                               pawld_path());

    RUN(pawlctl, "--endpoints", address, "snapshot", "save", file);
    free(pawlctl);
}

static void migrate_to_pawl(struct store *s, struct cluster *c,
                            const char *file)
{
    char *peer = mem_printf("http://%s", cluster_peer_address(c, 0));
    struct client *client;

    save(s->etcd.address, file);
    RUN(pawld_path(), "--restore-from", file, "--keep-revisions", "--data-dir",
        cluster_data_dir(c, 0), "--initial-advertise-peer-urls", peer);
    member_join(c, 0, 0);
    members_wait(c, 0, 1);
    client = step_connect(c, 0);
    compare_store(s, client);
    client_free(client);
    free(peer);
}

static void migrate_back(struct store *s, struct cluster *c, const char *file)
{
    const char *tool =
        getenv("ETCDUTL") != nullptr ? getenv("ETCDUTL") : "etcdctl";
    char *dir = mem_printf("%s/second", cluster_dir(c));
    struct etcd second;

    save(cluster_address(c, 0), file);
    RUN("/usr/bin/env", tool, "snapshot", "status", file);
    RUN("/usr/bin/env", tool, "snapshot", "restore", file, "--data-dir", dir);
    etcd_start(&second, dir);
    compare_store(s, second.client);
    /* etcd takes apart the trees that pawl has built. */
    expect_ok(s, client_put(second.client, "a", "", 0, nullptr));
    expect_ok(s, delete_all(second.client));
    expect_ok(s, compact(second.client, s->choice.now, true));
    save(second.address, file);
    RUN("/usr/bin/env", tool, "snapshot", "status", file);
    etcd_stop(&second);
    free(dir);
}

static size_t n_stores(void)
{
    const char *text = getenv("STORES");

    return text != nullptr ? strtoul(text, nullptr, 10) : ARRAY_LENGTH(kinds);
}

TEST(store_is_the_same_after_etcd_pawl_etcd, .runs = n_stores())
{
    uint64_t seed = program_seed() + 2 * (uint64_t)_i;
    size_t kind = seed / 2 % ARRAY_LENGTH(kinds);
    struct cluster *c = cluster_new(&(struct cluster_config){.n = 1});
    char *dir = mem_printf("%s/first", cluster_dir(c));
    char *file = mem_printf("%s/snapshot", cluster_dir(c));
    struct store s = {.choice = {.random = {seed}, .first = 1, .now = 1}};

    printf("SEED=0x%" PRIx64 ": %s\n", seed, kinds[kind].name);
    etcd_start(&s.etcd, dir);
    arena_init(&s.choice.arena);
    s.choice.etcd_version = s.etcd.version;
    kinds[kind].fill(&s);
    migrate_to_pawl(&s, c, file);
    migrate_back(&s, c, file);
    etcd_stop(&s.etcd);
    arena_release(&s.choice.arena);
    cluster_free(c);
    free(dir);
    free(file);
}

int main(void)
{
    (void)program_seed(); /* one for all tests */
    return program_run(nullptr, nullptr);
}
