/*
 * test_watch.c - the Watch service as a client sees it. Each response becomes a
 * line of text:
 *
 *     0 created @1            watch 0, header revision 1
 *     0 @2 a=x@2              an event: key=value@mod_revision
 *     0 @3 -a@3(x@2)          a delete, with prev_kv
 *     0 @4 a=y@4[2,3,7]       with a lease: [create_revision,version,lease]
 *     0 canceled compacted=5 @0
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/kv/kv.h"
#include "server/node/internal.h"
#include "tests/server/fixture/one_node.h"
#include "tests/suite.h"

struct stream {
    struct rpc_call *call;
    struct buffer text;
    int n_responses, n_events;
    uint64_t term;         /* of the last response */
    int64_t last_revision; /* of an event */
    int64_t last_of[4];    /* for the first few watches */
    bool closed;
    enum grpc_code code;
    char reason[128];
};

/* ---- responses as text --------------------------------------------------- */

static void append_text(struct stream *s, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
static void append_text(struct stream *s, const char *format, ...)
{
    char text[300];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    buffer_append(&s->text, text, strlen(text));
}

static void append_pair(struct stream *s, const Mvccpb__KeyValue *kv)
{
    append_text(s, "%.*s@%lld", (int)(kv->value.len < 20 ? kv->value.len : 20),
                (const char *)kv->value.data, (long long)kv->mod_revision);
    if (kv->lease != 0) {
        append_text(s, "[%lld,%lld,%lld]", (long long)kv->create_revision,
                    (long long)kv->version, (long long)kv->lease);
    }
}

static void append_event(struct stream *s, const Mvccpb__Event *e)
{
    bool is_put = e->type == MVCCPB__EVENT__EVENT_TYPE__PUT;

    append_text(s, " %s%.*s%s", is_put ? "" : "-", (int)e->kv->key.len,
                (const char *)e->kv->key.data, is_put ? "=" : "");
    append_pair(s, e->kv);
    if (e->prev_kv != nullptr) {
        append_text(s, "(");
        append_pair(s, e->prev_kv);
        append_text(s, ")");
    }
}

static void on_response(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__WatchResponse *rs =
        (const Etcdserverpb__WatchResponse *)m;
    struct stream *s = rpc_call_context(c);

    s->n_responses++;
    s->term = rs->header->raft_term;
    s->n_events += (int)rs->n_events;
    append_text(s, "%lld", (long long)rs->watch_id);
    append_text(s, "%s%s%s", rs->created ? " created" : "",
                rs->canceled ? " canceled" : "",
                rs->fragment ? " fragment" : "");
    if (rs->compact_revision != 0) {
        append_text(s, " compacted=%lld", (long long)rs->compact_revision);
    }
    append_text(s, " @%lld", (long long)rs->header->revision);
    for (size_t i = 0; i < rs->n_events; i++) {
        int64_t revision = rs->events[i]->kv->mod_revision;
        int64_t *last = &s->last_of[rs->watch_id % 4];

        ck_assert(rs->watch_id >= 4 || revision >= *last);
        s->last_revision = *last = revision;
        append_event(s, rs->events[i]);
    }
    append_text(s, "%s%s\n", rs->cancel_reason[0] != '\0' ? ": " : "",
                rs->cancel_reason);
}

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct stream *s = rpc_call_context(c);

    (void)maybe_processed;
    s->closed = true;
    s->code = code;
    snprintf(s->reason, sizeof(s->reason), "%s", text);
}

/* The responses since the last call, as text. */
static void expect(struct stream *s, const char *text)
{
    one_node_until(s->text.size >= strlen(text));
    buffer_append(&s->text, "", 1);
    ck_assert_str_eq((const char *)s->text.data, text);
    s->text.size = 0;
}

/* ---- requests ------------------------------------------------------------ */

static void open_stream_on(struct rpc_channel *channel, struct stream *s,
                           bool requires_leader)
{
    static const struct rpc_call_events events = {on_response, on_close};
    struct rpc_metadata md = {"hasleader", {(const uint8_t *)"true", 4}};

    *s = (struct stream){};
    s->call = rpc_call_start(channel, "/etcdserverpb.Watch/Watch",
                             &etcdserverpb__watch_response__descriptor, &md,
                             requires_leader ? 1 : 0, 0, &events, s);
}

static void open_stream_with(struct stream *s, bool requires_leader)
{
    open_stream_on(one_node.channel, s, requires_leader);
}

static void open_stream(struct stream *s)
{
    open_stream_with(s, false);
}

static void close_stream(struct stream *s)
{
    if (!s->closed) {
        rpc_call_cancel(s->call);
    }
    buffer_release(&s->text);
}

static Etcdserverpb__WatchCreateRequest create_of(const char *key,
                                                  const char *end)
{
    return ETCD_MESSAGE(WatchCreateRequest, watch_create_request,
                        .key = text_bytes(key), .range_end = text_bytes(end));
}

static void create(struct stream *s, Etcdserverpb__WatchCreateRequest rq)
{
    Etcdserverpb__WatchRequest m = ETCDSERVERPB__WATCH_REQUEST__INIT;

    m.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    m.create_request = &rq;
    rpc_call_send(s->call, &m.base);
}

/* Watch from this revision on; 0 means from now on. */
static void watch_from(struct stream *s, const char *key, const char *end,
                       int64_t revision)
{
    Etcdserverpb__WatchCreateRequest rq = create_of(key, end);

    rq.start_revision = revision;
    create(s, rq);
}

static void cancel(struct stream *s, int64_t id)
{
    Etcdserverpb__WatchRequest m = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCancelRequest rq =
        ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;

    m.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST;
    m.cancel_request = &rq;
    rq.watch_id = id;
    rpc_call_send(s->call, &m.base);
}

