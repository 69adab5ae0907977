/*
 * test_hub.c - random watchers, writes and slow clients: each watcher receives
 * the changes of its keys exactly once, in order, and whole revisions. A
 * listener of the test records all changes, to compare with.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "raft/base.h"
#include "server/kv/cache.h"
#include "server/kv/internal.h"
#include "server/node/apply.h"
#include "server/state/applier.h"
#include "server/state/previous.h"
#include "server/statedb/internal.h"
#include "server/statedb/kvhistory.h"
#include "server/watch/catchup.h"
#include "server/watch/hub.h"
#include "tests/server/fixture/one_node.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

#define KEYS 60u
#define WATCHERS 40u
#define CLIENTS 8u
#define UNLIMITED_BYTES ((size_t)1 << 30)
#define CHANGES_MAX 40000

struct seen {
    int64_t mod_revision, sub; /* sub: unknown to watchers */
    bool deleted;
    char key[8], value[12], previous[12];
};

struct client {
    struct hub_stream stream; /* must be first, for casts */
    bool is_full;
    struct budget memory;
    size_t others; /* bytes in it that are not the hub's */
    unsigned n_rejected;
    const struct watcher *last_rejected;
};

struct subject {
    struct watcher watcher; /* must be first, for casts */
    bool is_in;
    int64_t start, covered; /* revisions; it received all up to covered */
    int64_t compacted;
    char from[8], to[12];
    struct seen *seen;
    size_t n;
};

static struct seen *all_changes;
static size_t n_all_changes;
static struct client clients[CLIENTS];
static struct subject subjects[WATCHERS];
static struct hub *hub;
static struct rng rng;

static void copy_text(char *to, size_t size, const void *data, size_t n)
{
    ASSERT(n < size);
    if (n > 0) {
        memcpy(to, data, n);
    }
    to[n] = '\0';
}

/* ---- all changes --------------------------------------------------------- */

static void record_changes(void *context, const struct kv_change *changes,
                           size_t n)
{
    (void)context;
    for (size_t i = 0; i < n; i++) {
        const struct kv_change *c = &changes[i];
        struct seen *s = &all_changes[n_all_changes++];

        ASSERT(n_all_changes < CHANGES_MAX);
        *s = (struct seen){c->mod_revision, c->sub, .deleted = c->deleted};
        copy_text(s->key, sizeof(s->key), c->key.data, c->key.size);
        copy_text(s->value, sizeof(s->value), c->value.data, c->value.size);
        copy_text(s->previous, sizeof(s->previous), c->replaced.value.data,
                  c->replaced.value.size);
    }
}

static int compare_seen(const void *a, const void *b)
{
    const struct seen *x = a, *y = b;

    if (x->mod_revision != y->mod_revision) {
        return x->mod_revision < y->mod_revision ? -1 : 1;
    }
    return x->sub < y->sub ? -1 : x->sub > y->sub;
}

/* ---- the events of each watcher ------------------------------------------ */

static bool has_space(void *context, struct hub_stream *s, size_t size)
{
    (void)context;
    (void)size;
    return !((struct client *)s)->is_full;
}

static void on_rejected(void *context, struct watcher *w, size_t bytes)
{
    struct client *c = (struct client *)w->stream;

    (void)context;
    (void)bytes;
    ck_assert_uint_eq(w->stream->charged, 0);
    c->n_rejected++;
    c->last_rejected = w;
}

/* Let other calls of the client hold all of its memory except for `bytes`. */
static void set_space(struct client *c, size_t bytes)
{
    budget_set_charge(&c->memory, &c->others, BUDGET_OWN_BYTES);
    c->memory.max = BUDGET_OWN_BYTES + bytes;
}

static void record_event(struct subject *s, const Mvccpb__Event *e)
{
    struct seen *seen = &s->seen[s->n++];

    ASSERT(s->n < CHANGES_MAX);
    *seen = (struct seen){.mod_revision = e->kv->mod_revision};
    seen->deleted = e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
    copy_text(seen->key, sizeof(seen->key), e->kv->key.data, e->kv->key.len);
    copy_text(seen->value, sizeof(seen->value), e->kv->value.data,
              e->kv->value.len);
    if (e->prev_kv != nullptr) {
        copy_text(seen->previous, sizeof(seen->previous),
                  e->prev_kv->value.data, e->prev_kv->value.len);
    }
}

