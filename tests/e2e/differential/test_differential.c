/*
 * test_differential.c - the same random requests to pawld and to etcd, and the
 * same responses: codes, texts, and every field but ids and times. known.c
 * lists the differences that are known.
 *
 * Requests come in short sequences. Each begins with an empty store that was
 * compacted, and its revisions count from there. So a sequence is repeated by
 * its number alone, on any server. One that gets different responses is
 * shortened and printed.
 *
 *     SEED=0x5eed         begin with this sequence; the next one is SEED + 2
 *     ROUNDS=10000        how many sequences; otherwise as many as fit in 15 s
 *     ETCD=/path/to/etcd  another etcd than that in PATH
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/differential/choose.h"
#include "tests/e2e/differential/known.h"
#include "tests/e2e/differential/print.h"
#include "tests/e2e/differential/watches.h"
#include "tests/e2e/lib/steps.h"

#define STEPS 30
#define SAMPLE_MS 15000
#define MANY_KEYS 700   /* below "m": too many to be read at once */
#define LARGE_VALUES 25 /* too large for one fragment of a watch */
#define LARGE_BYTES 100000
#define SHRINK_MS 120000
#define DIFFERENCES_MAX 5 /* then the run ends */

struct sequence {
    uint64_t seed;
    bool leave_out[STEPS];
    enum { NOTHING, DIFFERENCES, REQUESTS } print; /* each includes the last */
};

/* One run of a sequence. */
struct run {
    const struct sequence *sequence;
    struct pair *pair;
    struct choice choice;
    struct watches watches;
    bool is_watching; /* watches is in use */
    bool is_over;     /* before its last step */
};

/* Numbers that depend on the sequence and the step only. */
static struct random random_of(const struct sequence *s, uint64_t step)
{
    return (struct random){s->seed * 1000003 + step * 7919};
}

/* ---- calls --------------------------------------------------------------- */

static void show(const char *whose, const struct answer *a)
{
    printf("%s: %s %s ", whose, grpc_code_name((int)a->code), a->text);
    if (a->any != nullptr) {
        print_message(a->any);
    }
    printf("\n");
}

static void read_revision(struct run *r, const struct exchange *x)
{
    const struct answer *a = &x->answers[ETCD];
    const Etcdserverpb__ResponseHeader *h;

    if (a->code == GRPC_OK && strstr(x->path, "Stream") == nullptr) {
        h = a->put->header; /* the first field of each response */
        r->choice.now = h->revision;
    }
}

/* True if both respond alike. */
static bool call(struct run *r, const char *path, const ProtobufCMessage *rq,
                 const ProtobufCMessageDescriptor *response)
{
    struct exchange x = pair_call(r->pair, path, rq, response);
    bool same = exchange_is_same(&x, r->pair->etcd.version);

    if (r->sequence->print == REQUESTS ||
        (r->sequence->print == DIFFERENCES && !same)) {
        printf("%s ", path);
        print_message(rq);
        printf("\n");
    }
    if (r->sequence->print != NOTHING && !same) {
        show("pawl", &x.answers[PAWL]);
        show("etcd", &x.answers[ETCD]);
    }
    read_revision(r, &x);
    if (rq->descriptor == &etcdserverpb__compaction_request__descriptor &&
        x.answers[ETCD].code == GRPC_OK) {
        r->choice.compacted =
            ((const Etcdserverpb__CompactionRequest *)rq)->revision;
    }
    exchange_release(&x);
    return same;
}

/* ---- the store that a sequence begins with ------------------------------- */

static void revoke_all(struct client *c)
{
    Etcdserverpb__LeaseLeasesRequest rq =
        ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    struct answer a =
        client_call(c, "/etcdserverpb.Lease/LeaseLeases", &rq.base,
                    &etcdserverpb__lease_leases_response__descriptor);
    const Etcdserverpb__LeaseLeasesResponse *rs = (const void *)a.any;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    for (size_t i = 0; i < rs->n_leases; i++) {
        struct answer revoked = client_lease_revoke(c, rs->leases[i]->id);

        answer_release(&revoked);
    }
    answer_release(&a);
}