static void request_progress(struct stream *s)
{
    Etcdserverpb__WatchRequest m = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest rq =
        ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;

    m.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    m.progress_request = &rq;
    rpc_call_send(s->call, &m.base);
}

static void start_put(struct fake_write *x, const char *key,
                      ProtobufCBinaryData value)
{
    one_node_propose(x, PUT_COMMAND(.key = text_bytes(key), .value = value));
}

static void put_bytes(const char *key, ProtobufCBinaryData value)
{
    one_node_apply(PUT_COMMAND(.key = text_bytes(key), .value = value));
}

static void start_delete(struct fake_write *x, const char *key, const char *end)
{
    one_node_propose(x, DELETE_COMMAND(.key = text_bytes(key),
                                       .range_end = text_bytes(end)));
}

static struct kv *the_kv(void)
{
    return applier_kv(one_node.applier);
}

/* All values are in state.db, and memory has only the newest ones. */
static void persist(void)
{
    one_node_pass_ms(2000);
    while (applier_has_changes(one_node.applier) || one_node.state_writes > 0) {
        one_node_pass_ms(100);
    }
    one_node_pass_ms(200);
}

/* ---- ids and ranges ------------------------------------------------------ */

TEST(WAT1_WAT2_H9_ids_begin_at_0_and_skip_those_in_use)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("b", "");

    open_stream(&s);
    rq.watch_id = 1;
    create(&s, rq);
    watch_from(&s, "a", "", 0);
    watch_from(&s, "a", "", 0);
    expect(&s, "1 created @1\n0 created @1\n2 created @1\n");
    one_node_put("a", "x", 0);
    expect(&s, "0 @2 a=x@2\n2 @2 a=x@2\n");
    close_stream(&s);
}

TEST(WAT1_events_have_the_id_that_the_client_chose)
{
    static const int64_t ids[] = {127, 128, 300, INT64_MAX, -4};
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");
    struct stream s;
    char text[64];

    for (size_t i = 0; i < ARRAY_LENGTH(ids); i++) {
        open_stream(&s);
        rq.watch_id = ids[i];
        create(&s, rq);
        one_node_until(s.n_responses == 1);
        s.text.size = 0;
        one_node_put("a", "x", 0);
        snprintf(text, sizeof(text), "%lld @%d a=x@%d\n", (long long)ids[i],
                 (int)i + 2, (int)i + 2);
        expect(&s, text);
        close_stream(&s);
    }
}

TEST(WAT3_an_id_in_use_is_rejected_and_is_free_after_cancel)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    open_stream(&s);
    rq.watch_id = 7;
    create(&s, rq);
    create(&s, rq);
    expect(&s, "7 created @1\n-1 created canceled @1: mvcc: duplicate watch ID "
               "provided on the WatchStream\n");
    one_node_put("a", "x", 0);
    expect(&s, "7 @2 a=x@2\n");
    cancel(&s, 7);
    create(&s, rq);
    expect(&s, "7 canceled @2\n7 created @2\n");
    close_stream(&s);
}

TEST(WAT4_WAT5_empty_range_is_rejected_and_empty_key_and_open_end_are_accepted)
{
    struct stream s;

    open_stream(&s);
    watch_from(&s, "", "", 0); /* the key 0x00 */
    watch_from(&s, "b", "b", 0);
    watch_from(&s, "b", "a", 0);
    expect(&s, "0 created @1\n"
               "-1 created canceled @1: mvcc: watcher range is empty\n"
               "-1 created canceled @1: mvcc: watcher range is empty\n");
    create(&s, (Etcdserverpb__WatchCreateRequest){
                   .base = PROTOBUF_C_MESSAGE_INIT(
                       &etcdserverpb__watch_create_request__descriptor),
                   .key = text_bytes("b"),
                   .range_end = {1, (uint8_t *)(uintptr_t)""},
               });
    create(&s, ETCD_MESSAGE(WatchCreateRequest, watch_create_request,
                            .range_end = {2, (uint8_t *)(uintptr_t)"\0z"}));
    expect(&s, "1 created @1\n2 created @1\n"); /* only 1 has no end */
    one_node_put("a", "x", 0);
    one_node_put("b", "x", 0);
    one_node_put("zz", "x", 0);
    expect(&s, "1 @3 b=x@3\n1 @4 zz=x@4\n");
    one_node_apply(PUT_COMMAND(.key = {1, (uint8_t[]){'\0'}}));
    expect(&s, "2 @5 =@5\n0 @5 =@5\n");
    close_stream(&s);
}

TEST(WAT7_WAT8_cancel_of_an_unknown_id_and_an_empty_request_get_nothing)
{
    struct stream s;
    Etcdserverpb__WatchRequest empty = ETCDSERVERPB__WATCH_REQUEST__INIT;

    open_stream(&s);
    cancel(&s, 3);
    rpc_call_send(s.call, &empty.base);
    watch_from(&s, "a", "", 0);
    rpc_call_half_close(s.call);
    expect(&s, "0 created @1\n");
    one_node_put("a", "x", 0);
    expect(&s, "0 @2 a=x@2\n");
    ck_assert(!s.closed);
    close_stream(&s);
}

/* ---- start revisions ----------------------------------------------------- */

TEST(WAT11_past_events_are_sent_before_new_ones)
{
    struct stream s;

    one_node_put("a", "1", 0);
    one_node_put("b", "2", 0);
    one_node_put("a", "3", 0);
    persist();
    one_node_put("a", "4", 0);
    one_node_delete("a", "");
    open_stream(&s);
    watch_from(&s, "a", "", 2);
    expect(&s, "0 created @6\n0 @6 a=1@2 a=3@4 a=4@5 -a@6\n");
    watch_from(&s, "a", "c", 3);
    expect(&s, "1 created @6\n1 @6 b=2@3 a=3@4 a=4@5 -a@6\n");
    one_node_put("a", "5", 0);
    expect(&s, "1 @7 a=5@7\n0 @7 a=5@7\n");
    close_stream(&s);
}

