/*
 * internal.h - shared by the files of server/node.
 */
#ifndef PAWL_NODEINTERNAL_H
#define PAWL_NODEINTERNAL_H

#include "server/base/slowlog.h"
#include "server/node/node.h"
#include "server/node/reports/digests.h"

TAILQ_HEAD(proposal_list, node_proposal);
LIST_HEAD(read_list, node_read);
LIST_HEAD(lease_query_list, node_lease_query);

struct memory_quota {
    raft_id member;
    uint64_t bytes;
};

/* Reads that share one read index. */
struct read_batch {
    TAILQ_ENTRY(read_batch) link;
    uint64_t context;  /* number of its first read index request */
    uint64_t asked_ms; /* of the last read index request */
    raft_id leader;    /* at the first request */
    bool is_slow;      /* there was more than one request */
    bool confirmed;
    raft_index index; /* if confirmed */
    struct read_list reads;
};

TAILQ_HEAD(read_batch_list, read_batch);

/* A member that reported a full disk. */
struct full_member {
    raft_id id;
    uint64_t received_ms;
};

struct node {
    struct node_config config;
    struct node_env env;
    struct raft *raft;
    struct applier *applier;
    struct arena arena;    /* for the entry that is being applied */
    struct applied result; /* of that entry */
    uint64_t applying_ms;  /* when its first step began */
    bool in_ready;         /* between raft_ready() and raft_advance() */
    struct tasks tasks;
    struct task upkeep; /* applier_work() */

    /* As of the last notice_role(). */
    enum raft_role role;
    raft_id leader;
    raft_term term;
    raft_term applied_term; /* of the newest applied entry */
    raft_term settled_term; /* the last one in which this member, as leader,
                               applied an entry of its own */
    raft_term leader_term;  /* the last one in which it knew a leader, */
    uint64_t leader_ms;     /* since when, */
    uint64_t led_ms;        /* and how long the leader before led */
    uint64_t clock_ticks;   /* passed to the core so far */

    /* Proposals: by slot, and in order of their start. */
    struct node_proposal **slots;
    uint32_t *free_slots;
    size_t n_slots, n_free_slots;
    uint64_t generation;
    struct proposal_list queued;  /* PROPOSAL_QUEUED */
    struct writer *writers;       /* that have some of these; uthash */
    TAILQ_HEAD(, writer) turns;   /* the same; the first one is next */
    struct proposal_list waiting; /* PROPOSAL_WAITING */
    struct proposal_list sent;    /* all other states */
    struct budget bulk; /* bytes of the bulk proposals in waiting and sent */
    bool propose_soon;  /* there is a new reason to try those in waiting */

    /* Reads: new ones, then batches in order of their start. */
    struct read_list new_reads;
    struct read_list revision_reads; /* node_read_revision() */
    struct read_batch_list read_batches;
    uint64_t read_context;
    size_t read_batches_unconfirmed;
    bool has_caught_up; /* see node_has_caught_up() */

    /* Lease requests that wait for the leader; also hashed by number, because
     * there are many after a time without a leader. */
    struct lease_query_list lease_queries;
    struct node_lease_query *queries_by_request; /* the same; uthash */
    uint64_t lease_request;
    size_t foresee_work; /* of applier_foresee(), in this round */

    /* The alarm CORRUPT was active at the last tick; since when; and for how
     * long it was active before that. */
    bool is_frozen;
    uint64_t frozen_since_ms, frozen_ms;

    /* The newest revoke of an expired lease that we proposed, and its term. */
    raft_index expiry_index;
    raft_term expiry_term;
    /* The same for the newest lease checkpoint. */
    raft_index checkpoint_index;
    raft_term checkpoint_term;
    bool renewals_wait; /* perhaps, until it is committed */

    /* See limit_log() in node.c. */
    bool is_log_full, delays_batches;
    uint64_t unconfirmed_batch; /* it is synced; 0: the core knows of all */

    /* state.db */
    size_t state_writes;    /* in progress */
    size_t writing_bytes;   /* of their changes */
    bool disk_is_low;       /* see node_set_disk_low() */
    size_t inherited_bytes; /* of the unapplied entries when it became leader */
    raft_index state_index; /* the newest one that state.db certainly has */

