/*
 * watches.c - collects the responses of both streams by watch.
 */
#include "tests/e2e/differential/watches.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/differential/known.h"
#include "tests/e2e/differential/print.h"

/*
 * The largest response with several events, if the client has asked for
 * fragments: --max-request-bytes plus 512 KiB (WAT22).
 */
#define FRAGMENT_BYTES_MAX (1572864 + (512 << 10))

uint64_t watches_timeout_ms;

/* ---- responses ----------------------------------------------------------- */

/* Find the latest watch with this id. Ids can be reused after a cancel. */
static struct watch_seen *find(struct watch_side *side, int64_t id)
{
    for (size_t i = side->n_created; i > 0; i--) {
        if (side->seen[i - 1].id == id) {
            return &side->seen[i - 1];
        }
    }
    return nullptr;
}

static Mvccpb__Event *copy_event(const Mvccpb__Event *event)
{
    size_t size = mvccpb__event__get_packed_size(event);
    uint8_t *bytes = mem_alloc(size + 1, 1);
    Mvccpb__Event *copy;

    mvccpb__event__pack(event, bytes);
    copy = mvccpb__event__unpack(nullptr, size, bytes);
    free(bytes);
    return copy;
}

static void add_events(struct watch_side *side, struct watch_seen *seen,
                       const Etcdserverpb__WatchResponse *rs)
{
    size_t n = seen->n_events + rs->n_events;

    if (seen->n_canceled > 0 && rs->n_events > 0) {
        snprintf(side->problem, sizeof(side->problem), "events after a cancel");
    }
    if (side->owner->asked[seen - side->seen].fragment && rs->n_events > 1 &&
        protobuf_c_message_get_packed_size(&rs->base) > FRAGMENT_BYTES_MAX) {
        snprintf(side->problem, sizeof(side->problem), "a large fragment");
    }
    seen->events = realloc(seen->events, (n + 1) * sizeof(*seen->events));
    ck_assert_ptr_nonnull(seen->events);
    for (size_t i = 0; i < rs->n_events; i++) {
        int64_t revision = rs->events[i]->kv->mod_revision;

        if (revision < seen->last || revision > rs->header->revision) {
            snprintf(side->problem, sizeof(side->problem),
                     "revision %" PRId64 " after %" PRId64
                     ", in a response of %" PRId64,
                     revision, seen->last, rs->header->revision);
        }
        seen->last = revision;
        seen->events[seen->n_events++] = copy_event(rs->events[i]);
    }
}

static void add_created(struct watch_side *side,
                        const Etcdserverpb__WatchResponse *rs)
{
    struct watch_seen *seen = &side->seen[side->n_created++];

    ck_assert_uint_le(side->n_created, WATCHES_MAX);
    seen->id = rs->watch_id;
    seen->created_revision = rs->header->revision;
}

static void on_response(void *context, const ProtobufCMessage *m)
{
    const Etcdserverpb__WatchResponse *rs = (const void *)m;
    struct watch_side *side = context;
    struct watch_seen *seen;

    if (rs->created) {
        add_created(side, rs);
    } else if (rs->watch_id == -1) {
        if (side->n_progress < WATCHES_MAX) {
            side->progress[side->n_progress++] = rs->header->revision;
        }
        return;
    }
    seen = find(side, rs->watch_id);
    if (seen == nullptr) {
        snprintf(side->problem, sizeof(side->problem),
                 "a response for watch %" PRId64, rs->watch_id);
        return;
    }
    add_events(side, seen, rs);
    if (rs->canceled) {
        seen->n_canceled++;
        seen->canceled_revision = rs->header->revision;
        seen->compact_revision = rs->compact_revision;
        snprintf(seen->reason, sizeof(seen->reason), "%s", rs->cancel_reason);
    }
}

/* ---- waiting ------------------------------------------------------------- */

/* The revision of the last event that is sure to come. */
static int64_t awaited(const struct watch_asked *asked)
{
    if (asked->no_delete) {
        return asked->no_put ? 0 : asked->awaited[0];
    }
    return asked->awaited[1];
}

static bool is_complete(const struct watch_asked *asked,
                        const struct watch_seen *seen)
{
    return seen->n_canceled > 0 || seen->last >= awaited(asked);
}

static bool has_all(const struct watches *w, const struct watch_side *side)
{
    if (side->n_created < w->n) {
        return false;
    }
    for (size_t i = 0; i < w->n; i++) {
        if (!is_complete(&w->asked[i], &side->seen[i]) ||
            side->seen[i].n_canceled < w->asked[i].n_canceled) {
            return false;
        }
    }
    return true;
}