TEST(WAT12_future_start_gets_no_earlier_events)
{
    struct stream s;

    open_stream(&s);
    watch_from(&s, "a", "", 4);
    expect(&s, "0 created @1\n");
    one_node_put("a", "2", 0);
    one_node_put("a", "3", 0);
    one_node_put("a", "4", 0);
    expect(&s, "0 @4 a=4@4\n");
    close_stream(&s);
}

TEST(WAT13_WAT27_H5_a_compacted_start_is_created_then_canceled)
{
    struct stream s;

    for (int i = 0; i < 9; i++) {
        one_node_put("a", "x", 0);
    }
    kv_load_compacted(the_kv(), 8);
    open_stream(&s);
    watch_from(&s, "a", "", 7);
    expect(&s, "0 created @10\n0 canceled compacted=8 @0\n");
    watch_from(&s, "a", "", 8);
    expect(&s, "1 created @10\n1 @10 a=x@8 a=x@9 a=x@10\n");
    request_progress(&s); /* the first one counts until the client cancels it */
    cancel(&s, 0);
    expect(&s, "0 canceled @10\n");
    request_progress(&s);
    expect(&s, "-1 @10\n");
    watch_from(&s, "a", "", 7);
    expect(&s, "2 created @10\n2 canceled compacted=8 @0\n");
    close_stream(&s);
}

/* The prefix a is retained from revision 3 on. A recovery has lost 5 to 9. */
static void write_retained_history(void)
{
    one_node_put("a", "1", 0);
    one_node_put("a", "2", 0);
    one_node_apply(COMPACT_COMMAND(.revision = 3));
    one_node_apply(RETENTION_COMMAND(ADD, .prefix = text_bytes("a")));
    one_node_delete("a", "");
    one_node_apply(SKIP_COMMAND(.revision = 10));
    one_node_put("a", "3", 0);
    one_node_apply(COMPACT_COMMAND(.revision = 11));
}

TEST(watch_inside_a_retained_prefix_starts_before_the_compacted_revision)
{
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "b");
    struct stream s;

    write_retained_history();
    open_stream(&s);
    rq.start_revision = 3;
    rq.prev_kv = true;
    create(&s, rq);
    expect(&s, "0 created @11\n0 @11 a=2@3 -a@4(2@3) a=3@11\n");
    watch_from(&s, "a", "", 2);
    expect(&s, "1 created @11\n1 canceled compacted=3 @0\n");
    watch_from(&s, "a", "c", 3);
    expect(&s, "2 created @11\n2 canceled compacted=11 @0\n");
    rq.range_end = (ProtobufCBinaryData){1, (uint8_t[1]){}};
    create(&s, rq);
    expect(&s, "3 created @11\n3 canceled compacted=11 @0\n");
    close_stream(&s);
}

TEST(watch_does_not_start_at_a_revision_that_a_recovery_has_lost)
{
    struct stream s;

    write_retained_history();
    open_stream(&s);
    watch_from(&s, "a", "", 5);
    expect(&s, "0 created @11\n0 canceled compacted=10 @0\n");
    watch_from(&s, "a", "", 10);
    expect(&s, "1 created @11\n1 @11 a=3@11\n");
    close_stream(&s);
}

/* The first batch of events ends just before the lost revisions. */
TEST(watch_passes_the_revisions_that_a_recovery_has_lost)
{
    struct stream s;

    one_node_apply(RETENTION_COMMAND(ADD, .prefix = text_bytes("a")));
    for (int i = 0; i < 1000; i++) {
        one_node_put("a", "x", 0);
    }
    one_node_apply(SKIP_COMMAND(.revision = 2000));
    one_node_put("a", "x", 0);
    open_stream(&s);
    watch_from(&s, "a", "", 2);
    one_node_until(s.n_events == 1001);
    close_stream(&s);
}

TEST(WAT14_a_negative_start_is_rejected)
{
    struct stream s;

    open_stream(&s);
    watch_from(&s, "a", "", -1);
    expect(&s, "-1 created canceled @1: etcdserver: mvcc: required revision "
               "has been compacted\n");
    close_stream(&s);
}

/* ---- events -------------------------------------------------------------- */

TEST(WAT15_H8_a_delete_of_many_keys_is_one_response)
{
    struct stream s;

    one_node_put("a", "1", 0);
    one_node_put("b", "2", 0);
    one_node_put("c", "3", 0);
    open_stream(&s);
    watch_from(&s, "a", "z", 0);
    expect(&s, "0 created @4\n");
    one_node_delete("a", "z");
    expect(&s, "0 @5 -a@5 -b@5 -c@5\n");
    close_stream(&s);
}

/* The delete is written incrementally, after the put that follows it. */
TEST(WAT15_H8_a_pending_delete_is_one_response_and_comes_first)
{
    struct fake_write writes[3];
    struct stream s;
    char key[8];

    one_node.in_steps = true;
    for (int i = 0; i < 1500; i++) {
        snprintf(key, sizeof(key), "k%04d", i);
        one_node_put(key, "v", 0);
    }
    open_stream(&s);
    watch_from(&s, "k", "l", 0);
    watch_from(&s, "x", "", 0);
    expect(&s, "0 created @1501\n1 created @1501\n");
    start_delete(&writes[0], "k", "l");
    start_put(&writes[1], "k0700", text_bytes("again"));
    start_put(&writes[2], "x", text_bytes("y"));
    one_node_until(s.n_events == 1502);
    /* created, created, and at most: the delete, k0700, x */
    ck_assert_int_le(s.n_responses, 5);
    request_progress(&s);
    one_node_until(memcmp(s.text.data + s.text.size - 9, "-1 @1504\n", 9) == 0);
    close_stream(&s);
}