    /* recovery.c */
    raft_term abstain_term;   /* of raft_start */
    bool abstained;           /* at the last tick */
    raft_id snapshot_source;  /* the member that is asked for a snapshot */
    bool source_responded;    /* to the last request */
    uint64_t request_due_ms;  /* of the next request */
    uint64_t recovery_log_ms; /* of the last progress, or warning */

    bool restoring;            /* a snapshot is being installed */
    raft_index retained_after; /* see node_retain_log() */
    raft_index incoming_index; /* see node_expect_snapshot() */
    uint64_t state_taken_ms;

    /* append.c: the log has the uptime of this leader up to that time of
     * node_boot_ms(), if it is still the same term. */
    raft_term uptime_term;
    uint64_t uptime_recorded_ms;
    struct buffer appended; /* the last command, with its times */

    uint64_t next_compaction_ms; /* of node_boot_ms() */

    struct digests *digests;
    struct node_figures figures;

    /* Full disks: of this member, and as reported by others. */
    bool out_of_space;
    uint64_t out_of_space_ms; /* since when */
    bool space_reported;
    uint64_t space_reported_ms;
    uint64_t transfer_retry_ms; /* no transfer before this time */
    struct full_member *full;
    size_t n_full;

    unsigned cluster_level; /* see struct node_levels */

    /* memory.c */
    struct memory_quota *quotas; /* as reported by other members */
    size_t n_quotas;
    uint64_t quota_reported_ms;
    bool memory_was_full; /* at the last tick */

    /* slow.c */
    struct slowlog slow_applies, late_heartbeats;
    bool sends_heartbeats;      /* it leads, and has sent one */
    uint64_t heartbeat_sent_ms; /* of the last one */

    /* lag.c; on the leader: one for each member, as in the configuration. */
    struct member_lag *lags;
    size_t n_lags;

    struct {
        node_listener *fn;
        void *context;
    } listeners[NODE_LISTENERS_MAX];
    size_t n_listeners;
    void (*on_permissions)(void *context); /* NULL: none */
    void *permissions_context;
};

/* Would a request wait for a snapshot, or for a disk that hangs? */
bool node_cannot_apply(const struct node *n);

/* slow.c */
void node_check_heartbeats(struct node *n, const struct raft_ready *rd);
void node_heartbeats_tick(struct node *n);

/* recovery.c */
void node_recovery_tick(struct node *n, uint64_t now_ms);
void node_on_snapshot_request(struct node *n, raft_id from,
                              const Pawl__Peer__V1__Forward *item);
void node_on_snapshot_response(struct node *n,
                               const Pawl__Peer__V1__ForwardResult *item);

/* Has give_up_ms passed without a leader? */
bool node_gives_up(const struct node *n, const struct node_read *r,
                   uint64_t now_ms);

/* append.c */
/* As raft_propose(), but the entry has up to so many more bytes. */
#define NODE_TIMES_BYTES_MAX 14
enum raft_status node_append(struct node *n, const uint8_t *command,
                             size_t size, raft_index *index);
/* A command for which no request waits. 0: it was not appended. */
raft_index node_append_own(struct node *n,
                           const Pawl__Command__V1__Command *cmd);
/* Leader: for how long it has led since the uptime of its last command. The
 * first call in a term starts the count. */
uint64_t node_unrecorded_uptime_ms(struct node *n);

/* proposal.c */
/* The low bits of a request's number are its slot. */
#define NODE_SLOT_BITS 24
/* Give p a slot and a number; then queue it, once it has its data. */
void node_number_proposal(struct node *n, struct node_proposal *p);
void node_queue_proposal(struct node *n, struct node_proposal *p,
                         bool no_deadline);
