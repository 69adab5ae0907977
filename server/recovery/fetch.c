/*
 * fetch.c - answers Peer.FetchEntries.
 */
#include "server/recovery/fetch.h"

#include <stdlib.h>

#include "raft/base.h"

#define PROTOCOL_VERSION 1
/* Of entry data in one reply, past the first entry. */
#define REPLY_BYTES_MAX ((size_t)1 << 20)
#define REPLY_ENTRIES_MAX 10000

struct fetch {
    struct rpc_server *server;
    uint64_t cluster_id;
    raft_id self;
    bool is_set;
    struct fetch_source source;
    fetch_judge *judge; /* NULL: none yet */
    void *judge_context;
    fetch_give *give; /* NULL: nobody yet */
    void *give_context;
};

static void add_entry(Pawl__Peer__V1__FetchReply *out,
                      const struct raft_entry *e, struct arena *arena)
{
    Pawl__Peer__V1__Entry *copy = arena_alloc(arena, sizeof(*copy));

    pawl__peer__v1__entry__init(copy);
    copy->index = e->index;
    copy->term = e->term;
    copy->type = (uint32_t)e->type;
    copy->data.len = e->size;
    copy->data.data = (uint8_t *)e->data; /* encoded before it can change */
    out->entries[out->n_entries++] = copy;
}

void fetch_add_configuration(Pawl__Peer__V1__FetchReply *out,
                             struct arena *arena, struct slice configuration)
{
    size_t n = out->n_configurations++;
    ProtobufCBinaryData *list = arena_alloc(arena, (n + 1) * sizeof(*list));

    for (size_t i = 0; i < n; i++) { /* they are few */
        list[i] = out->configurations[i];
    }
    list[n].len = configuration.size;
    list[n].data = (uint8_t *)(uintptr_t)configuration.data; /* only read */
    out->configurations = list;
}

/* Bounded in bytes, entries, and in places that are looked at. */
static void add_entries(const struct fetch_source *s, uint64_t first,
                        uint64_t last, struct arena *arena,
                        Pawl__Peer__V1__FetchReply *out)
{
    size_t bytes = 0, n = 0;

    out->entries =
        arena_alloc(arena, REPLY_ENTRIES_MAX * sizeof(out->entries[0]));
    for (uint64_t i = first; i <= last && i <= out->last_index; i++) {
        const struct raft_entry *e = s->entry_at(s->context, i);

        if (n == REPLY_ENTRIES_MAX || bytes > REPLY_BYTES_MAX) {
            out->next = i;
            return;
        }
        n++;
        if (e != NULL) {
            bytes += e->size;
            add_entry(out, e, arena);
        }
    }
}

void fetch_answer(const struct fetch_source *source, uint64_t first,
                  uint64_t last, struct arena *arena,
                  Pawl__Peer__V1__FetchReply *out)
{
    source->describe(source->context, arena, out);
    if (first != 0) {
        add_entries(source, first, last, arena, out);
    }
}

static enum status refusal(const struct fetch *f, const struct rpc_call *c,
                           const Pawl__Peer__V1__Hello *h)
{
    if (h == NULL || h->version != PROTOCOL_VERSION) {
        return ST_NO_HELLO;
    }
    if (h->cluster != f->cluster_id || h->to != f->self) {
        return ST_OTHER_MEMBER;
    }
    return f->judge != NULL ? f->judge(f->judge_context, c, h) : ST_OK;
}

static void on_fetch(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__FetchRequest *rq =
        (const Pawl__Peer__V1__FetchRequest *)m;
    const struct fetch *f = rpc_call_service(c);
    struct arena *arena = rpc_call_arena(c);
    Pawl__Peer__V1__FetchReply reply = PAWL__PEER__V1__FETCH_REPLY__INIT;
    enum status why;

    if (!f->is_set) {
        rpc_call_finish(c, GRPC_UNAVAILABLE, "pawl: starting");
        return;
    }
    why = refusal(f, c, rq->hello);
    if (why != ST_OK) {
        rpc_call_fail(c, why);
        return;
    }
    rpc_call_admit(c);
    if (f->source.learn != NULL && rq->committed != 0) {
        f->source.learn(f->source.context, rq->committed, rq->committed_term);
    }
    fetch_answer(&f->source, rq->first, rq->last, arena, &reply);
    if (f->give != NULL && rq->state_from != 0 &&
        !f->give(f->give_context, rq->hello->from, rq->state_from)) {
        reply.state = 0;
    }
    rpc_call_reply(c, &reply.base);
}

static const struct rpc_method methods[] = {
    {
        .path = "/pawl.peer.v1.Peer/FetchEntries",
        .request = &pawl__peer__v1__fetch_request__descriptor,
        .on_message = on_fetch,
    },
};

struct fetch *fetch_new(struct rpc_server *server)
{
    struct fetch *f = mem_alloc(1, sizeof(*f));

    f->server = server;
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), f);
    return f;
}

void fetch_free(struct fetch *f)
{
    free(f);
}

void fetch_set_source(struct fetch *f, uint64_t cluster_id, raft_id self,
                      const struct fetch_source *source)
{
    f->cluster_id = cluster_id;
    f->self = self;
    f->is_set = source != NULL;
    if (source != NULL) {
        f->source = *source;
    }
}

void fetch_set_judge(struct fetch *f, fetch_judge *judge, void *context)
{
    f->judge = judge;
    f->judge_context = context;
}

void fetch_set_giver(struct fetch *f, fetch_give *give, void *context)
{
    f->give = give;
    f->give_context = context;
}

/* ---- a running member ---------------------------------------------------- */

static void tell_configurations(const struct raft *r, struct arena *arena,
                                Pawl__Peer__V1__FetchReply *out)
{
    raft_index committed = raft_commit_index(r);
    struct slice copy;
    uint8_t *bytes = raft_configuration_encode(
        raft_configuration_at(r, committed), &copy.size);

    copy.data = arena_copy(arena, bytes, copy.size);
    raft_mem_free(bytes);
    fetch_add_configuration(out, arena, copy);
    for (raft_index i = committed + 1; i <= raft_last_index(r); i++) {
        const struct raft_entry *e = raft_entry_at(r, i);

        if (e->type == RAFT_ENTRY_CONFIG) {
            fetch_add_configuration(out, arena,
                                    (struct slice){e->data, e->size});
        }
    }
}

static void describe_raft(void *context, struct arena *arena,
                          Pawl__Peer__V1__FetchReply *out)
{
    const struct fetch_running *running = context;
    const struct raft *r = running->raft;
    const struct vow *v = running->vow;

    out->sound = true;
    out->term = raft_current_term(r);
    out->last_index = raft_stable_index(r); /* what it lost is no log */
    out->last_term = raft_term_at(r, out->last_index);
    out->state = running->node != NULL ? node_state_index(running->node) : 0;
    if (v->held && (v->term > out->last_term || (v->term == out->last_term &&
                                                 v->index > out->last_index))) {
        out->last_term = v->term;
        out->last_index = v->index;
    }
    tell_configurations(r, arena, out);
}

static const struct raft_entry *raft_entry(void *context, raft_index i)
{
    return raft_entry_at(((struct fetch_running *)context)->raft, i);
}

static void learn(void *context, raft_index committed, raft_term term)
{
    const struct fetch_running *running = context;

    if (running->node != NULL) {
        node_learn_committed(running->node, committed, term);
    }
}

struct fetch_source fetch_from_raft(struct fetch_running *running)
{
    return (struct fetch_source){
        .context = running,
        .describe = describe_raft,
        .entry_at = raft_entry,
        .learn = learn,
    };
}