static bool wait_for_all(struct watches *w)
{
    uint64_t end_ms = clock_ms() + watches_timeout_ms;

    for (int i = 0; i < BOTH; i++) {
        struct watch_side *side = &w->sides[i];

        while (!has_all(w, side)) {
            if (side->call.rpc == nullptr || clock_ms() > end_ms) {
                snprintf(side->problem, sizeof(side->problem),
                         side->call.rpc == nullptr ? "the stream has ended"
                                                   : "a response is missing");
                return false;
            }
            client_turn(side->call.client, 100);
        }
    }
    return true;
}

/* ---- requests ------------------------------------------------------------ */

void watches_open(struct watches *w, struct pair *p)
{
    *w = (struct watches){.pair = p};
    for (int i = 0; i < BOTH; i++) {
        w->sides[i].owner = w;
        stream_open(&w->sides[i].call, p->clients[i],
                    "/etcdserverpb.Watch/Watch",
                    &etcdserverpb__watch_response__descriptor, on_response,
                    &w->sides[i]);
    }
}

void watches_close(struct watches *w)
{
    for (int i = 0; i < BOTH; i++) {
        struct watch_side *side = &w->sides[i];

        call_cancel(&side->call);
        for (size_t j = 0; j < side->n_created; j++) {
            for (size_t k = 0; k < side->seen[j].n_events; k++) {
                mvccpb__event__free_unpacked(side->seen[j].events[k], nullptr);
            }
            free(side->seen[j].events);
        }
    }
}

static void send_to_both(struct watches *w, Etcdserverpb__WatchRequest *rq)
{
    for (int i = 0; i < BOTH; i++) {
        stream_send(&w->sides[i].call, &rq->base);
    }
}

bool watches_create(struct watches *w, Etcdserverpb__WatchCreateRequest *create)
{
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    struct watch_asked *asked = &w->asked[w->n++];

    ck_assert_uint_lt(create->key.len, sizeof(asked->key));
    if (create->key.len > 0) {
        memcpy(asked->key, create->key.data, create->key.len);
    }
    asked->key_size = create->key.len > 0 ? create->key.len : 1;
    ck_assert_uint_lt(create->range_end.len, sizeof(asked->end));
    if (create->range_end.len > 0) {
        memcpy(asked->end, create->range_end.data, create->range_end.len);
    }
    asked->end_size = create->range_end.len;
    asked->start = create->start_revision;
    asked->fragment = create->fragment;
    for (size_t i = 0; i < create->n_filters; i++) {
        asked->no_put = asked->no_put || create->filters[i] == 0;
        asked->no_delete = asked->no_delete || create->filters[i] == 1;
    }
    rq.request_union_case = 1;
    rq.create_request = create;
    send_to_both(w, &rq);
    return wait_for_all(w);
}

/*
 * Expect a cancel response for the latest watch with this id, unless the client
 * has canceled it before.
 */
static void expect_cancel(struct watches *w, int64_t id)
{
    const struct watch_side *etcd = &w->sides[ETCD];
    size_t i = w->n - 1;

    while (etcd->seen[i].id != id) {
        i--;
    }
    if (!w->asked[i].is_canceled) {
        w->asked[i].is_canceled = true;
        w->asked[i].n_canceled = etcd->seen[i].n_canceled + 1;
    }
}

bool watches_cancel(struct watches *w, size_t i)
{
    Etcdserverpb__WatchCancelRequest cancel =
        ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;

    cancel.watch_id = i < w->n ? w->sides[ETCD].seen[i].id : 77;
    rq.request_union_case = 2;
    rq.cancel_request = &cancel;
    send_to_both(w, &rq);
    if (i < w->n && cancel.watch_id != -1) {
        expect_cancel(w, cancel.watch_id);
    }
    return wait_for_all(w);
}

bool watches_ask_progress(struct watches *w)
{
    static uint8_t key[] = "b", end[] = "a";
    Etcdserverpb__WatchCreateRequest next =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress =
        ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;

    rq.request_union_case = 3;
    rq.progress_request = &progress;
    send_to_both(w, &rq);
    /* There may be no response. So wait for that of a next request, which both
     * reject. */
    next.key = (ProtobufCBinaryData){1, key};
    next.range_end = (ProtobufCBinaryData){1, end};
    return watches_create(w, &next);
}

/* Send a write to both servers. Returns its revision. */
static int64_t write(struct watches *w, const char *path,
                     const ProtobufCMessage *rq,
                     const ProtobufCMessageDescriptor *response)
{
    struct exchange x = pair_call(w->pair, path, rq, response);
    int64_t revision;

    ck_assert_int_eq(x.answers[PAWL].code, GRPC_OK);
    ck_assert_int_eq(x.answers[ETCD].code, GRPC_OK);
    revision = x.answers[ETCD].put->header->revision;
    exchange_release(&x);
    return revision;
}

static bool covers(const struct watch_asked *asked, struct slice key)
{
    struct slice from = {asked->key, asked->key_size};
    struct slice end = {asked->end, asked->end_size};

    if (end.size == 0) {
        return slice_equal(from, key);
    }
    return slice_compare(from, key) <= 0 &&
           ((end.size == 1 && end.data[0] == 0) || slice_compare(key, end) < 0);
}