static void send_events(void *context, struct watcher *w,
                        const struct event_batch *batch)
{
    struct subject *s = (struct subject *)w;
    Etcdserverpb__WatchResponse *rs = etcdserverpb__watch_response__unpack(
        nullptr, batch->packed.size, batch->packed.data);

    (void)context;
    ck_assert(s->is_in && has_space(nullptr, w->stream, 0));
    ck_assert_ptr_nonnull(rs);
    ck_assert_uint_eq(rs->n_events, batch->n);
    for (size_t i = 0; i < rs->n_events; i++) {
        int64_t revision = rs->events[i]->kv->mod_revision;

        if (revision <= s->covered || revision > batch->revision) {
            ck_abort_msg("revision %lld is split", (long long)revision);
        }
        record_event(s, rs->events[i]);
    }
    s->covered = batch->revision;
    etcdserverpb__watch_response__free_unpacked(rs, nullptr);
}

static void on_compacted(void *context, struct watcher *w, int64_t compacted)
{
    (void)context;
    ((struct subject *)w)->is_in = false;
    ((struct subject *)w)->compacted = compacted;
}

/* s received exactly the events of its keys up to revision to. */
static void check_subject(const struct subject *s, int64_t to)
{
    size_t at = 0;

    for (size_t i = 0; i < n_all_changes; i++) {
        const struct seen *h = &all_changes[i], *got = &s->seen[at];

        if (h->mod_revision < s->start || h->mod_revision > to ||
            strcmp(h->key, s->from) < 0 ||
            (s->to[0] != '\0' && strcmp(h->key, s->to) >= 0) ||
            !event_is_wanted(s->watcher.options, h->deleted)) {
            continue;
        }
        /*
         * The Check library writes to a file for each assertion, which is too
         * slow here.
         */
        if (at == s->n || got->mod_revision != h->mod_revision ||
            got->deleted != h->deleted || strcmp(got->key, h->key) != 0 ||
            strcmp(got->value, h->value) != 0 ||
            strcmp(got->previous,
                   s->watcher.options.prev_kv ? h->previous : "") != 0) {
            ck_abort_msg("%s@%lld is missing or wrong in [%s, %s) from %lld on",
                         h->key, (long long)h->mod_revision, s->from, s->to,
                         (long long)s->start);
        }
        at++;
    }
    ck_assert_uint_eq(at, s->n);
}

/* ---- random watchers and writes ------------------------------------------ */

static unsigned below(unsigned n)
{
    return (unsigned)rng_below(&rng, n);
}

static void random_key(char *key)
{
    snprintf(key, 8, "%02u", below(KEYS));
}

static int64_t revision_now(void)
{
    return kv_revision(applier_kv(one_node.applier));
}

static void add_subject(struct subject *s)
{
    struct seen *seen = s->seen;
    unsigned kind = below(4);
    bool is_common = below(3) == 0; /* many watchers miss the same events */

    *s = (struct subject){.seen = seen, .is_in = true};
    random_key(s->from);
    memcpy(s->to, s->from, 2);
    s->to[2] = '!'; /* the key alone */
    if (kind == 1) {
        s->to[0] = '\0';
    } else if (kind == 2) {
        snprintf(s->to, sizeof(s->to), "%02u",
                 (int)strtol(s->from, nullptr, 10) + 10);
    }
    s->watcher.from = slice_of_text(s->from);
    s->watcher.to =
        s->to[0] != '\0' ? slice_of_text(s->to) : (struct slice){nullptr, 0};
    s->watcher.options.prev_kv = below(2) == 0;
    s->watcher.options.no_put = below(5) == 0;
    s->watcher.options.no_delete = below(5) == 0;
    s->start = revision_now() + 1;
    if (below(2) == 0) {
        s->start = 1 + below((unsigned)revision_now() + 20);
    }
    if (is_common) {
        s->from[0] = s->to[0] = '\0';
        s->watcher = (struct watcher){.from = slice_of_text(s->from)};
        s->start = 1 + revision_now() / 500 * 500;
    }
    s->watcher.next = s->start;
    hub_add(&clients[below(CLIENTS)].stream, &s->watcher);
    /* The hub has replaced the keys with its own copies. */
    ck_assert(s->watcher.from.data != (uint8_t *)s->from &&
              s->watcher.to.data != (uint8_t *)s->to);
}

