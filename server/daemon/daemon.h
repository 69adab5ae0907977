/*
 * daemon.h - one running member: creates its parts, connects them, and runs one
 * iteration of its event loop. main.c runs it on sockets, the simulator on
 * simulated ones.
 *
 *     start_step()         until it returns START_READY (start.h)
 *     daemon_new()
 *     daemon_tick()        every node.tick_ms
 *     daemon_scrub()       every DAEMON_SCRUB_MS
 *     daemon_iteration()   after all input: requests, messages, ticks
 *     daemon_stop()        the threads flush their writes and exit
 *     daemon_free()
 *
 * Main thread.
 */
#ifndef PAWL_DAEMON_H
#define PAWL_DAEMON_H

#include "server/api/api.h"
#include "server/base/ram.h"
#include "server/daemon/capacity.h"
#include "server/daemon/start.h"
#include "server/join/advertise.h"
#include "server/join/removal.h"
#include "server/join/splitbrain.h"
#include "server/peers/peers.h"
#include "server/peers/quorum.h"
#include "server/recovery/scrub.h"
#include "server/snapshot/snapshot.h"

#define DAEMON_SCRUB_MS 1000

struct daemon_config {
    /* daemon_config_defaults() sets these from the flags. */
    struct ram_plan bounds;
    struct node_config node;
    struct snapshots_config snapshots;
    bool is_exposed;     /* other machines can reach the peer port */
    struct audit *audit; /* borrowed; NULL: none */
    struct service_ports ports;

    void *context;
    /*
     * on_diverged is called if the state of this member differs from that of a
     * majority, at this entry or earlier. on_state_corrupt is called if no
     * valid copy of state.db can be made. In both cases a marker file was
     * written, so the next start rebuilds the file. The process must not serve
     * any more requests: terminate it immediately, or as soon as
     * daemon_iteration() returns.
     */
    void (*on_diverged)(void *context, raft_index index);
    void (*on_state_corrupt)(void *context, const char *why);
    /* This hook lets a simulator observe the node: it may wrap the functions in
     * env. May be NULL. */
    void (*observe)(void *context, struct node_env *env);
};

/* The caller may read the parts; see their headers for the thread. */
struct daemon {
    struct daemon_config config;
    struct start *start;         /* borrowed */
    struct rpc_server *clients;  /* the client port; borrowed */
    struct member self;          /* this member, as it publishes itself */
    struct logthread *logthread; /* both are NULL after daemon_stop() */
    struct statethread *statethread;
    struct peers *peers;
    struct node *node;
    struct snapshots *snapshots;
    struct kvhistory *history, *entry_history; /* see enum statedb_fetcher */
    struct quorum *quorum;
    struct advertise advertise;
    struct api *api;
    struct service *service; /* a part of api */
    struct removal removal;
    /* Why the process must exit; 0 if it may continue. */
    enum peers_rejection rejection;
    struct splitbrain splitbrain;
    struct scrub scrub;
    struct capacity capacity;
};

void daemon_config_defaults(struct daemon_config *c, const struct start *s);

/* start_step() must have returned START_READY. s and clients are borrowed,
 * config is copied. The member serves other members and clients from now on. */
struct daemon *daemon_new(const struct daemon_config *config, struct start *s,
                          struct rpc_server *clients);

/* Returns true if work is left, so that the caller must not wait for events
 * before the next iteration. */
bool daemon_iteration(struct daemon *d);
/* Returns the reason for which the process must exit, or 0. */
enum peers_rejection daemon_tick(struct daemon *d);
/* Take the next step of server/recovery/scrub.h, and pack state.db if space
 * is scarce. */
void daemon_scrub(struct daemon *d);

/*
 * Call this after the RPC servers of the client port and the peer port were
 * freed. If write is true, all applied changes are written to state.db first;
 * pass false if the disk has failed.
 */
void daemon_stop(struct daemon *d, bool write);
/* Pending requests fail with ST_STOPPED. */
void daemon_free(struct daemon *d);

#endif
