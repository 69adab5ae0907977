/*
 * start.h - member startup, before the node runs: determines the member id,
 * locks and checks the data directory, and repairs it from the other members.
 *
 *     start_new()               the peer port is open already
 *     start_step()              repeated; the loop runs in between
 *         START_WAITING             for other members
 *         START_IDENTIFIED          once: the member id is known, and no
 *                                   database was opened yet
 *         START_READY               the data directory is loaded: daemon_new()
 *         anything else             startup has failed: start_error()
 *     start_free()              after daemon_free()
 *
 *     INSPECTING ── has data ─────────► IDENTIFIED ── loaded ──► READY
 *         │                              ▲  │   ▲
 *         └─ no data ──► JOINING ────────┘  │   └─────────────┐
 *                                           └─ corrupt ──► REPAIRING
 *
 * With --force-new-cluster, ASKING comes before JOINING, or else interrupts
 * IDENTIFIED once the data is loaded.
 *
 * No function here terminates the process or waits for anything but a disk, so
 * the simulator starts its members with the same code. Main thread.
 */
#ifndef PAWL_START_H
#define PAWL_START_H

#include "server/backup/restore.h"
#include "server/join/identify.h"
#include "server/join/join.h"
#include "server/options/options.h"
#include "server/recovery/datadir.h"
#include "server/recovery/repair.h"

struct peer_key;

/* Call start_step() at least this often. */
#define START_STEP_MS JOIN_STEP_MS

enum [[nodiscard]] start_status {
    START_WAITING,
    START_IDENTIFIED,
    START_READY,
    START_FAILED,
    START_REMOVED,        /* the member was removed from its cluster */
    START_REJECTED,       /* see MARKER_REJECTED */
    START_NOT_FORCED,     /* --force-new-cluster may cause a split brain */
    START_BEYOND_REPAIR,  /* see DATADIR_BEYOND_REPAIR */
    START_BINARY_TOO_OLD, /* the data needs a newer version of pawl */
};

struct start_config {
    const struct release *release; /* borrowed */
    struct options *options;       /* borrowed; gets cluster_id and member_id */
    struct rpc_loop *loop;         /* borrowed */
    struct rpc_server *members;    /* the peer port; borrowed */
    uint64_t incarnation;          /* identifies this process; never 0 */
    /* The member key: see peer_key_load(). Borrowed. */
    struct peer_key *key;
    struct trust *trust; /* borrowed */
    /* For a simulator: see struct datadir_config. */
    unsigned log_wal_pages, state_wal_pages;
};

enum start_state {
    STATE_INSPECTING,
    STATE_JOINING,
    STATE_IDENTIFIED,
    STATE_ASKING,
    STATE_REPAIRING,
    STATE_READY,
};

/* The caller may read this struct. The daemon uses its parts. */
struct start {
    struct start_config config;
    enum start_state state;
    char error[DATADIR_ERROR_BYTES];

    int dir_fd; /* holds the lock on the data directory; -1: not locked */
    struct space *space; /* NULL: not opened */
    struct datadir dir;
    char **peer_urls; /* this member's URLs; dir borrows them */
    size_t n_peer_urls;

    /*
     * These peer services run during startup too, because the other members may
     * be starting at the same time.
     */
    struct identify identify;
    struct repair *repair;

    /*
     * The marker file "bootstrap", as it was found or written during startup.
     */
    struct bootstrap_marker marker;
    struct members servers_to_ask; /* after a restore, and while ASKING */
    struct identify_round *round;  /* while ASKING */
    uint64_t asked_ms;             /* when ASKING began; 0: it has not */
    /* These fields are used only in the first start of a member. */
    struct restored_cluster restored;
    struct joiner *joiner;       /* while JOINING */
    struct discovery *discovery; /* while JOINING, with --discovery-srv */
    struct join_result joined;
};

struct start *start_new(const struct start_config *config);
void start_free(struct start *s); /* NULL is fine */

/* Take the next step. Do not call it from a callback of the loop. */
enum start_status start_step(struct start *s);
const char *start_error(const struct start *s);

/* This member as its flags describe it, without client URLs. The result borrows
 * from s. */
struct member start_describe_self(const struct start *s);

/* Record in raft.db that the member was removed, so that no later start uses
 * this data directory. The log thread must not be running. */
void start_record_removal(struct start *s);

#endif