static void change_a_subject(void)
{
    struct subject *s = &subjects[below(WATCHERS)];
    struct client *c = &clients[below(CLIENTS)];

    if (!s->is_in) {
        add_subject(s);
    } else if (below(10) == 0) {
        hub_remove(&s->watcher);
        s->is_in = false;
    } else {
        c->is_full = below(2) == 0;
        set_space(c, below(4) == 0 ? below(60000) : UNLIMITED_BYTES);
        hub_resume(&c->stream);
    }
}

static void change_a_key(void)
{
    static struct fake_write writes[64];
    static unsigned next, value;
    struct fake_write *x = &writes[next++ % 64];
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest erase =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    char key[8], text[12];

    random_key(key);
    snprintf(text, sizeof(text), "v%u", value++);
    put.key = erase.key = (ProtobufCBinaryData){strlen(key), (uint8_t *)key};
    put.value = (ProtobufCBinaryData){strlen(text), (uint8_t *)text};
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &put;
    if (below(8) == 0) {
        erase.range_end = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"9"};
        cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
        cmd.delete_range = &erase;
    }
    if (next > 64) {
        one_node_until(x->done);
    }
    one_node_propose(x, &cmd);
}

static bool all_are_current(void)
{
    for (size_t i = 0; i < WATCHERS; i++) {
        if (subjects[i].is_in && subjects[i].watcher.state != WATCHER_SYNCED) {
            return false;
        }
    }
    return true;
}

static void settle(void)
{
    for (size_t i = 0; i < CLIENTS; i++) {
        clients[i].is_full = false;
        set_space(&clients[i], UNLIMITED_BYTES);
        hub_resume(&clients[i].stream);
    }
    one_node_pass_ms(200);
    one_node_until(node_pending_proposals(one_node.node) == 0 &&
                   all_are_current());
    for (size_t i = 0; i < CLIENTS; i++) {
        ck_assert_uint_eq(clients[i].memory.used, clients[i].others);
    }
    qsort(all_changes, n_all_changes, sizeof(*all_changes), compare_seen);
    for (size_t i = 0; i < WATCHERS; i++) {
        if (subjects[i].is_in) {
            check_subject(&subjects[i], revision_now());
        }
    }
}

/* Replace the hub by a new one. */
static void new_hub(struct node *node,
                    void (*send)(void *context, struct watcher *w,
                                 const struct event_batch *batch),
                    void *context)
{
    const struct hub_config config = {
        .node = node,
        .history = node == one_node.node ? one_node.history : nullptr,
        .context = context,
        .has_space = has_space,
        .send = send,
        .on_rejected = on_rejected,
        .on_compacted = on_compacted,
    };

    hub_free(hub);
    hub = hub_new(&config);
    for (size_t i = 0; i < CLIENTS; i++) {
        clients[i] = (struct client){.memory.max = SIZE_MAX};
        hub_stream_init(hub, &clients[i].stream, &clients[i].memory);
    }
}

static void setup(void)
{
    one_node_setup_with_state();
    hub = nullptr;
    new_hub(one_node.node, send_events, nullptr);
    all_changes = mem_alloc(CHANGES_MAX, sizeof(*all_changes));
    n_all_changes = 0;
    node_listen(one_node.node, record_changes, nullptr);
    for (size_t i = 0; i < WATCHERS; i++) {
        subjects[i] = (struct subject){
            .seen = mem_alloc(CHANGES_MAX, sizeof(struct seen))};
    }
}

static void teardown(void)
{
    node_unlisten(one_node.node, record_changes, nullptr);
    hub_free(hub);
    for (size_t i = 0; i < WATCHERS; i++) {
        free(subjects[i].seen);
    }
    free(all_changes);
    one_node_teardown();
}

static void run(uint64_t seed, size_t work_budget)
{
    rng_init(&rng, seed);
    node_tasks(one_node.node)->work_budget = work_budget;
    one_node.in_steps = work_budget < 10;
    for (unsigned i = 0; i < 6000; i++) {
        change_a_key();
        if (below(3) == 0) {
            change_a_subject();
        }
        if (below(20) == 0) {
            one_node_iteration();
            hub_check(hub);
        }
        if (below(200) == 0) {
            one_node_pass_ms(50 * below(50)); /* some reach state.db */
        }
        if (below(1000) == 0) {
            settle();
        }
    }
    settle();
}

TEST(H5_each_watcher_receives_its_events_once_and_in_order)
{
    run(1, 2000);
}

/* Every delete of a range is applied incrementally, while watchers come and go.
 */
TEST(H5_H8_events_are_complete_if_deletes_take_several_steps)
{
    run(2, 2);
}