static int64_t revision_of(struct client *c)
{
    struct answer a = client_get(c, "a", 0, false);
    int64_t revision;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    revision = a.range->header->revision;
    answer_release(&a);
    return revision;
}

/* After a difference, one of them may have a higher revision. */
static void align_revisions(struct pair *p)
{
    int64_t pawl, etcd;

    while ((pawl = revision_of(p->clients[PAWL])) !=
           (etcd = revision_of(p->clients[ETCD]))) {
        step_succeeds(client_put(p->clients[pawl < etcd ? PAWL : ETCD], "a", "",
                                 0, nullptr));
    }
}

/* No keys, no leases, and all revisions before this one compacted. */
static void empty_stores(struct run *r)
{
    static uint8_t zero[1];
    Etcdserverpb__DeleteRangeRequest all =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__CompactionRequest compaction =
        ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    struct exchange x;

    revoke_all(r->pair->clients[PAWL]);
    revoke_all(r->pair->clients[ETCD]);
    align_revisions(r->pair);
    step_succeeds(
        client_put(r->pair->clients[PAWL], "a", "", 0,
                   nullptr)); /* so that the next request deletes some */
    step_succeeds(client_put(r->pair->clients[ETCD], "a", "", 0, nullptr));
    all.key = all.range_end = (ProtobufCBinaryData){1, zero};
    x = pair_call(r->pair, "/etcdserverpb.KV/DeleteRange", &all.base,
                  &etcdserverpb__delete_range_response__descriptor);
    read_revision(r, &x);
    exchange_release(&x);
    compaction.revision = r->choice.now;
    r->choice.first = r->choice.compacted = r->choice.now;
    x = pair_call(r->pair, "/etcdserverpb.KV/Compact", &compaction.base,
                  &etcdserverpb__compaction_response__descriptor);
    ck_assert_int_eq(x.answers[PAWL].code, GRPC_OK);
    ck_assert_int_eq(x.answers[ETCD].code, GRPC_OK);
    exchange_release(&x);
}

static void put_many(struct run *r, int n, size_t value_size)
{
    uint8_t *value = mem_alloc(value_size + 1, 1);
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;

    if (r->sequence->print == REQUESTS) {
        printf("put %d keys, m000..., with %zu bytes each\n", n, value_size);
    }
    rq.value = (ProtobufCBinaryData){value_size, value};
    for (int i = 0; i < n; i++) {
        struct exchange x;
        char key[16];

        snprintf(key, sizeof(key), "m%03d", i);
        rq.key = (ProtobufCBinaryData){strlen(key), (uint8_t *)key};
        x = pair_call(r->pair, "/etcdserverpb.KV/Put", &rq.base,
                      &etcdserverpb__put_response__descriptor);
        read_revision(r, &x);
        exchange_release(&x);
    }
    free(value);
}

/* Leases 7 and 8, and sometimes many keys or large values. */
static bool fill_stores(struct run *r)
{
    bool same = true;

    for (int64_t id = 7; id <= 8 && same; id++) {
        Etcdserverpb__LeaseGrantRequest rq =
            ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;

        rq.id = id;
        rq.ttl = 3600;
        same = call(r, "/etcdserverpb.Lease/LeaseGrant", &rq.base,
                    &etcdserverpb__lease_grant_response__descriptor);
    }
    if (choose_one_in(&r->choice, 20)) {
        put_many(r, MANY_KEYS, 0);
    } else if (choose_one_in(&r->choice, 40)) {
        put_many(r, LARGE_VALUES, LARGE_BYTES);
    }
    return same;
}

/* ---- steps --------------------------------------------------------------- */

static void wait_for_expiry(struct client *c, int64_t id)
{
    uint64_t end_ms = clock_ms() + WAIT_TIMEOUT_MS;
    int64_t ttl_s;

    do {
        struct answer a = client_lease_time_to_live(c, id);

        ck_assert_msg(a.code == GRPC_OK && clock_ms() < end_ms, "%s", a.text);
        ttl_s = a.time_to_live->ttl;
        answer_release(&a);
        short_sleep();
    } while (ttl_s >= 0);
}