TEST(WAT20_prev_kv_is_the_pair_of_the_revision_before)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    rq.prev_kv = true;
    open_stream(&s);
    create(&s, rq);
    expect(&s, "0 created @1\n");
    one_node_put("a", "1", 0);
    one_node_put("a", "2", 0);
    expect(&s, "0 @2 a=1@2\n0 @3 a=2@3(1@2)\n");
    persist();
    one_node_put("a", "3", 0); /* replaces what state.db has */
    one_node_delete("a", "");
    one_node_put("a", "4", 0);
    expect(&s, "0 @4 a=3@4(2@3)\n0 @5 -a@5(3@4)\n0 @6 a=4@6\n");
    persist();
    kv_load_compacted(the_kv(), 3);
    rq.start_revision = 3;
    create(&s, rq);
    expect(&s, "1 created @6\n1 @6 a=2@3 a=3@4(2@3) -a@5(3@4) a=4@6\n");
    close_stream(&s);
}

/* The first watch is synced, and the second one catches up. */
TEST(WAT20_event_has_all_fields_also_just_after_a_compaction)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    one_node_grant(7, 60);
    one_node_grant(8, 60);
    one_node_put("a", "1", 7);
    kv_load_compacted(the_kv(), 2);
    rq.prev_kv = true;
    rq.start_revision = 3;
    open_stream(&s);
    create(&s, rq);
    expect(&s, "0 created @2\n");
    one_node_put("a", "2", 8);
    expect(&s, "0 @3 a=2@3[2,2,8](1@2[2,1,7])\n");
    create(&s, rq);
    expect(&s, "1 created @3\n1 @3 a=2@3[2,2,8](1@2[2,1,7])\n");
    close_stream(&s);
}

/* The first and the third watch share their encoded events. */
TEST(WAT20_watches_of_one_key_get_prev_kv_only_if_they_ask_for_it)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    one_node_put("a", "1", 0);
    open_stream(&s);
    for (int i = 0; i < 3; i++) {
        rq.prev_kv = i == 1;
        create(&s, rq);
    }
    expect(&s, "0 created @2\n1 created @2\n2 created @2\n");
    one_node_put("a", "2", 0);
    expect(&s, "0 @3 a=2@3\n1 @3 a=2@3(1@2)\n2 @3 a=2@3\n");
    close_stream(&s);
}

TEST(header_of_an_event_has_the_current_term,
     .setup = one_node_setup_without_leader)
{
    const struct raft_message heartbeat = {
        .type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = 3};
    struct stream s;

    one_node_receive_entry(PUT_COMMAND(.key = text_bytes("a")), true);
    one_node_until(kv_revision(the_kv()) == 2);
    open_stream(&s);
    for (int n = 1; n <= 2; n++) {
        watch_from(&s, "a", "", 2);
        one_node_until(s.n_events == n);
        ck_assert_uint_eq(s.term, (uint64_t)n + 1);
        ck_assert_int_eq(node_step(one_node.node, &heartbeat), RAFT_OK);
    }
    close_stream(&s);
}

/* One transaction. The delete has no end: otherwise it would be rejected. */
static void put_and_delete(const char *key, const char *value,
                           bool deletes_first)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__PutRequest put_rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest delete_rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp ops[] = {ETCDSERVERPB__REQUEST_OP__INIT,
                                     ETCDSERVERPB__REQUEST_OP__INIT};
    Etcdserverpb__RequestOp *list[] = {&ops[deletes_first],
                                       &ops[!deletes_first]};
    struct fake_write x;

    put_rq.key = delete_rq.key = text_bytes(key);
    put_rq.value = text_bytes(value);
    delete_rq.range_end = (ProtobufCBinaryData){1, (uint8_t *)""};
    ops[0].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    ops[0].request_put = &put_rq;
    ops[1].request_case =
        ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    ops[1].request_delete_range = &delete_rq;
    txn.success = list;
    txn.n_success = 2;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_TXN;
    cmd.txn = &txn;
    one_node_propose(&x, &cmd);
    one_node_until(x.done);
    ck_assert_int_eq(x.st, ST_OK);
}

/* A watch that catches up sends the same events. */
TEST(WAT20_prev_kv_never_comes_from_the_same_transaction)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    rq.prev_kv = true;
    open_stream(&s);
    create(&s, rq);
    expect(&s, "0 created @1\n");
    put_and_delete("a", "1", false);
    expect(&s, "0 @2 a=1@2 -a@2\n");
    one_node_put("a", "2", 0);
    expect(&s, "0 @3 a=2@3\n");
    persist();
    put_and_delete("a", "3", false);
    expect(&s, "0 @4 a=3@4(2@3) -a@4(2@3)\n");
    rq.start_revision = 4;
    create(&s, rq);
    expect(&s, "1 created @4\n1 @4 a=3@4(2@3) -a@4(2@3)\n");
    close_stream(&s);
}

TEST(WAT20_put_that_creates_a_key_again_has_no_prev_kv)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    rq.prev_kv = true;
    one_node_put("a", "1", 0);
    open_stream(&s);
    create(&s, rq);
    expect(&s, "0 created @2\n");
    put_and_delete("a", "2", true);
    expect(&s, "0 @3 -a@3(1@2) a=2@3\n");
    rq.start_revision = 3;
    create(&s, rq);
    expect(&s, "1 created @3\n1 @3 -a@3(1@2) a=2@3\n");
    close_stream(&s);
}