/* ---- unsynced watchers --------------------------------------------------- */

static void write_history(int n_writes)
{
    rng_init(&rng, 3);
    for (int i = 0; i < n_writes; i++) {
        change_a_key();
    }
    one_node_pass_ms(1000);
}

static void watch_all(struct client *c, struct subject *s, int64_t start)
{
    s->is_in = true;
    s->start = s->watcher.next = start;
    s->watcher.from = slice_of_text(s->from);
    hub_add(&c->stream, &s->watcher);
}

TEST(H5_watcher_of_compacted_revisions_is_removed)
{
    struct subject *s = &subjects[0];

    write_history(100);
    clients[0].is_full = true;
    watch_all(&clients[0], s, 5);
    watch_all(&clients[0], &subjects[1], 30);
    one_node_iteration();
    ck_assert_int_eq(s->watcher.state, WATCHER_UNSYNCED);
    kv_load_compacted(applier_kv(one_node.applier), 20);
    clients[0].is_full = false;
    hub_resume(&clients[0].stream);
    one_node_iteration();
    ck_assert(subjects[1].n > 0 || clients[0].stream.reader != nullptr);
    ck_assert_int_eq(s->compacted, 20);
    ck_assert_uint_eq(s->n, 0);
}

/* A snapshot replaces the file after _i steps of the reader. */
TEST(H6_watcher_reads_its_batch_again_from_a_new_state_db, .runs = 6)
{
    write_history(100);
    one_node.in_steps = true;
    node_tasks(one_node.node)->work_budget = 1;
    watch_all(&clients[0], &subjects[0], 20);
    for (int i = 0; i < _i; i++) {
        one_node_iteration();
    }
    one_node.in_steps = false;
    one_node.statedb->generation++;
    settle();
    ck_assert(subjects[0].is_in);
}

#define LARGE_BYTES 600

static void count_large_previous(void *n, struct watcher *w,
                                 const struct event_batch *batch)
{
    Etcdserverpb__WatchResponse *rs = etcdserverpb__watch_response__unpack(
        nullptr, batch->packed.size, batch->packed.data);

    (void)w;
    for (size_t i = 0; i < rs->n_events; i++) {
        const Mvccpb__KeyValue *previous = rs->events[i]->prev_kv;

        *(size_t *)n +=
            previous != nullptr && previous->value.len == LARGE_BYTES;
    }
    etcdserverpb__watch_response__free_unpacked(rs, nullptr);
}

static void propose_put(struct fake_write *x, const char *key, size_t size)
{
    static uint8_t value[LARGE_BYTES];

    one_node_propose(
        x, PUT_COMMAND(.key = text_bytes(key), .value = {size, value}));
}

/* subjects[0] watches all keys from "a" on, with prev_kv. */
static void watch_previous_values(void)
{
    subjects[0].watcher.from = slice_of_text("a");
    subjects[0].watcher.next = revision_now() + 1;
    subjects[0].watcher.options.prev_kv = true;
    subjects[0].is_in = true;
    hub_add(&clients[0].stream, &subjects[0].watcher);
}

enum {
    READS,
    IS_JOINED, /* by a watcher without a pin, which misses the same events */
    /* In the remaining cases, the watcher must not delay the compaction. */
    STOPS_READING,
    HAS_NO_MEMORY,
    LOSES_ITS_PIN, /* as when a snapshot replaces the store */
    LAGS_TOO_FAR,
};

/* The delete of a range does not wait for cold values. The compaction is
 * applied in the same event loop iteration. It is at the revision before the
 * delete, at the delete, or after it. */