/* A lease of the minimum TTL with a key, until it has expired on both. */
static bool expire(struct run *r)
{
    static const int64_t ttls_s[] = {1, 0, -7};
    Etcdserverpb__LeaseGrantRequest grant =
        ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__LeaseKeepAliveRequest keepalive =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct exchange x;

    grant.id = put.lease = keepalive.id = 50;
    grant.ttl = ttls_s[choose_below(&r->choice, 3)];
    put.key = get.key = (ProtobufCBinaryData){1, (uint8_t *)"c"};
    if (!call(r, "/etcdserverpb.Lease/LeaseGrant", &grant.base,
              &etcdserverpb__lease_grant_response__descriptor)) {
        return false;
    }
    x = pair_call(r->pair, "/etcdserverpb.KV/Put", &put.base,
                  &etcdserverpb__put_response__descriptor);
    /* On a busy machine the lease may have expired already. */
    r->is_over =
        x.answers[PAWL].code != GRPC_OK || x.answers[ETCD].code != GRPC_OK;
    exchange_release(&x);
    wait_for_expiry(r->pair->clients[PAWL], grant.id);
    wait_for_expiry(r->pair->clients[ETCD], grant.id);
    if (r->is_over) {
        return true;
    }
    return call(r, "/etcdserverpb.Lease/LeaseKeepAlive", &keepalive.base,
                &etcdserverpb__lease_keep_alive_response__descriptor) &&
           call(r, "/etcdserverpb.KV/Range", &get.base,
                &etcdserverpb__range_response__descriptor);
}

static bool settle(struct run *r)
{
    return !r->is_watching || watches_settle(&r->watches, &r->choice.now);
}

static bool watch_step(struct run *r)
{
    struct watches *w = &r->watches;
    size_t kind = choose_below(&r->choice, 4);
    size_t i = choose_below(&r->choice, 8);

    if (w->n == WATCHES_MAX) {
        return true;
    }
    if (kind < 2) {
        Etcdserverpb__WatchCreateRequest *rq = choose_watch(&r->choice);

        if (r->sequence->print == REQUESTS) {
            printf("watch %zu ", w->n);
            print_message(&rq->base);
            printf("\n");
        }
        return watches_create(w, rq);
    }
    if (r->sequence->print == REQUESTS) {
        printf(kind == 2 ? "cancel watch %zu\n" : "progress request\n", i);
    }
    if (kind == 2) {
        return settle(r) && watches_cancel(w, i);
    }
    return settle(r) && watches_ask_progress(w);
}

static bool step(struct run *r)
{
    struct chosen chosen;

    if (r->is_watching && choose_one_in(&r->choice, 4)) {
        return watch_step(r);
    }
    if (choose_one_in(&r->choice, 2000)) {
        return expire(r);
    }
    chosen = choose_call(&r->choice);
    /*
     * Watches catch up first, because only one of the servers might cancel a
     * lagging watch.
     */
    if (strcmp(chosen.path, "/etcdserverpb.KV/Compact") == 0 && !settle(r)) {
        return false;
    }
    return call(r, chosen.path, chosen.request, chosen.response);
}

/* ---- sequences ----------------------------------------------------------- */

static bool run_steps(struct run *r)
{
    bool same = fill_stores(r);

    for (uint64_t i = 0; i < STEPS && same && !r->is_over; i++) {
        if (!r->sequence->leave_out[i]) {
            arena_reset(&r->choice.arena);
            r->choice.random = random_of(r->sequence, i);
            same = step(r);
        }
    }
    return same;
}