TEST(WAT21_filters_drop_events_and_empty_responses)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");
    Etcdserverpb__WatchCreateRequest__FilterType filters[] = {
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT,
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE,
    };

    one_node_put("a", "1", 0);
    one_node_delete("a", "");
    open_stream(&s);
    rq.start_revision = 2;
    rq.filters = &filters[0];
    rq.n_filters = 1;
    create(&s, rq);
    expect(&s, "0 created @3\n0 @3 -a@3\n");
    rq.filters = &filters[1];
    create(&s, rq);
    expect(&s, "1 created @3\n1 @3 a=1@2\n");
    rq.filters = filters;
    rq.n_filters = 2;
    create(&s, rq);
    one_node_put("a", "2", 0);
    expect(&s, "2 created @3\n1 @4 a=2@4\n");
    one_node_delete("a", "");
    expect(&s, "0 @5 -a@5\n");
    request_progress(&s);
    expect(&s, "-1 @5\n");
    close_stream(&s);
}

/* The bound is 1 MiB + 512 KiB here. */
TEST(WAT22_H8_large_response_is_split_between_events_if_allowed)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "z");
    uint8_t *value = mem_alloc(1, 360000);
    char key[2] = "a";

    memset(value, 'v', 360000);
    for (; key[0] < 'f'; key[0]++) {
        put_bytes(key, (ProtobufCBinaryData){360000, value});
    }
    open_stream(&s);
    one_node_delete("a", "z");
    expect(&s, "");
    rq.prev_kv = true;
    rq.start_revision = 7;
    create(&s, rq);
    one_node_until(s.n_events == 5);
    ck_assert_int_eq(s.n_responses, 2);
    s.text.size = 0;
    rq.fragment = true;
    create(&s, rq);
    expect(&s, "1 created @7\n"
               "1 fragment @7 -a@7(vvvvvvvvvvvvvvvvvvvv@2) "
               "-b@7(vvvvvvvvvvvvvvvvvvvv@3) "
               "-c@7(vvvvvvvvvvvvvvvvvvvv@4) "
               "-d@7(vvvvvvvvvvvvvvvvvvvv@5)\n"
               "1 @7 -e@7(vvvvvvvvvvvvvvvvvvvv@6)\n");
    close_stream(&s);
    free(value);
}

/* A connection gets a quarter of the memory: 6 MiB. */
TEST(revision_that_a_connection_cannot_queue_cancels_only_its_watch)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "z");
    uint8_t *value = mem_alloc(1, 1000000);

    rpc_server_memory(one_node.server)->max = 24 << 20;
    for (char key[2] = "a"; key[0] < 'i'; key[0]++) {
        put_bytes(key, (ProtobufCBinaryData){1000000, value});
    }
    open_stream(&s);
    create(&s, rq);
    rq.prev_kv = true;
    create(&s, rq);
    expect(&s, "0 created @9\n1 created @9\n");
    one_node_delete("a", "z");
    one_node_until(s.n_responses == 4 || s.closed);
    ck_assert(!s.closed);
    ck_assert_int_eq(s.n_events, 8);
    buffer_append(&s.text, "", 1);
    ck_assert_ptr_nonnull(strstr((char *)s.text.data, "1 canceled @10: pawl:"));
    ck_assert_ptr_nonnull(
        strstr((char *)s.text.data, "memory limit of 6291456"));
    s.text.size = 0;
    one_node_put("a", "x", 0);
    expect(&s, "0 @11 a=x@11\n");
    close_stream(&s);
    free(value);
}

/* Request more watches than fit into a client's memory, and return how many
 * were created. Their ids begin at 1. */
static size_t fill_memory_with_watches(struct stream *s)
{
    static uint8_t key[20000];
    size_t before = watch_streams_stats(one_node.api->watches).watches;

    rpc_server_memory(one_node.server)->max = 8 << 20;
    for (int id = 1; id <= 100; id++) {
        int n = s->n_responses;

        create(s, ETCD_MESSAGE(WatchCreateRequest, watch_create_request,
                               .key = {sizeof(key), key}, .watch_id = id));
        one_node_until(s->n_responses > n);
    }
    return watch_streams_stats(one_node.api->watches).watches - before;
}

TEST(watch_takes_memory_from_its_client_until_it_is_canceled)
{
    struct stream s;
    size_t n;

    open_stream(&s);
    n = fill_memory_with_watches(&s);
    ck_assert(n > 0 && n < 100);
    for (int id = 1; id <= (int)n; id++) {
        cancel(&s, id);
    }
    one_node_until(s.n_responses == 100 + (int)n);
    ck_assert_uint_eq(fill_memory_with_watches(&s), n);
    close_stream(&s);
}

TEST(H5_watch_waits_while_another_call_holds_the_memory_of_its_client)
{
    static uint8_t value[300000];
    struct stream s, other;

    open_stream(&s);
    watch_from(&s, "a", "", 0);
    expect(&s, "0 created @1\n");
    open_stream(&other);
    (void)fill_memory_with_watches(&other);
    put_bytes("a", (ProtobufCBinaryData){sizeof(value), value});
    one_node_pass_ms(2000);
    ck_assert_int_eq(s.n_responses, 1);
    close_stream(&other);
    wait_until(s.n_events == 1, one_node_pass_ms(50));
    close_stream(&s);
}

/* ---- progress ------------------------------------------------------------ */