TEST(watcher_gets_a_cold_previous_value_although_a_compaction_follows,
     .runs = 3 * (LAGS_TOO_FAR + 1))
{
    int fate = _i / 3, offset = _i % 3;
    struct kv *kv = applier_kv(one_node.applier);
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__Compact compact = PAWL__COMMAND__V1__COMPACT__INIT;
    Pawl__Command__V1__Command deletion = cmd;
    Etcdserverpb__DeleteRangeRequest range =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    struct fake_write writes[4] = {};
    size_t n = 0;

    node_unlisten(one_node.node, record_changes, nullptr);
    new_hub(one_node.node, count_large_previous, &n);
    kv_set_cache_max(kv, 1);
    propose_put(&writes[0], "a", LARGE_BYTES);
    one_node_until(kv_is_cold(kv, slice_of_text("a")));
    watch_previous_values();
    compact.revision = revision_now() + offset;
    range.key = bytes_of(slice_of_text("a"));
    range.range_end = bytes_of(slice_of_text("b"));
    deletion.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    deletion.delete_range = &range;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_COMPACT;
    cmd.compact = &compact;
    one_node_propose(&writes[1], &deletion);
    propose_put(&writes[2], "b", 1);
    one_node_propose(&writes[3], &cmd);
    one_node_until(subjects[0].watcher.is_pinned || n > 0);
    ck_assert(writes[3].done && writes[3].st == ST_OK);
    ck_assert((kv_removable(kv) == compact.revision) == (offset == 0));
    clients[0].is_full = fate == STOPS_READING;
    set_space(&clients[0], fate == HAS_NO_MEMORY ? 0 : UNLIMITED_BYTES);
    if (fate == IS_JOINED) {
        subjects[1].from[0] = 'a';
        subjects[1].watcher.options.prev_kv = true;
        watch_all(&clients[1], &subjects[1], subjects[0].watcher.next);
    } else if (fate == LOSES_ITS_PIN) {
        kv_unpin(&subjects[0].watcher.pin);
    } else if (fate == LAGS_TOO_FAR) {
        kv_skip_to(kv, revision_now() + 10000);
    }
    if (fate != STOPS_READING && fate != HAS_NO_MEMORY) {
        one_node_until(all_are_current());
        ck_assert(subjects[0].is_in ==
                  (fate <= IS_JOINED || (fate == LOSES_ITS_PIN && offset < 2)));
    }
    ck_assert(fate > IS_JOINED || n == 1u + (fate == IS_JOINED && offset == 0));
    one_node_until(kv_is_trimmed(kv)); /* the pin has ended */
    node_listen(one_node.node, record_changes, nullptr);
}

static void set_flag(void *flag)
{
    *(bool *)flag = true;
}

static enum catchup_result step_until_result(struct catchup *cu)
{
    enum catchup_result result;

    do {
        result = catchup_step(cu, &(struct event_batch){}, &(size_t){});
    } while (result == CATCHUP_MORE);
    return result;
}

/* The missing row must not count as corruption, or be requested again. */
TEST(previous_value_may_be_compacted_while_it_is_fetched)
{
    bool is_fetched = false;
    const struct catchup_config config = {.history = one_node.history,
                                          .applier = one_node.applier,
                                          .from = slice_of_text("a"),
                                          .first = 3,
                                          .last = 3,
                                          .options.prev_kv = true,
                                          .on_fetched = set_flag,
                                          .context = &is_fetched};
    struct catchup *first = catchup_new(&config), *next = catchup_new(&config);

    one_node_put("a", "2", 0);
    one_node_put("a", "3", 0);
    one_node_pass_ms(3000);
    ck_assert(sql_execute(one_node.statedb->writer,
                          "DELETE FROM revisions WHERE mod_revision = 2"));
    ck_assert_int_eq(step_until_result(first), CATCHUP_FETCHING);
    kv_load_compacted(applier_kv(one_node.applier), 3);
    ck_assert_int_eq(step_until_result(next), CATCHUP_BATCH);
    one_node_until(is_fetched);
    ck_assert_int_eq(step_until_result(first), CATCHUP_OUTDATED);
    catchup_free(first);
    catchup_free(next);
}

TEST(search_for_previous_values_skips_an_entry_that_cannot_be_decoded)
{
    const struct raft_entry e[2] = {
        {.type = RAFT_ENTRY_COMMAND, .size = 1, .data = (uint8_t[]){0xff}}};

    watch_previous_values();
    ck_assert_uint_eq(previous_want_ahead(applier_kv(one_node.applier), e, 1),
                      1);
}

#define COLD_KEYS 32

/*
 * Put several keys at once, and wait until their values are cold. Returns the
 * number of fetches that the entries have waited for. No watcher falls behind.
 */
static size_t put_cold_keys(struct kvhistory *history)
{
    struct kv *kv = applier_kv(one_node.applier);
    struct fake_write writes[COLD_KEYS];
    size_t n_fetches = 0;
    char key[8];

    for (unsigned i = 0; i < COLD_KEYS; i++) {
        snprintf(key, sizeof(key), "k%u", i);
        propose_put(&writes[i], key, LARGE_BYTES);
    }
    while (!writes[COLD_KEYS - 1].done) {
        one_node_until(writes[COLD_KEYS - 1].done || kv_is_waiting(kv) ||
                       !all_are_current());
        ck_assert(all_are_current());
        n_fetches += kv_is_waiting(kv);
        kvhistory_fetch_for_entry(history, kv);
        one_node_until(
            (kvhistory_supply_entry(history, kv), !kv_is_waiting(kv)));
    }
    one_node_until(kv_cache_stats(kv).bytes == 0);
    return n_fetches;
}

