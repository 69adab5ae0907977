/*
 * fetch.h - the answering side of Peer.FetchEntries: entries of our log for a
 * member whose own are damaged. While we are being repaired ourselves they
 * come from the damaged file, later from the core. Main thread.
 */
#ifndef PAWL_FETCH_H
#define PAWL_FETCH_H

#include "peer.pb-c.h"
#include "proto/rpc/rpc.h"
#include "raft/raft.h"
#include "server/log/vow.h"
#include "server/node/node.h"

/* Where entries come from. */
struct fetch_source {
    void *context;
    /* Fill all but entries and next; memory from the arena. */
    void (*describe)(void *context, struct arena *arena,
                     Pawl__Peer__V1__FetchReply *out);
    /* NULL: not held, or not to be read. */
    const struct raft_entry *(*entry_at)(void *context, raft_index i);
    /* Who asks knows that this entry is committed. NULL: it is no use. */
    void (*learn)(void *context, raft_index committed, raft_term term);
};

/* For describe(): another configuration that may count, encoded; the newest
 * last. Borrowed until the reply is encoded. */
void fetch_add_configuration(Pawl__Peer__V1__FetchReply *out,
                             struct arena *arena, struct slice configuration);

/* What a source tells who asks for these; first 0: no entries. Memory from the
 * arena, and the source's own: encode it before that changes. */
void fetch_answer(const struct fetch_source *source, uint64_t first,
                  uint64_t last, struct arena *arena,
                  Pawl__Peer__V1__FetchReply *out);

struct fetch; /* one a server */

/* Adds the method; until there is a source it answers UNAVAILABLE. */
struct fetch *fetch_new(struct rpc_server *server);
void fetch_free(struct fetch *f); /* after the server; NULL is fine */
/* source is copied; NULL: none. */
void fetch_set_source(struct fetch *f, uint64_t cluster_id, raft_id self,
                      const struct fetch_source *source);

/*
 * Who may ask: ST_OK, or why not. Besides, who asks must be of the cluster and
 * mean this member.
 */
typedef enum status fetch_judge(void *context, const struct rpc_call *c,
                                const Pawl__Peer__V1__Hello *h);
void fetch_set_judge(struct fetch *f, fetch_judge *judge, void *context);

/*
 * A running member sends a copy of its state.db, of that entry or a later one,
 * to who lost its own. It may be asked again and again. False: that came to
 * nothing, and somebody else may do better.
 */
typedef bool fetch_give(void *context, raft_id to, raft_index from);
void fetch_set_giver(struct fetch *f, fetch_give *give, void *context);

/* The source that is a running member; all are borrowed. */
struct fetch_running {
    const struct raft *raft;
    const struct vow *vow;
    struct node *node; /* that has a state to give; NULL: there is none */
};
struct fetch_source fetch_from_raft(struct fetch_running *running);

#endif
