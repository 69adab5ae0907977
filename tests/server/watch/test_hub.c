/*
 * test_hub.c - random watchers, writes and slow clients: each watcher receives
 * the changes of its keys exactly once, in order, and whole revisions. A
 * listener of the test records all changes, to compare with.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/state/applier.h"
#include "server/watch/hub.h"
#include "tests/server/one_node.h"
#include "tests/server/suite.h"
#include "tests/server/three_nodes.h"

#define KEYS 60u
#define WATCHERS 40u
#define CHANGES_MAX 40000

struct seen {
    int64_t mod_revision, sub; /* sub: unknown to watchers */
    bool deleted;
    char key[8], value[12], previous[12];
};

struct subject {
    struct watcher watcher; /* first */
    bool is_in, has_room;
    int64_t start, covered; /* revisions; it received all up to covered */
    int64_t compacted;
    char from[8], to[12];
    struct seen *seen;
    size_t n;
    unsigned place; /* order of the first batches; 0: none yet */
};

static struct seen *all_changes;
static size_t n_all_changes;
static unsigned n_places;
static struct subject subjects[WATCHERS];
static struct hub *hub;
static struct rng rng;
static void (*after_compacted)(void); /* called once; or NULL */

static struct slice slice(const char *text)
{
    return (struct slice){(const uint8_t *)text, strlen(text)};
}

static void copy_text(char *to, size_t size, const void *data, size_t n)
{
    ck_assert_uint_lt(n, size);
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

        ck_assert_uint_lt(n_all_changes, CHANGES_MAX);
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

static bool has_room(void *context, struct watcher *w)
{
    (void)context;
    return ((struct subject *)w)->has_room;
}

static void record_event(struct subject *s, const Mvccpb__Event *e)
{
    struct seen *seen = &s->seen[s->n++];

    ck_assert_uint_lt(s->n, CHANGES_MAX);
    *seen = (struct seen){.mod_revision = e->kv->mod_revision};
    seen->deleted = e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
    copy_text(seen->key, sizeof(seen->key), e->kv->key.data, e->kv->key.len);
    copy_text(seen->value, sizeof(seen->value), e->kv->value.data,
              e->kv->value.len);
    if (e->prev_kv != NULL) {
        copy_text(seen->previous, sizeof(seen->previous),
                  e->prev_kv->value.data, e->prev_kv->value.len);
    }
}

static void send_events(void *context, struct watcher *w,
                        const struct event_batch *batch)
{
    struct subject *s = (struct subject *)w;
    Etcdserverpb__WatchResponse *rs = etcdserverpb__watch_response__unpack(
        NULL, batch->packed.size, batch->packed.data);

    (void)context;
    ck_assert(s->is_in && s->has_room);
    ck_assert_ptr_nonnull(rs);
    ck_assert_uint_eq(rs->n_events, batch->n);
    for (size_t i = 0; i < rs->n_events; i++) {
        int64_t revision = rs->events[i]->kv->mod_revision;

        ck_assert_int_gt(revision, s->covered); /* no revision is split */
        ck_assert_int_le(revision, batch->revision);
        record_event(s, rs->events[i]);
    }
    s->covered = batch->revision;
    s->place = s->place > 0 ? s->place : ++n_places;
    etcdserverpb__watch_response__free_unpacked(rs, NULL);
}

static void on_compacted(void *context, struct watcher *w, int64_t compacted)
{
    void (*after)(void) = after_compacted;

    (void)context;
    ((struct subject *)w)->is_in = false;
    ((struct subject *)w)->compacted = compacted;
    after_compacted = NULL;
    if (after != NULL) {
        after();
    }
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
        ck_assert_msg(at < s->n, "%lld is missing in [%s, %s) from %lld on",
                      (long long)h->mod_revision, s->from, s->to,
                      (long long)s->start);
        ck_assert_int_eq(got->mod_revision, h->mod_revision);
        ck_assert_str_eq(got->key, h->key);
        ck_assert_str_eq(got->value, h->value);
        ck_assert(got->deleted == h->deleted);
        ck_assert_str_eq(got->previous,
                         s->watcher.options.prev_kv ? h->previous : "");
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

    *s = (struct subject){.seen = seen, .is_in = true, .has_room = true};
    random_key(s->from);
    snprintf(s->to, sizeof(s->to), "%s!", s->from); /* the key alone */
    if (kind == 1) {
        s->to[0] = '\0';
    } else if (kind == 2) {
        snprintf(s->to, sizeof(s->to), "%02u",
                 (int)strtol(s->from, NULL, 10) + 10);
    }
    s->watcher.from = slice(s->from);
    s->watcher.to = s->to[0] != '\0' ? slice(s->to) : (struct slice){NULL, 0};
    s->watcher.options.prev_kv = below(2) == 0;
    s->watcher.options.no_put = below(5) == 0;
    s->watcher.options.no_delete = below(5) == 0;
    s->start = revision_now() + 1;
    if (below(2) == 0) {
        s->start = 1 + below((unsigned)revision_now() + 20);
    }
    s->watcher.next = s->start;
    hub_add(hub, &s->watcher);
}

static void change_a_subject(void)
{
    struct subject *s = &subjects[below(WATCHERS)];

    if (!s->is_in) {
        add_subject(s);
    } else if (below(10) == 0) {
        hub_remove(&s->watcher);
        s->is_in = false;
    } else {
        s->has_room = !s->has_room;
        if (s->has_room) {
            hub_resume(&s->watcher);
        }
    }
}

static void change_a_key(void)
{
    static struct one_node_write writes[64];
    static unsigned next, value;
    struct one_node_write *x = &writes[next++ % 64];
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
        erase.range_end = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t) "9"};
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
        if (subjects[i].is_in && subjects[i].watcher.state != WATCHER_CURRENT) {
            return false;
        }
    }
    return true;
}