/* True if all responses were the same. */
static bool run_sequence(struct pair *p, const struct sequence *s)
{
    struct run r = {.sequence = s, .pair = p};
    bool same;

    arena_init(&r.choice.arena);
    r.choice.etcd_version = p->etcd.version;
    empty_stores(&r);
    r.choice.random = random_of(s, STEPS);
    r.is_watching = choose_one_in(&r.choice, 2);
    r.choice.has_large_values = !choose_one_in(&r.choice, 4);
    if (s->print == REQUESTS) {
        printf("---- sequence 0x%" PRIx64 ", from revision %" PRId64 "\n",
               s->seed, r.choice.first);
    }
    if (r.is_watching) {
        watches_open(&r.watches, p);
    }
    same = run_steps(&r);
    if (r.is_watching) {
        same = same && settle(&r);
        same = watches_are_same(&r.watches, s->print != NOTHING) && same;
        watches_close(&r.watches);
    }
    arena_release(&r.choice.arena);
    return same;
}

/* Later sequences begin after a compaction. True if all responses were the
 * same. */
static bool compare_new_stores(struct pair *p)
{
    static const int64_t compactions[] = {1000, 0, 0, 1, 1};
    struct sequence s = {.print = DIFFERENCES};
    struct run r = {.sequence = &s, .pair = p};
    Etcdserverpb__HashKVRequest hash = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    bool same = true;

    for (size_t i = 0; i < ARRAY_LENGTH(compactions) && same; i++) {
        Etcdserverpb__CompactionRequest rq =
            ETCDSERVERPB__COMPACTION_REQUEST__INIT;

        rq.revision = compactions[i];
        same = call(&r, "/etcdserverpb.Maintenance/HashKV", &hash.base,
                    &etcdserverpb__hash_kvresponse__descriptor) &&
               call(&r, "/etcdserverpb.KV/Compact", &rq.base,
                    &etcdserverpb__compaction_response__descriptor);
    }
    return same;
}

/* Leave out as many steps as possible, so that a difference remains. */
static void shrink(struct pair *p, struct sequence *s)
{
    uint64_t end_ms = clock_ms() + SHRINK_MS;

    watches_timeout_ms = 3000;
    for (size_t size = STEPS / 2; size > 0; size /= 2) {
        for (size_t i = 0; i < STEPS && clock_ms() < end_ms; i += size) {
            struct sequence shorter = *s;

            shorter.print = NOTHING;
            for (size_t j = i; j < i + size && j < STEPS; j++) {
                shorter.leave_out[j] = true;
            }
            if (!run_sequence(p, &shorter)) {
                *s = shorter;
            }
        }
    }
}

/* Half of the sequences go to a pawld whose cache has space for no value. */
static const char *const cache_sizes[] = {"0", "1"};

TEST(random_requests_get_the_responses_of_etcd,
     .runs = ARRAY_LENGTH(cache_sizes), .timeout_s = 24 * 3600)
{
    const char *rounds = getenv("ROUNDS");
    size_t n = rounds != nullptr ? (strtoul(rounds, nullptr, 10) + 1) / 2 : 0;
    uint64_t end_ms;
    struct pair pair;
    size_t done = 0, n_different;

    printf("--value-cache-bytes=%s\n", cache_sizes[_i]);
    pair_up(&pair, cache_sizes[_i]);
    n_different = !compare_new_stores(&pair);
    end_ms = clock_ms() + SAMPLE_MS / 2;
    while (n_different < DIFFERENCES_MAX &&
           (rounds != nullptr ? done < n : clock_ms() < end_ms)) {
        struct sequence s = {.seed = program_seed() + 2 * done++,
                             .print = DIFFERENCES};

        watches_timeout_ms = WAIT_TIMEOUT_MS;
        if (!run_sequence(&pair, &s)) {
            printf("SEED=0x%" PRIx64 " ROUNDS=1 repeats a difference:\n",
                   s.seed);
            shrink(&pair, &s);
            s.print = REQUESTS;
            (void)run_sequence(&pair, &s);
            n_different++;
        }
        if (done % 1000 == 0) {
            printf("%zu sequences so far\n", done);
        }
    }
    printf("%zu sequences\n", done);
    pair_down(&pair);
    ck_assert_uint_eq(n_different, 0);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