TEST(WAT25_H7_progress_response_needs_all_watches_to_be_synced)
{
    struct stream s;

    open_stream(&s);
    request_progress(&s); /* no watches: no response */
    watch_from(&s, "a", "", 0);
    request_progress(&s);
    expect(&s, "0 created @1\n-1 @1\n");
    one_node_put("b", "x", 0);
    request_progress(&s);
    expect(&s, "-1 @2\n");
    watch_from(&s, "a", "", 3); /* not reached yet */
    request_progress(&s);
    expect(&s, "1 created @2\n");
    one_node_put("a", "x", 0);
    request_progress(&s);
    expect(&s, "0 @3 a=x@3\n1 @3 a=x@3\n-1 @3\n");
    close_stream(&s);
}

/* Such a stream collects its progress requests. */
TEST(WAT25_stream_with_many_watches_gets_each_progress_response)
{
    struct stream s;

    open_stream(&s);
    for (int i = 0; i < 200; i++) {
        watch_from(&s, "a", "", 0);
    }
    one_node_until(s.n_responses == 200);
    s.text.size = 0;
    request_progress(&s);
    expect(&s, "-1 @1\n");
    close_stream(&s);
}

/* All events up to R come before a progress response with R. */
TEST(WAT26_H7_progress_revision_matches_the_events_sent_before_it)
{
    struct stream s;
    char *line, *rest;
    int64_t last = 0;
    int n = 0;

    for (int i = 0; i < 300; i++) {
        one_node_put("a", "x", 0);
    }
    persist();
    open_stream(&s);
    watch_from(&s, "a", "", 2);
    for (int i = 0; i < 200; i++) { /* first while it catches up */
        if (i == 100) {
            one_node_until(s.n_events == 400);
        }
        request_progress(&s);
        one_node_put("a", "y", 0);
        one_node_iteration();
    }
    one_node_until(s.n_events == 500);
    request_progress(&s);
    one_node_until(memcmp(s.text.data + s.text.size - 8, "-1 @501\n", 8) == 0);
    buffer_append(&s.text, "", 1);
    for (line = strtok_r((char *)s.text.data, "\n", &rest); line != nullptr;
         line = strtok_r(nullptr, "\n", &rest)) {
        if (strncmp(line, "-1 @", 4) == 0) {
            ck_assert_int_eq(strtoll(line + 4, nullptr, 10), last);
            n++;
        } else if (strrchr(line, '=') != nullptr) {
            last = strtoll(strrchr(line, '@') + 1, nullptr, 10);
        }
    }
    ck_assert_int_gt(n, 1);
    close_stream(&s);
}

TEST(WAT24_idle_watch_with_progress_notify_gets_a_progress_response)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    open_stream(&s);
    rq.progress_notify = true;
    create(&s, rq);
    watch_from(&s, "a", "", 0);
    rq.start_revision = 9; /* This watch is not synced up to revision 2. */
    create(&s, rq);
    expect(&s, "0 created @1\n1 created @1\n2 created @1\n");
    one_node_put("b", "x", 0);
    one_node_pass_ms(662000);
    expect(&s, "0 @2\n");
    close_stream(&s);
}

/* The interval is that of --watch-progress-notify-interval. */
TEST(WAT24_interval_of_progress_responses_can_be_set)
{
    struct stream s;
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    one_node.api->watch_config.progress_interval_ms = 500;
    open_stream(&s);
    rq.progress_notify = true;
    create(&s, rq);
    expect(&s, "0 created @1\n");
    one_node_pass_ms(650);
    expect(&s, "0 @1\n");
    one_node_pass_ms(200);
    one_node_put("a", "x", 0); /* An event begins a new interval. */
    one_node_pass_ms(450);
    one_node_settle();
    expect(&s, "0 @2 a=x@2\n");
    close_stream(&s);
}

/* The member checks one stream in each step, while another one closes. */
TEST(WAT24_each_of_several_streams_gets_its_progress_responses)
{
    struct stream s[4];
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "");

    one_node.api->watch_config.progress_interval_ms = 500;
    node_tasks(one_node.node)->work_budget = 1;
    rq.progress_notify = true;
    for (int i = 0; i < 4; i++) {
        open_stream(&s[i]);
        create(&s[i], rq);
        expect(&s[i], "0 created @1\n");
    }
    one_node.in_steps = true;
    wait_until(s[0].n_responses > 1, one_node_pass_ms(50));
    for (int i = 3; i >= 0; i--) {
        int n = s[i].n_responses;

        wait_until(s[i].n_responses > n, one_node_pass_ms(50));
        close_stream(&s[i]);
    }
}

/* Without pings, a proxy would close the idle connection. */
TEST(connection_of_an_idle_watch_gets_pings)
{
    struct rpc_stats before, now;
    struct stream s;

    open_stream(&s);
    watch_from(&s, "a", "", 0);
    expect(&s, "0 created @1\n");
    one_node_settle();
    rpc_server_get_stats(one_node.server, &before);
    one_node_pass_ms(30000);
    rpc_server_get_stats(one_node.server, &now);
    ck_assert_uint_gt(now.traffic.sent, before.traffic.sent);
    close_stream(&s);
}

static void open_reporting_stream(struct rpc_channel *channel, struct stream *s)
{
    static const struct rpc_call_events events = {on_response, on_close};
    struct rpc_metadata md = {"pawl-progress-ms", {(const uint8_t *)"100", 3}};

    *s = (struct stream){};
    s->call = rpc_call_start(channel, "/etcdserverpb.Watch/Watch",
                             &etcdserverpb__watch_response__descriptor, &md, 1,
                             0, &events, s);
}

/* A watch that starts at the next revision gets reports too, unlike with etcd's
 * progress requests. */
TEST(stream_with_progress_metadata_reports_what_its_watch_has_received)
{
    struct stream s;

    open_reporting_stream(one_node.channel, &s);
    watch_from(&s, "a", "", 2);
    wait_until(s.n_responses >= 3, one_node_pass_ms(50));
    ck_assert_mem_eq(s.text.data, "0 created @1\n-1 @1\n-1 @1\n", 25);
    one_node_put("b", "x", 0);
    wait_until(memcmp(s.text.data + s.text.size - 6, "-1 @2\n", 6) == 0,
               one_node_pass_ms(50));
    close_stream(&s);
}