TEST(watcher_stays_current_and_one_fetch_gets_many_cold_previous_values)
{
    struct kvhistory *history =
        kvhistory_new(one_node.base, one_node.statedb, STATEDB_FOR_ENTRIES, 1,
                      node_tasks(one_node.node));
    size_t n = 0;

    node_unlisten(one_node.node, record_changes, nullptr);
    new_hub(one_node.node, count_large_previous, &n);
    kv_set_cache_max(applier_kv(one_node.applier), 1);
    ck_assert_uint_eq(put_cold_keys(history), 0);
    watch_previous_values();
    ck_assert_uint_eq(put_cold_keys(history), 1);
    ck_assert_uint_eq(n, COLD_KEYS);
    hub_remove(&subjects[0].watcher);
    subjects[0].is_in = false;
    ck_assert_uint_eq(put_cold_keys(history), 0);
    kvhistory_free(history);
    node_listen(one_node.node, record_changes, nullptr);
}

static size_t n_batches;

/* A batch is marked when it is sent first. Its last byte is part of a value. */
static void count_batches(void *n, struct watcher *w,
                          const struct event_batch *batch)
{
    uint8_t *last =
        (uint8_t *)(uintptr_t)batch->packed.data + batch->packed.size - 1;

    (void)w;
    n_batches += *last != 0x7f;
    *last = 0x7f;
    ++*(size_t *)n;
}

TEST(watchers_that_miss_the_same_events_share_one_batch)
{
    size_t n = 0;

    write_history(100);
    new_hub(one_node.node, count_batches, &n);
    for (size_t i = 0; i < WATCHERS; i++) {
        watch_all(&clients[i % CLIENTS], &subjects[i], 5);
    }
    one_node_until(all_are_current());
    ck_assert_uint_eq(n, WATCHERS);
    ck_assert_uint_eq(n_batches, 1);
}

/* Two clients share a reader, and nothing is sent yet. */
static void share_a_reader(void)
{
    write_history(100);
    one_node.in_steps = true;
    watch_all(&clients[0], &subjects[0], 5);
    watch_all(&clients[1], &subjects[1], 5);
    one_node_until(clients[1].stream.reader != nullptr);
    ck_assert_ptr_eq(clients[0].stream.reader, clients[1].stream.reader);
}

static void expect_events_for_the_second_only(void)
{
    one_node_until(subjects[1].covered == revision_now() &&
                   clients[0].stream.reader == nullptr);
    ck_assert_uint_eq(subjects[0].n, 0);
    ck_assert_uint_eq(clients[0].memory.used, clients[0].others);
}

TEST(H5_watcher_catches_up_if_the_first_watcher_of_its_reader_is_removed)
{
    share_a_reader();
    hub_remove(&subjects[0].watcher);
    expect_events_for_the_second_only();
}

TEST(H5_watcher_catches_up_if_the_first_watcher_of_its_reader_has_no_space)
{
    share_a_reader();
    clients[0].is_full = true;
    expect_events_for_the_second_only();
}

TEST(H5_watcher_catches_up_if_the_first_watcher_of_its_reader_has_no_memory)
{
    share_a_reader();
    set_space(&clients[0], 0);
    expect_events_for_the_second_only();
}

TEST(H5_batch_above_the_share_is_dropped_and_read_again_later)
{
    write_history(100);
    set_space(&clients[0], 100);
    watch_all(&clients[0], &subjects[0], 5);
    watch_all(&clients[0], &subjects[1], 6);
    one_node_until(clients[0].n_rejected > 0);
    one_node_pass_ms(200);
    ck_assert_uint_eq(clients[0].n_rejected, 1); /* it does not spin */
    ck_assert_uint_eq(subjects[0].n, 0);
    hub_resume(&clients[0].stream); /* It is the turn of the next watcher. */
    one_node_until(clients[0].n_rejected == 2);
    ck_assert_ptr_eq(clients[0].last_rejected, &subjects[1].watcher);
    settle();
}

