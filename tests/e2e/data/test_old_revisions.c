/*
 * test_old_revisions.c - reads of old revisions at every member, while clients
 * write, members are killed, and a snapshot replaces a state that is being
 * read.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"

#define KEYS 40
#define READERS 3

/*
 * One writer: write i goes to key i % KEYS with a value that says i, and gets
 * revision first + i. So what any revision held is known without a record.
 */
struct past {
    struct cluster *cluster;
    int64_t first;       /* revision of write 0 */
    atomic_long written; /* writes that were answered */
    atomic_bool over;
    atomic_long wrong;
    char what[256]; /* the first error */
};

struct reader {
    struct past *past;
    size_t member;
    struct random random;
    atomic_long served; /* by that member */
    pthread_t thread;
};

static struct cluster *up(void)
{
    static const char *const flags[] = {"--snapshot-catchup-entries", "100",
                                        nullptr};

    return cluster_up(&(struct cluster_config){.n = READERS,
                                               .heartbeat_ms = "30",
                                               .election_ms = "300",
                                               .flags = flags});
}

static void write_some(struct past *p, struct client *client, long n)
{
    for (long k = 0; k < n; k++) {
        long i = atomic_load(&p->written);
        char key[32], value[200];
        struct answer a;

        snprintf(key, sizeof(key), "past/%03ld", i % KEYS);
        memset(value, '.', sizeof(value) - 1);
        value[sizeof(value) - 1] = '\0';
        value[snprintf(value, sizeof(value), "%ld", i)] = '.';
        a = client_put(client, key, value, 0, nullptr);
        ck_assert_msg(a.code == GRPC_OK, "put: %s", a.text);
        if (i == 0) {
            p->first = a.put->header->revision;
        }
        ck_assert_int_eq(a.put->header->revision, p->first + i);
        answer_release(&a);
        atomic_fetch_add(&p->written, 1);
    }
}

/* Is pair what the newest write of its key was as of write `as_of`? */
static bool is_right(const struct past *p, long key, long as_of,
                     const Mvccpb__KeyValue *pair)
{
    long newest = as_of - ((as_of - key) % KEYS + KEYS) % KEYS;

    return strtol((const char *)pair->value.data, nullptr, 10) == newest &&
           pair->mod_revision == p->first + newest &&
           pair->version == newest / KEYS + 1;
}

static void check(struct past *p, const struct reader *r, long as_of,
                  const struct answer *a, long key, size_t n)
{
    bool ok = a->range->n_kvs == n;

    for (size_t i = 0; ok && i < n; i++) {
        ok = is_right(p, key + (long)i, as_of, a->range->kvs[i]);
    }
    if (!ok && atomic_fetch_add(&p->wrong, 1) == 0) {
        snprintf(p->what, sizeof(p->what),
                 "member %zu, as of write %ld: %zu pairs from %ld on",
                 r->member, as_of, a->range->n_kvs, key);
    }
}

/* Read one key or all keys, at a revision at which all keys exist. */
static void read_once(struct reader *r, struct client *client)
{
    struct past *p = r->past;
    long as_of =
        KEYS + (long)random_below(&r->random,
                                  (uint64_t)(atomic_load(&p->written) - KEYS));
    long key = (long)random_below(&r->random, KEYS);
    bool all = random_below(&r->random, 4) == 0,
         local = random_below(&r->random, 2) == 0;
    struct answer a;
    char text[32];

    snprintf(text, sizeof(text), "past/%03ld", key);
    a = all ? client_range(client, "past/", "past0", p->first + as_of, 0, local)
            : client_get(client, text, p->first + as_of, local);
    if (a.code == GRPC_OK) {
        atomic_fetch_add(&r->served, 1);
        check(p, r, as_of, &a, all ? 0 : key, all ? KEYS : 1);
    } else {
        short_sleep(); /* the member is down, or lags */
    }
    answer_release(&a);
}

static void *read_on(void *context)
{
    struct reader *r = context;
    struct client *client =
        client_new(cluster_address(r->past->cluster, r->member));

    while (!atomic_load(&r->past->over)) {
        read_once(r, client);
    }
    client_free(client);
    return nullptr;
}

static void start_readers(struct past *p, struct reader *readers)
{
    for (size_t i = 0; i < READERS; i++) {
        readers[i].past = p;
        readers[i].member = i;
        readers[i].random = random_stream(i);
        ck_assert_int_eq(
            pthread_create(&readers[i].thread, nullptr, read_on, &readers[i]),
            0);
    }
}

static void stop_readers(struct past *p, struct reader *readers)
{
    atomic_store(&p->over, true);
    for (size_t i = 0; i < READERS; i++) {
        ck_assert_int_eq(pthread_join(readers[i].thread, nullptr), 0);
    }
    ck_assert_msg(atomic_load(&p->wrong) == 0, "%ld wrong answers; %s",
                  atomic_load(&p->wrong), p->what);
}

/* Wait until each member has served n more reads. */
static void read_more(struct reader *readers, long n)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;

    for (size_t i = 0; i < READERS; i++) {
        long until = atomic_load(&readers[i].served) + n;

        while (atomic_load(&readers[i].served) < until) {
            ck_assert_msg(clock_ms() < deadline_ms,
                          "member %zu does not serve the past", i);
            short_sleep();
        }
    }
}

TEST(old_revisions_are_equal_on_all_members)
{
    struct past p = {.cluster = up()};
    struct reader readers[READERS] = {};
    size_t lagging = (cluster_leader(p.cluster) + 1) % READERS;
    size_t writer = (lagging + 1) % READERS;
    struct client *client = client_new(cluster_address(p.cluster, writer));

    write_some(&p, client, 500);
    start_readers(&p, readers);
    write_some(&p, client, 300);
    cluster_kill(p.cluster, lagging); /* with reads under way */
    write_some(&p, client, 1000);     /* the log is compacted above it */
    cluster_start(p.cluster, lagging);
    write_some(&p, client, 300);
    cluster_settle(p.cluster);
    read_more(readers, 100);
    ck_assert(cluster_log_has(p.cluster, lagging, "installed a snapshot"));
    cluster_pause(p.cluster, lagging); /* until the log is compacted above it */
    write_some(&p, client, 1000);
    cluster_resume(p.cluster, lagging); /* and goes on with its readers */
    write_some(&p, client, 300);
    cluster_settle(p.cluster);
    read_more(readers, 100);
    stop_readers(&p, readers);
    client_free(client);
    cluster_free(p.cluster);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