/* Input, output and heartbeats, but no task: an unsynced watch stays so.
 */
static void iterate_without_tasks(void)
{
    event_base_loop(one_node.base, EVLOOP_NONBLOCK);
    (void)api_iteration(one_node.api);
    rpc_loop_flush(one_node.loop);
}

static bool ends_with(const struct stream *s, const char *text)
{
    size_t size = strlen(text);

    return s->text.size >= size &&
           memcmp(s->text.data + s->text.size - size, text, size) == 0;
}

TEST(reported_progress_stays_below_the_unsent_events_of_a_watch)
{
    struct stream s;
    int n;

    one_node_put("a", "1", 0);
    one_node_put("a", "2", 0);
    one_node_put("b", "3", 0);
    open_reporting_stream(one_node.channel, &s);
    watch_from(&s, "a", "", 3);
    watch_from(&s, "b", "", 0); /* it is synced */
    wait_until(s.n_responses == 2, iterate_without_tasks());
    one_node.now_ms += 100;
    wait_until(s.n_responses == 3, iterate_without_tasks());
    ck_assert_int_eq(s.n_events, 0);
    ck_assert(ends_with(&s, "-1 @2\n"));
    one_node_until(s.n_events == 1);
    n = s.n_responses;
    wait_until(s.n_responses > n, one_node_pass_ms(50));
    ck_assert(ends_with(&s, "-1 @4\n"));
    close_stream(&s);
}

/* The client has seen revision 2 at another member. */
TEST(member_that_lacks_revisions_before_a_watch_reports_nothing)
{
    struct stream s, other, without_watch;

    open_reporting_stream(one_node.channel, &without_watch);
    open_reporting_stream(one_node.channel, &s);
    watch_from(&s, "a", "", 3);
    open_reporting_stream(one_node.channel, &other);
    watch_from(&other, "a", "", 0);
    wait_until(other.n_responses >= 4, one_node_pass_ms(50));
    expect(&s, "0 created @1\n");
    one_node_put("b", "x", 0);
    wait_until(ends_with(&s, "-1 @2\n"), one_node_pass_ms(50));
    ck_assert_int_eq(without_watch.n_responses, 0);
    close_stream(&s);
    close_stream(&other);
    close_stream(&without_watch);
}

/* ---- slow clients -------------------------------------------------------- */

/* A client with its own loop: the test decides when it reads. */
static struct event_base *slow_base;
static struct rpc_loop *slow_loop;

static void slow_iteration(void)
{
    event_base_loop(slow_base, EVLOOP_NONBLOCK);
    rpc_loop_flush(slow_loop);
    one_node_iteration();
}

static struct rpc_channel *connect_slow_client(void)
{
    struct rpc_channel_config config = {.address = one_node.address,
                                        .connect_timeout_ms = 5000};

    slow_base = event_base_new();
    slow_loop = rpc_loop_new(slow_base);
    rpc_limits_defaults(&config.limits);
    config.limits.message_bytes_max = 8 << 20;
    return rpc_channel_new(slow_loop, &config);
}

static void free_slow_client(struct rpc_channel *channel)
{
    rpc_channel_free(channel);
    rpc_loop_free(slow_loop);
    event_base_free(slow_base);
}

static size_t queued_bytes(void)
{
    struct rpc_stats stats;

    rpc_server_get_stats(one_node.server, &stats);
    return stats.queued_bytes;
}

/* While the client does not read, the server queues a small part of its share.
 * Then the client receives everything. */
TEST(WAT23_H5_slow_client_uses_little_memory_and_misses_nothing)
{
    enum { N = 400, VALUE_BYTES = 100000 };
    struct stream s;
    uint8_t *value = mem_alloc(1, VALUE_BYTES);
    struct rpc_channel *channel = connect_slow_client();

    rpc_server_memory(one_node.server)->max = 32 << 20;
    memset(value, 'v', VALUE_BYTES);
    open_stream_on(channel, &s, false);
    watch_from(&s, "a", "", 0);
    wait_until(s.n_responses > 0, slow_iteration());
    for (int i = 0; i < N; i++) {
        put_bytes("a", (ProtobufCBinaryData){VALUE_BYTES, value});
        ck_assert_uint_le(queued_bytes(), 1000000);
    }
    ck_assert_uint_gt(queued_bytes(), 0); /* it really did not read */
    persist();
    wait_until(s.n_events >= N, slow_iteration());
    ck_assert_int_eq(s.last_revision, 1 + N);
    one_node_put("a", "x", 0);
    wait_until(s.n_events > N, slow_iteration());
    close_stream(&s);
    free_slow_client(channel);
    free(value);
}

/* The last put exceeds the flow control window of 1 MiB. The events of the
 * delete do not fit into the client's share of 4 MiB, until that is raised. */
TEST(stream_with_queued_events_gets_no_reports_and_keeps_its_watch)
{
    static uint8_t value[1100000];
    Etcdserverpb__WatchCreateRequest rq = create_of("a", "z");
    struct rpc_channel *channel = connect_slow_client();
    struct stream s;
    uint64_t end_ms;
    size_t queued;

    rpc_server_memory(one_node.server)->max = 16 << 20;
    for (char key[2] = "a"; key[0] < 'e'; key[0]++) {
        put_bytes(key, (ProtobufCBinaryData){sizeof(value), value});
    }
    rq.prev_kv = true;
    open_reporting_stream(channel, &s);
    create(&s, rq);
    wait_until(s.n_responses > 0, slow_iteration());
    put_bytes("e", (ProtobufCBinaryData){sizeof(value), value});
    one_node_delete("a", "z");
    end_ms = clock_ms() + 2; /* Time passes only while all threads are idle. */
    one_node_until(clock_ms() >= end_ms);
    queued = queued_bytes();
    one_node_pass_ms(500);
    ck_assert_uint_le(queued_bytes(), queued);
    ck_assert_uint_eq(watch_streams_stats(one_node.api->watches).behind, 1);
    rpc_server_memory(one_node.server)->max = 256 << 20;
    wait_until(s.n_events == 6, slow_iteration());
    close_stream(&s);
    free_slow_client(channel);
}