static void settle(void)
{
    for (size_t i = 0; i < WATCHERS; i++) {
        subjects[i].has_room = true;
    }
    hub_resume_all(hub);
    one_node_pass_ms(200);
    one_node_until(all_are_current());
    qsort(all_changes, n_all_changes, sizeof(*all_changes), compare_seen);
    for (size_t i = 0; i < WATCHERS; i++) {
        if (subjects[i].is_in) {
            check_subject(&subjects[i], hub_revision(hub));
        }
    }
}

static struct hub *new_hub(size_t catchups_max)
{
    const struct hub_config config = {
        .base = one_node.base,
        .node = one_node.node,
        .history = one_node.history,
        .catchups_max = catchups_max,
        .has_room = has_room,
        .send = send_events,
        .on_compacted = on_compacted,
    };

    return hub_new(&config);
}

static void setup(void)
{
    one_node_setup_with_state();
    hub = new_hub(0);
    all_changes = mem_alloc(CHANGES_MAX, sizeof(*all_changes));
    n_all_changes = 0;
    node_listen(one_node.node, record_changes, NULL);
    for (size_t i = 0; i < WATCHERS; i++) {
        subjects[i] = (struct subject){
            .seen = mem_alloc(CHANGES_MAX, sizeof(struct seen))};
    }
}

static void teardown(void)
{
    node_unlisten(one_node.node, record_changes, NULL);
    hub_free(hub);
    for (size_t i = 0; i < WATCHERS; i++) {
        free(subjects[i].seen);
    }
    free(all_changes);
    one_node_teardown();
}