void node_proposals_start(struct node *n); /* propose those that wait */
/* Would node_proposals_start() take a bulk proposal from its queue? */
bool node_can_admit_bulk(const struct node *n);
/* Complete the request of an applied entry, if it came from this process. */
void node_proposal_applied(struct node *n, const struct applied *result);
/* An entry of a newer term was applied: propose the lost ones again. */
void node_proposals_requeue(struct node *n, raft_term applied_term);
void node_proposals_restored(struct node *n); /* a snapshot was installed */
void node_proposals_tick(struct node *n, uint64_t now_ms);
void node_proposals_stop(struct node *n);
enum status node_timeout_status(const struct node *n, bool under_way);

/* state.c */
void node_state_round(struct node *n); /* write it to state.db if it is time */
/*
 * A delete or a put with ignore_value is a small entry that may copy many
 * bytes, so the Raft log does not slow it down. True: too many copies wait for
 * state.db, and no entry begins until the state thread has taken them.
 */
bool node_state_is_behind(const struct node *n);
/* Do bulk proposals wait for state.db? That begins long before entries wait. */
bool node_state_delays_bulk(const struct node *n);
/* Have the entries that are not applied reached config.unapplied_bytes_max? */
bool node_has_too_many_unapplied(const struct node *n);

/* read.c */
void node_reads_start(struct node *n);
void node_read_result(struct node *n, const struct raft_read_result *result);
void node_reads_serve(struct node *n);
void node_reads_tick(struct node *n, uint64_t now_ms);
void node_reads_stop(struct node *n);

/* lease.c */
void node_lease_query_for(struct node *n, raft_id from, uint64_t request,
                          bool renew, int64_t id);
void node_lease_result(struct node *n,
                       const Pawl__Peer__V1__ForwardResult *item);
void node_leases_resend(struct node *n);
void node_leases_tick(struct node *n, uint64_t now_ms);
/* Once per round: continue to renew leases whose end is recorded in the log. */
void node_leases_round(struct node *n);
void node_leases_stop(struct node *n);

/* member.c */
enum node_change {
    NODE_CHANGE_TAKEN,
    NODE_CHANGE_LATER,  /* another change is in progress, this member does not
                           lead, or does not know yet which members are active */
    NODE_CHANGE_REFUSED /* *why has the reason */
};
/* Leader: check an encoded MemberChange and propose its configuration. */
enum node_change node_try_change(struct node *n, const uint8_t *data,
                                 size_t size, enum status *why);
void node_forwarded_change(struct node *n, raft_id from,
                           const Pawl__Peer__V1__Forward *item);
void node_members_tick(struct node *n);
void node_members_applied(struct node *n); /* logs the new list */

/* level.c. Also those of submessages. Their memory is not freed. */
void node_drop_unknown_fields(ProtobufCMessage *m);
/* Sets c->level. Returns the level that c needs. */
unsigned node_set_command_level(const struct node *n,
                                Pawl__Command__V1__Command *c);

/* memory.c */
void node_on_memory_quota(struct node *n, raft_id from, uint64_t bytes);
/* Has the data reached the quota of this member, and is that quota lower than
 * those of all voters? */
bool node_exceeds_lower_quota(const struct node *n, raft_id id);
void node_memory_tick(struct node *n, uint64_t now_ms);

/* space.c */
/* Send an item that gets no response to all other members. */
void node_report_to_members(struct node *n,
                            const Pawl__Peer__V1__Forward *item);
void node_on_out_of_space(struct node *n, raft_id from, bool out_of_space);
/* As node_member_is_full(), but also for another member that is a learner. */
bool node_reports_full(const struct node *n, raft_id id);
/* Has a majority of the voters free space for new entries? */
bool node_majority_has_space(const struct node *n);
void node_space_tick(struct node *n, uint64_t now_ms);
/* Leader: must this encoded command be rejected, because disks or the memory
 * are full? */
bool node_rejects_for_space(struct node *n, const uint8_t *data, size_t size);

/* state.c: this member has become the leader. */
void node_count_inherited(struct node *n);

/* lag.c: once per round. */
void node_lags_round(struct node *n);

/* compact.c */
void node_compaction_tick(struct node *n);

/* digest.c */
void node_on_digest(struct node *n, raft_id from,
                    const Pawl__Peer__V1__Forward *item);
void node_digest_round(struct node *n);

#endif