/* ---- many watches -------------------------------------------------------- */

TEST(H9_ten_thousand_watches_are_created_and_canceled)
{
    struct stream s;
    enum { N = 10000 };

    open_stream(&s);
    for (int i = 0; i < N; i++) {
        watch_from(&s, i % 2 == 0 ? "a" : "b", "", 0);
    }
    one_node_until(s.n_responses == N);
    one_node_put("a", "x", 0);
    one_node_until(s.n_events == N / 2);
    for (int i = 0; i < N; i++) {
        cancel(&s, i);
    }
    one_node_until(s.n_responses == 2 * N + N / 2);
    one_node_put("a", "x", 0);
    watch_from(&s, "a", "", 0);
    one_node_until(s.n_responses == 2 * N + N / 2 + 1);
    ck_assert_int_eq(s.n_events, N / 2);
    close_stream(&s);
}

/* Streams that end before their first response. */
TEST(H9_streams_that_are_canceled_at_once_leave_nothing)
{
    enum { N = 2000 };
    static struct stream streams[N];
    struct rpc_stats stats;

    for (int i = 0; i < N; i++) {
        open_stream(&streams[i]);
        watch_from(&streams[i], "a", "", 0);
    }
    one_node_iteration();
    for (int i = 0; i < N; i++) {
        close_stream(&streams[i]);
    }
    one_node_put("a", "x", 0);
    one_node_iteration();
    one_node_until(
        (rpc_server_get_stats(one_node.server, &stats), stats.calls_now == 0));
}

/* The service stops while its periodic check of the streams is due. */
TEST(stream_ends_when_the_watch_service_stops)
{
    struct api *api = one_node.api;
    struct stream s;

    open_stream(&s);
    watch_from(&s, "a", "", 0);
    expect(&s, "0 created @1\n");
    one_node.now_ms += 1000;
    watch_streams_tick(api->watches);
    watch_streams_free(api->watches);
    ck_assert(!tasks_are_ready(node_tasks(one_node.node)));
    api->watches = watch_streams_new(one_node.service, &api->watch_config);
    one_node_until(s.closed);
    ck_assert_str_eq(s.reason, status_text(ST_STOPPED));
    close_stream(&s);
}

/* ---- without a leader ---------------------------------------------------- */

TEST(member_that_has_lost_entries_rejects_a_stream_with_hasleader)
{
    struct stream s;

    one_node.node->abstain_term = 9;
    open_stream_with(&s, true);
    one_node_until(s.closed);
    ck_assert_str_eq(s.reason, status_text(ST_NOT_CAUGHT_UP));
}

TEST(WAT9_hasleader_is_rejected_after_a_long_time_without_a_leader,
     .setup = one_node_setup_without_leader)
{
    struct stream s, without;

    one_node_pass_ms(3000);
    open_stream_with(&s, true);
    open_stream(&without);
    watch_from(&without, "a", "", 0);
    one_node_until(s.closed);
    ck_assert_int_eq(s.code, GRPC_UNAVAILABLE);
    ck_assert_str_eq(s.reason, "etcdserver: no leader");
    expect(&without, "0 created @1\n");
    close_stream(&s);
    close_stream(&without);
}

TEST(WAT9_stream_with_hasleader_ends_after_a_long_time_without_a_leader,
     .setup = one_node_setup_without_leader)
{
    struct stream s, moved, without;
    uint64_t end_ms = one_node.now_ms + 3500;

    one_node_confirm_in_sync();
    open_stream_with(&s, true);
    open_stream(&without);
    watch_from(&s, "a", "", 0);
    watch_from(&without, "a", "", 0);
    expect(&s, "0 created @1\n");
    expect(&without, "0 created @1\n");
    while (raft_leader(node_raft(one_node.node)) != 0) {
        one_node_pass_ms(50);
    }
    open_stream_with(&moved, true); /* as after the death of its member */
    watch_from(&moved, "a", "", 0);
    expect(&moved, "0 created @1\n");
    one_node_pass_ms((unsigned)(end_ms - one_node.now_ms) - 100);
    ck_assert(!s.closed);
    ck_assert(!moved.closed);
    one_node_pass_ms(100);
    one_node_until(s.closed && moved.closed);
    ck_assert_str_eq(s.reason, "etcdserver: no leader");
    ck_assert_str_eq(moved.reason, "etcdserver: no leader");
    ck_assert(!without.closed);
    close_stream(&s);
    close_stream(&moved);
    close_stream(&without);
}

TEST(stream_with_progress_metadata_reports_beside_a_compacted_watch)
{
    struct stream s;

    for (int i = 0; i < 3; i++) {
        one_node_put("a", "x", 0);
    }
    kv_load_compacted(the_kv(), 4);
    open_reporting_stream(one_node.channel, &s);
    watch_from(&s, "a", "", 2);
    watch_from(&s, "b", "", 5);
    wait_until(ends_with(&s, "-1 @4\n"), one_node_pass_ms(50));
    close_stream(&s);
}

int main(void)
{
    return suite_run(one_node_setup_with_state, one_node_teardown);
}