TEST(watcher_of_unchanged_keys_becomes_synced_without_a_reader)
{
    snprintf(subjects[0].from, sizeof(subjects[0].from), "x");
    snprintf(subjects[1].from, sizeof(subjects[1].from), "x");
    watch_all(&clients[0], &subjects[0], revision_now() + 1);
    write_history(100);
    clients[1].is_full = true;
    watch_all(&clients[1], &subjects[1], 5);
    one_node_until(all_are_current());
}

/* ---- snapshots ----------------------------------------------------------- */

static void put_at(struct three_nodes *w, raft_id at, const char *value)
{
    ck_assert_int_eq(three_nodes_apply(w, at,
                                       PUT_COMMAND(.key = text_bytes("k"),
                                                   .value = text_bytes(value))),
                     ST_OK);
}

/* Install a snapshot of one member on another. */
static void install(struct three_nodes *w, raft_id from, raft_id to)
{
    struct raft *r = node_raft(w->members[from - 1].node);
    struct applier *loaded = applier_new();
    struct arena arena;
    struct apply_result out;
    struct raft_snapshot s;

    arena_init(&arena);
    for (raft_index i = 1; i <= raft_last_applied(r); i++) {
        applier_apply(loaded, raft_entry_at(r, i), &arena, &out);
    }
    arena_release(&arena);
    s = (struct raft_snapshot){.index = applier_index(loaded),
                               .term = applier_term(loaded),
                               .checksum = applier_checksum(loaded)};
    s.configuration = *raft_configuration_at(r, s.index);
    ck_assert_int_eq(node_restore_begin(w->members[to - 1].node, &s), RAFT_OK);
    node_restore_end(w->members[to - 1].node, true, loaded);
    applier_free(loaded);
}

static void watch_k(struct subject *s, int64_t next)
{
    s->is_in = true;
    s->watcher.from = slice_of_text("k");
    s->watcher.to = slice_of_text("l");
    s->watcher.next = next;
    hub_add(&clients[0].stream, &s->watcher);
}

TEST(H6_changes_in_an_installed_snapshot_are_sent)
{
    struct three_nodes *w = three_nodes_new();
    struct subject *now = &subjects[0], *later = &subjects[1];
    raft_id leader, requester;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    new_hub(w->members[requester - 1].node, send_events, nullptr);
    put_at(w, leader, "2");
    watch_k(now, 3);
    watch_k(later, 5);
    three_nodes_isolate(w, requester, true);
    put_at(w, leader, "3");
    put_at(w, leader, "4");
    install(w, leader, requester);
    three_nodes_settle(w);
    ck_assert_uint_eq(now->n, 2);
    ck_assert_str_eq(now->seen[0].value, "3");
    ck_assert_str_eq(now->seen[1].value, "4");
    three_nodes_isolate(w, requester, false);
    three_nodes_pass_ms(w, 3000);
    put_at(w, three_nodes_leader_of(w, requester), "5");
    ck_assert(now->n == 3 && later->n == 1);
    ck_assert_int_eq(later->seen[0].mod_revision, 5);
    new_hub(one_node.node, send_events, nullptr);
    three_nodes_free(w);
}

static void count_events(void *n, struct watcher *w,
                         const struct event_batch *batch)
{
    (void)w;
    *(size_t *)n += batch->n;
}

TEST(events_for_very_many_watchers_take_several_iterations)
{
    enum { MANY = 20000, PUTS = 40 };
    static struct subject many[MANY];
    static struct fake_write writes[PUTS];
    static size_t n;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;

    new_hub(one_node.node, count_events, &n);
    for (size_t i = 0; i < MANY; i++) {
        many[i].watcher.from = slice_of_text("k");
        many[i].watcher.next = revision_now() + 1;
        hub_add(&clients[0].stream, &many[i].watcher);
    }
    put.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"k"};
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &put;
    for (size_t i = 0; i < PUTS; i++) {
        one_node_propose(&writes[i], &cmd);
    }
    one_node.in_steps = true;
    one_node_until(n > 0);
    ck_assert_uint_lt(n, MANY * PUTS / 2);
    one_node_until(n == MANY * PUTS);
}

TEST(H5_revision_with_too_many_matches_to_list_loses_no_event)
{
    enum { MANY = 510 }; /* its square exceeds MATCHED_MAX */
    static struct subject many[MANY];
    size_t n = 0;

    new_hub(one_node.node, count_events, &n);
    for (int i = 0; i < MANY; i++) {
        snprintf(many[i].from, sizeof(many[i].from), "%d", i);
        one_node_put(arena_printf(&one_node.arena, "k%d", i), "", 0);
    }
    for (struct subject *s = many; s < many + MANY; s++) {
        s->watcher.from = slice_of_text(s->from); /* each range has all keys */
        s->watcher.next = revision_now() + 1;
        hub_add(&clients[0].stream, &s->watcher);
    }
    one_node_delete("k", "l");
    wait_until(n == (size_t)MANY * MANY, one_node_pass_ms(50));
}