static void run(uint64_t seed, size_t delete_at_once_max)
{
    rng_init(&rng, seed);
    applier_set_steps(one_node.applier, delete_at_once_max, 1000);
    for (unsigned i = 0; i < 6000; i++) {
        change_a_key();
        if (below(3) == 0) {
            change_a_subject();
        }
        if (below(20) == 0) {
            one_node_round();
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

START_TEST(H5_each_watcher_receives_its_events_once_and_in_order)
{
    run(1, 100);
}
END_TEST

/* Every delete of a range is written in steps, while newer revisions are
 * applied. */
START_TEST(H5_H8_events_are_complete_while_deletes_are_pending)
{
    run(2, 0);
}
END_TEST

START_TEST(H5_watcher_of_compacted_revisions_is_removed)
{
    struct subject *s = &subjects[0];

    rng_init(&rng, 3);
    for (int i = 0; i < 100; i++) {
        change_a_key();
    }
    one_node_pass_ms(200);
    add_subject(s);
    hub_remove(&s->watcher);
    s->watcher = (struct watcher){.from = slice("0"), .next = 5};
    hub_add(hub, &s->watcher);
    s->has_room = false;
    one_node_round();
    ck_assert_int_eq(s->watcher.state, WATCHER_BLOCKED);
    kv_load_compacted(applier_kv(one_node.applier), 20);
    s->has_room = true;
    hub_resume(&s->watcher);
    one_node_until(!s->is_in);
    ck_assert_int_eq(s->compacted, 20);
    ck_assert_uint_eq(s->n, 0);
}
END_TEST

/* 32 of them read. Others receive what one of these has read, before all have.
 */
START_TEST(watchers_of_one_key_receive_missed_events_together)
{
    unsigned first = WATCHERS;

    rng_init(&rng, 4);
    n_places = 0;
    for (int i = 0; i < 100; i++) {
        change_a_key();
    }
    one_node_pass_ms(1000);
    for (size_t i = 0; i < WATCHERS; i++) {
        struct subject *s = &subjects[i];

        s->is_in = s->has_room = true;
        s->start = s->watcher.next = 5;
        snprintf(s->from, sizeof(s->from), "0");
        s->watcher.from = slice(s->from);
        hub_add(hub, &s->watcher);
    }
    settle();
    for (size_t i = 32; i < WATCHERS; i++) {
        first = subjects[i].place < first ? subjects[i].place : first;
    }
    ck_assert_uint_lt(first, subjects[31].place);
}
END_TEST

/* ---- watchers that wait for a catch-up ----------------------------------- */

/* Each has its own range, so none receives what another one has read. */
static void watch_all_from(struct subject *s, int64_t start)
{
    s->is_in = s->has_room = true;
    s->start = s->watcher.next = start;
    snprintf(s->to, sizeof(s->to), "z%d", (int)(s - subjects));
    s->watcher.from = slice(s->from);
    s->watcher.to = slice(s->to);
    hub_add(hub, &s->watcher);
}

static struct subject *const reader = &subjects[0],
                             *const second = &subjects[1],
                             *const third = &subjects[2];

/* One watcher reads, and two wait. The fourth is compacted: its callback is
 * called just then. */
static void check_third_catches_up(void (*disturb)(void))
{
    hub_free(hub);
    hub = new_hub(1);
    rng_init(&rng, 5);
    for (int i = 0; i < 100; i++) {
        change_a_key();
    }
    one_node_pass_ms(1000);
    kv_load_compacted(applier_kv(one_node.applier), 3);
    watch_all_from(reader, 20);
    watch_all_from(second, 5);
    watch_all_from(third, 20);
    watch_all_from(&subjects[3], 2);
    after_compacted = disturb;
    one_node_until(third->watcher.state == WATCHER_CURRENT);
    ck_assert_int_eq(third->covered, revision_now());
}

static void remove_both(void)
{
    ck_assert_int_eq(third->watcher.state, WATCHER_WAITING);
    hub_remove(&reader->watcher);
    hub_remove(&second->watcher);
}

static void compact_second(void)
{
    ck_assert_int_eq(third->watcher.state, WATCHER_WAITING);
    kv_load_compacted(applier_kv(one_node.applier), 10);
}

static void stall_both(void)
{
    ck_assert_int_eq(third->watcher.state, WATCHER_WAITING);
    reader->has_room = second->has_room = false;
}

START_TEST(H5_waiting_watcher_catches_up_if_those_before_it_are_removed)
{
    check_third_catches_up(remove_both);
}
END_TEST

START_TEST(H5_waiting_watcher_catches_up_if_the_one_before_it_is_compacted)
{
    check_third_catches_up(compact_second);
}
END_TEST

START_TEST(H5_waiting_watcher_catches_up_if_other_clients_do_not_read)
{
    check_third_catches_up(stall_both);
}
END_TEST

/* ---- snapshots ----------------------------------------------------------- */

static void put_at(struct three_nodes *w, raft_id at, const char *value)
{
    struct three_nodes_write put;

    three_nodes_start_put(w, at, &put, "k", value);
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
    arena_release(&put.arena);
}

/* Install a snapshot of one member on another. */
static void install(struct three_nodes *w, raft_id from, raft_id to)
{
    struct raft *r = node_raft(w->members[from - 1].node);
    struct applier *loaded = applier_new();
    struct arena arena;
    struct applied out;
    struct raft_snapshot s;

    arena_init(&arena);
    for (raft_index i = 1; i <= raft_last_applied(r); i++) {
        applier_apply(loaded, raft_entry_at(r, i), &arena, &out);
    }
    arena_release(&arena);
    s = (struct raft_snapshot){.index = applier_index(loaded),
                               .term = applier_term(loaded)};
    s.configuration = *raft_configuration_at(r, s.index);
    ck_assert_int_eq(node_restore_begin(w->members[to - 1].node, &s), RAFT_OK);
    node_restore_end(w->members[to - 1].node, true, loaded);
    applier_free(loaded);
}

static void watch_k(struct hub *h, struct subject *s, int64_t next)
{
    s->is_in = s->has_room = true;
    s->watcher.from = slice("k");
    s->watcher.to = slice("l");
    s->watcher.next = next;
    hub_add(h, &s->watcher);
}

START_TEST(H6_changes_in_an_installed_snapshot_are_sent)
{
    struct three_nodes *w = three_nodes_new();
    struct hub_config config = {.base = one_node.base,
                                .has_room = has_room,
                                .send = send_events,
                                .on_compacted = on_compacted};
    struct subject *now = &subjects[0], *later = &subjects[1];
    struct hub *h;
    raft_id leader, asker;

    three_nodes_elect(w);
    leader = three_nodes_leader_of(w, 1);
    asker = three_nodes_follower_of(leader);
    config.node = w->members[asker - 1].node;
    h = hub_new(&config);
    put_at(w, leader, "2");
    watch_k(h, now, 3);
    watch_k(h, later, 5);
    three_nodes_isolate(w, asker, true);
    put_at(w, leader, "3");
    put_at(w, leader, "4");
    install(w, leader, asker);
    one_node_until(now->n == 2);
    ck_assert_str_eq(now->seen[0].value, "3");
    ck_assert_str_eq(now->seen[1].value, "4");
    three_nodes_isolate(w, asker, false);
    three_nodes_pass_ms(w, 3000);
    put_at(w, three_nodes_leader_of(w, asker), "5");
    one_node_until(now->n == 3 && later->n == 1);
    ck_assert_int_eq(later->seen[0].mod_revision, 5);
    hub_free(h);
    three_nodes_free(w);
}
END_TEST

static void count_events(void *n, struct watcher *w,
                         const struct event_batch *batch)
{
    (void)w;
    *(size_t *)n += batch->n;
}

START_TEST(events_for_very_many_watchers_take_several_rounds)
{
    enum { MANY = 20000, PUTS = 40 };
    static struct subject many[MANY];
    static struct one_node_write writes[PUTS];
    size_t n = 0;
    const struct hub_config config = {
        .base = one_node.base,
        .node = one_node.node,
        .history = one_node.history,
        .context = &n,
        .has_room = has_room,
        .send = count_events,
    };
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;

    hub_free(hub);
    hub = hub_new(&config);
    for (size_t i = 0; i < MANY; i++) {
        many[i].has_room = true;
        many[i].watcher.from = slice("k");
        many[i].watcher.next = revision_now() + 1;
        hub_add(hub, &many[i].watcher);
    }
    put.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t) "k"};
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
END_TEST

/* A watcher that is behind reads in steps, and only one builds a large batch.
 */
static void count_missed_events(void *n, struct watcher *w,
                                const struct event_batch *batch)
{
    ck_assert(w->state != WATCHER_CURRENT || !w->options.prev_kv);
    count_events(n, w, batch);
}

START_TEST(events_with_many_large_values_are_not_built_at_once)
{
    enum { LARGE_KEYS = 5 };
    static uint8_t large[1 << 20];
    static struct one_node_write writes[LARGE_KEYS + 1];
    size_t n = 0;
    const struct hub_config config = {
        .base = one_node.base,
        .node = one_node.node,
        .history = one_node.history,
        .context = &n,
        .has_room = has_room,
        .send = count_missed_events,
    };
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest erase =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    node_unlisten(one_node.node, record_changes, NULL);
    hub_free(hub);
    hub = hub_new(&config);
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
        subjects[i].has_room = true;
        subjects[i].watcher.from = slice("a");
        subjects[i].watcher.next = revision_now() + 1;
        subjects[i].watcher.options.prev_kv = i == 0;
        hub_add(hub, &subjects[i].watcher);
    }
    erase.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t) "a"};
    erase.range_end = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t) "z"};
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    cmd.delete_range = &erase;
    one_node_propose(&writes[LARGE_KEYS], &cmd);
    one_node_until(n == 2 * LARGE_KEYS);
    node_listen(one_node.node, record_changes, NULL);
}
END_TEST