static void touch(struct watches *w, struct watch_asked *asked)
{
    int64_t revisions[2];
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest delete =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    put.key = delete.key = (ProtobufCBinaryData){asked->key_size, asked->key};
    do {
        revisions[0] = write(w, "/etcdserverpb.KV/Put", &put.base,
                             &etcdserverpb__put_response__descriptor);
        revisions[1] = write(w, "/etcdserverpb.KV/DeleteRange", &delete.base,
                             &etcdserverpb__delete_range_response__descriptor);
    } while (revisions[0] < asked->start);
    for (size_t i = 0; i < w->n; i++) {
        struct watch_asked *other = &w->asked[i]; /* or the same */

        for (int j = 0; j < 2; j++) {
            if (revisions[j] >= other->start &&
                covers(other, (struct slice){asked->key, asked->key_size})) {
                other->awaited[j] = revisions[j];
            }
        }
    }
    w->revision = revisions[1];
}

bool watches_settle(struct watches *w, int64_t *revision)
{
    for (size_t i = 0; i < w->n; i++) {
        if (!w->asked[i].is_canceled &&
            w->sides[ETCD].seen[i].n_canceled == 0) {
            touch(w, &w->asked[i]);
            *revision = w->revision;
        }
    }
    return wait_for_all(w);
}

/* ---- comparing ----------------------------------------------------------- */

/*
 * One server may lack the last events after a cancel by the client. It may also
 * lack those after the awaited event, if a difference has ended the sequence.
 */
static bool has_same_events(const struct watch_asked *asked,
                            const struct watch_seen *a,
                            const struct watch_seen *b, bool print)
{
    const struct watch_seen *longer = a->n_events > b->n_events ? a : b;
    size_t n = a->n_events < b->n_events ? a->n_events : b->n_events;

    for (size_t i = 0; i < n; i++) {
        if (!messages_are_equal(&a->events[i]->base, &b->events[i]->base)) {
            if (print) {
                printf("event %zu\npawl: ", i);
                print_message(&a->events[i]->base);
                printf("\netcd: ");
                print_message(&b->events[i]->base);
                printf("\n");
            }
            return false;
        }
    }
    if (!asked->is_canceled && longer->n_events > n &&
        longer->events[n]->kv->mod_revision <= awaited(asked)) {
        if (print) {
            printf("pawl sent %zu events, etcd %zu\n", a->n_events,
                   b->n_events);
        }
        return false;
    }
    return true;
}

static void print_seen(const char *whose, const struct watch_seen *s)
{
    printf("%s: id:%" PRId64 " created in:%" PRId64 " canceled:%zu in:%" PRId64
           " compact_revision:%" PRId64 " \"%s\", %zu events\n",
           whose, s->id, s->created_revision, s->n_canceled,
           s->canceled_revision, s->compact_revision, s->reason, s->n_events);
}

static bool is_same_watch(const struct watches *w, size_t i, bool print)
{
    const struct watch_seen *a = &w->sides[PAWL].seen[i];
    const struct watch_seen *b = &w->sides[ETCD].seen[i];
    bool same = a->id == b->id && a->created_revision == b->created_revision &&
                a->n_canceled == b->n_canceled &&
                a->canceled_revision == b->canceled_revision &&
                a->compact_revision == b->compact_revision &&
                strcmp(a->reason, b->reason) == 0;

    if (print && !same) {
        printf("watch %zu\n", i);
        print_seen("pawl", a);
        print_seen("etcd", b);
    }
    return same && has_same_events(&w->asked[i], a, b, print);
}

static void print_progress(const char *whose, const struct watch_side *side)
{
    printf("%s: responses to progress requests:", whose);
    for (size_t i = 0; i < side->n_progress; i++) {
        printf(" %" PRId64, side->progress[i]);
    }
    printf("\n");
}

bool watches_are_same(struct watches *w, bool print)
{
    const struct watch_side *a = &w->sides[PAWL], *b = &w->sides[ETCD];
    bool same = true;

    for (int i = 0; i < BOTH; i++) {
        const char *problem = w->sides[i].problem;

        same = same && problem[0] == '\0';
        if (print && problem[0] != '\0') {
            printf("%s: %s\n", i == PAWL ? "pawl" : "etcd", problem);
        }
    }
    if (!is_known(KNOWN_PROGRESS, w->pair->etcd.version) &&
        (a->n_progress != b->n_progress ||
         memcmp(a->progress, b->progress, sizeof(a->progress)) != 0)) {
        same = false;
        if (print) {
            print_progress("pawl", a);
            print_progress("etcd", b);
        }
    }
    for (size_t i = 0; i < w->n; i++) {
        same = is_same_watch(w, i, print) && same;
    }
    return same;
}