/* An unsynced watcher reads incrementally. */
static void count_missed_events(void *n, struct watcher *w,
                                const struct event_batch *batch)
{
    ck_assert(w->state != WATCHER_SYNCED || !w->options.prev_kv);
    count_events(n, w, batch);
}

TEST(events_with_many_large_values_are_not_built_at_once)
{
    enum { LARGE_KEYS = 5 };
    static uint8_t large[1 << 20];
    static struct fake_write writes[LARGE_KEYS + 1];
    size_t n = 0;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest erase =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    node_unlisten(one_node.node, record_changes, nullptr);
    new_hub(one_node.node, count_missed_events, &n);
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &put;
    put.value = (ProtobufCBinaryData){sizeof(large), large};
    for (int i = 0; i < LARGE_KEYS; i++) {
        uint8_t key = (uint8_t)('a' + i);

        put.key = (ProtobufCBinaryData){1, &key};
        one_node_propose(&writes[i], &cmd);
        one_node_until(writes[i].done);
    }
    for (size_t i = 0; i < 2; i++) {
        subjects[i].watcher.from = slice_of_text("a");
        subjects[i].watcher.next = revision_now() + 1;
        subjects[i].watcher.options.prev_kv = i == 0;
        hub_add(&clients[0].stream, &subjects[i].watcher);
    }
    erase.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"a"};
    erase.range_end = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"z"};
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    cmd.delete_range = &erase;
    one_node_propose(&writes[LARGE_KEYS], &cmd);
    one_node_until(n == 2 * LARGE_KEYS);
    node_listen(one_node.node, record_changes, nullptr);
}

/* gRPC clients reject a message above 4 MiB, and do so again when they resume.
 */
static void check_size_of_events(void *n, struct watcher *w,
                                 const struct event_batch *batch)
{
    struct subject *s = (struct subject *)w;
    Etcdserverpb__WatchResponse *rs = etcdserverpb__watch_response__unpack(
        nullptr, batch->packed.size, batch->packed.data);
    int64_t first = rs->events[0]->kv->mod_revision;

    ck_assert_uint_eq(rs->n_events, batch->n);
    ck_assert_int_eq(first, s->covered + 1);
    ck_assert_int_eq(rs->events[batch->n - 1]->kv->mod_revision,
                     batch->revision);
    ck_assert(first == batch->revision || batch->packed.size < (4 << 20) - 100);
    s->covered = batch->revision;
    count_events(n, w, batch);
    etcdserverpb__watch_response__free_unpacked(rs, nullptr);
}

/* Small and large revisions, and a delete whose events have more than 4 MiB. */
TEST(several_revisions_in_one_batch_stay_below_4_mib)
{
    enum { PUTS = 11 };
    static uint8_t large[1 << 20];
    static struct fake_write writes[PUTS + 1];
    size_t n = 0;
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest erase =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    node_unlisten(one_node.node, record_changes, nullptr);
    new_hub(one_node.node, check_size_of_events, &n);
    subjects[0].covered = revision_now();
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &put;
    for (int i = 0; i < PUTS; i++) {
        uint8_t key = (uint8_t)('a' + i);

        put.key = (ProtobufCBinaryData){1, &key};
        put.value =
            (ProtobufCBinaryData){i % 2 == 0 ? 1 : sizeof(large), large};
        one_node_propose(&writes[i], &cmd);
        one_node_until(writes[i].done);
    }
    erase.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"a"};
    erase.range_end = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"z"};
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    cmd.delete_range = &erase;
    one_node_propose(&writes[PUTS], &cmd);
    one_node_until(writes[PUTS].done);
    one_node_pass_ms(1000);
    subjects[0].watcher.from = slice_of_text("a");
    subjects[0].watcher.next = subjects[0].covered + 1;
    subjects[0].watcher.options.prev_kv = true;
    hub_add(&clients[0].stream, &subjects[0].watcher);
    one_node_until(n == 2 * PUTS);
    node_listen(one_node.node, record_changes, nullptr);
}

int main(void)
{
    return suite_run(setup, teardown);
}