/* gRPC clients refuse a message above 4 MiB, and do so again when they resume.
 */
static void check_size_of_events(void *n, struct watcher *w,
                                 const struct event_batch *batch)
{
    struct subject *s = (struct subject *)w;
    Etcdserverpb__WatchResponse *rs = etcdserverpb__watch_response__unpack(
        NULL, batch->packed.size, batch->packed.data);
    int64_t first = rs->events[0]->kv->mod_revision;

    ck_assert_uint_eq(rs->n_events, batch->n);
    ck_assert_int_eq(first, s->covered + 1);
    ck_assert_int_eq(rs->events[batch->n - 1]->kv->mod_revision,
                     batch->revision);
    ck_assert(first == batch->revision || batch->packed.size < (4 << 20) - 100);
    s->covered = batch->revision;
    count_events(n, w, batch);
    etcdserverpb__watch_response__free_unpacked(rs, NULL);
}

/* Small and large revisions, and a delete whose events have more than 4 MiB. */
START_TEST(several_revisions_in_one_batch_stay_below_4_mib)
{
    enum { PUTS = 11 };
    static uint8_t large[1 << 20];
    static struct one_node_write writes[PUTS + 1];
    size_t n = 0;
    const struct hub_config config = {
        .base = one_node.base,
        .node = one_node.node,
        .history = one_node.history,
        .context = &n,
        .has_room = has_room,
        .send = check_size_of_events,
    };
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest erase =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    node_unlisten(one_node.node, record_changes, NULL);
    hub_free(hub);
    hub = hub_new(&config);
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
    erase.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t) "a"};
    erase.range_end = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t) "z"};
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    cmd.delete_range = &erase;
    one_node_propose(&writes[PUTS], &cmd);
    one_node_until(writes[PUTS].done);
    one_node_pass_ms(1000);
    subjects[0].has_room = true;
    subjects[0].watcher.from = slice("a");
    subjects[0].watcher.next = subjects[0].covered + 1;
    subjects[0].watcher.options.prev_kv = true;
    hub_add(hub, &subjects[0].watcher);
    one_node_until(n == 2 * PUTS);
    node_listen(one_node.node, record_changes, NULL);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        H6_changes_in_an_installed_snapshot_are_sent,
        H5_each_watcher_receives_its_events_once_and_in_order,
        H5_H8_events_are_complete_while_deletes_are_pending,
        H5_watcher_of_compacted_revisions_is_removed,
        watchers_of_one_key_receive_missed_events_together,
        H5_waiting_watcher_catches_up_if_those_before_it_are_removed,
        H5_waiting_watcher_catches_up_if_the_one_before_it_is_compacted,
        H5_waiting_watcher_catches_up_if_other_clients_do_not_read,
        events_for_very_many_watchers_take_several_rounds,
        events_with_many_large_values_are_not_built_at_once,
        several_revisions_in_one_batch_stay_below_4_mib,
    };

    return suite_run_with("hub", tests, ARRAY_LENGTH(tests), setup, teardown);
}
