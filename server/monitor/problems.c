/*
 * problems.c - the checks of a cluster. docs/operate/doctor.md lists them, with
 * their limits, and names the rules of examples/alerts.yml that report the same
 * faults.
 */
#include "server/monitor/problems.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/tls/tls.h"
#include "server/monitor/expiry.h"
#include "server/monitor/parts.h"
#include "server/node/reports/memory.h"
#include "server/node/reports/space.h"
#include "server/node/retention.h"
#include "server/peers/quorum.h"
#include "server/state/members.h"

#define HOUR_S INT64_C(3600)
#define DAY_S (24 * HOUR_S)

#define LAG_ENTRIES_MAX 10000
#define LAG_MS_MAX 5000
/* The alert PawlSlowDisk fires at about the same steady latency. */
#define WRITE_MS_MAX 250
#define FREE_BYTES_MIN 200000000
#define QUOTA_PERCENT_MAX 90
#define CLOCK_MS_MAX 1000
/* Two hours more than a day, because a daily backup may be late. */
#define BACKUP_AGE_S_MAX (26 * HOUR_S)

#define SEVERITY(x) PAWL__V1__PROBLEM__SEVERITY__##x

typedef Pawl__V1__StatsResponse stats;

struct health_check {
    const struct service *service;
    int64_t now_s;
    struct arena *arena;
    const struct member *members;
    Pawl__V1__MemberStats *const *reports; /* one for each member */
    size_t n;
    Pawl__V1__Problem **problems; /* from malloc */
    size_t n_problems;
};

/*
 * Adds a problem. The strings are literals, or in the arena. member is 0 for a
 * problem of the whole cluster.
 */
static void add(struct health_check *c, Pawl__V1__Problem__Severity severity,
                const char *check, raft_id member, const char *title,
                const char *advice)
{
    Pawl__V1__Problem *p = arena_alloc(c->arena, sizeof(*p));

    pawl__v1__problem__init(p);
    p->severity = severity;
    p->member = member;
    /* The three strings are not modified. */
    p->check = (char *)(uintptr_t)check;
    p->title = (char *)(uintptr_t)title;
    p->advice = (char *)(uintptr_t)advice;
    ARRAY_APPEND(c->problems, c->n_problems, p);
}

#define TEXT(...) arena_printf(c->arena, __VA_ARGS__)

static const char *name_of(const struct health_check *c, raft_id id)
{
    const struct member *m =
        members_find(applier_member_set(c->service->applier), id);

    return m != nullptr && m->name != nullptr && m->name[0] != '\0'
               ? m->name
               : TEXT("%" PRIx64, id);
}

/* Appends to a list such as "n1, n2", which is NULL at first. */
static const char *join(const struct health_check *c, const char *list,
                        const char *item)
{
    return list != nullptr ? TEXT("%s, %s", list, item) : item;
}

/* Returns a string such as "5 hours". */
static const char *duration_text(const struct health_check *c, int64_t s)
{
    return s >= 2 * DAY_S    ? TEXT("%" PRId64 " days", s / DAY_S)
           : s >= 2 * HOUR_S ? TEXT("%" PRId64 " hours", s / HOUR_S)
           : s >= 120 ? TEXT("%" PRId64 " minutes", s / 60)
                      : TEXT("%" PRId64 " second%s", s, s == 1 ? "" : "s");
}

static bool is_near_quota(uint64_t used, uint64_t quota)
{
    return quota > 0 && used > quota / 100 * QUOTA_PERCENT_MAX;
}

/* ---- members and quorum -------------------------------------------------- */

static bool responds(const struct health_check *c, size_t i)
{
    return c->reports[i]->failure[0] == '\0';
}

/* Returns the reason why this member has no quorum, or NULL if it has one. */
static const char *missing_quorum(const struct health_check *c)
{
    struct quorum *q = c->service->parts->quorum;

    return q != nullptr ? quorum_problem(q) : nullptr;
}

/*
 * A member without a quorum cannot tell whether the others are down, or are
 * working without it. In the second case, disaster recovery splits the cluster.
 */
static void check_quorum(struct health_check *c)
{
    const char *problem = missing_quorum(c);
    size_t n_voters = 0, n_up = 0, quorum;

    for (size_t i = 0; i < c->n; i++) {
        n_voters += !c->members[i].is_learner;
        n_up += !c->members[i].is_learner && responds(c, i);
    }
    quorum = n_voters / 2 + 1;
    if (problem != nullptr) {
        add(c, SEVERITY(ERROR), "quorum", 0,
            TEXT("%s has %.*s", c->service->config.self->name,
                 (int)strcspn(problem, ";"), problem),
            "This member cannot serve reads or writes, but the others may "
            "still have a quorum. Before you change anything, run 'pawlctl "
            "doctor' with the endpoints of all members. Restart those that are "
            "down, with their existing data. Follow docs/recover/recovery.md "
            "only if a "
            "majority is permanently lost, because it would split a cluster "
            "that is still working.");
    } else if (n_up < n_voters && n_up <= quorum) {
        add(c, SEVERITY(ERROR), "redundancy", 0,
            "The cluster cannot tolerate another failure",
            TEXT("%zu of %zu voting members are responding, and a quorum "
                 "requires %zu. Start or replace the others.",
                 n_up, n_voters, quorum));
    }
}

/* A lost state.db is a problem only without a leader, because a leader can send
 * a snapshot. */
static void check_state(struct health_check *c)
{
    const struct raft *raft = node_raft(c->service->node);

    if (raft_needs_snapshot(raft) && !raft_has_active_leader(raft)) {
        add(c, SEVERITY(ERROR), "state", c->service->config.member_id,
            TEXT("%s has lost its state.db, and there is no leader",
                 c->service->config.self->name),
            "Start all members. If none of them sends a snapshot, stop them, "
            "keep all their files, and run 'pawl-salvage'; see "
            "docs/recover/salvage.md.");
    }
}

static void check_members(struct health_check *c)
{
    for (size_t i = 0; i < c->n; i++) {
        const struct member *m = &c->members[i];
        const char *name = name_of(c, m->id);
        const char *url = m->n_peer_urls > 0 ? m->peer_urls[0] : "it";

        if (responds(c, i)) {
            continue;
        }
        if (peers_secret_differs(c->service->parts->peers, m->id)) {
            add(c, SEVERITY(WARNING), "secret", m->id,
                TEXT("%s cannot connect to %s: %s",
                     c->service->config.self->name, name,
                     c->reports[i]->failure),
                "Use the same secret (the content of --cluster-secret-file) "
                "on all members, and restart each member whose file or flag "
                "you change.");
        } else if (m->n_client_urls == 0) {
            add(c, SEVERITY(WARNING), "member", m->id,
                TEXT("Member %s at %s has not started yet", name, url),
                TEXT("Start it, or remove it with 'pawlctl member remove %s'.",
                     name));
        } else if (missing_quorum(c) != nullptr) {
            add(c, SEVERITY(WARNING), "member", m->id,
                TEXT("%s is not responding to %s: %s", name,
                     c->service->config.self->name, c->reports[i]->failure),
                TEXT("Start the member if it is down. If it is running, check "
                     "the network path from %s to %s.",
                     c->service->config.self->name, url));
        } else {
            add(c, SEVERITY(WARNING), "member", m->id,
                TEXT("%s is not responding: %s", name, c->reports[i]->failure),
                TEXT("Start the member if it is down. If it is running, read "
                     "its log, and check the network path to %s. If it is "
                     "permanently lost, see 'pawlctl member replace --help'.",
                     url));
        }
    }
}

static void check_other_clusters(struct health_check *c, raft_id id,
                                 const stats *reported)
{
    if (reported->foreign_server[0] != '\0') {
        add(c, SEVERITY(WARNING), "flags", id,
            TEXT("--initial-cluster on %s lists %s, which belongs to a "
                 "different cluster",
                 name_of(c, id), reported->foreign_server),
            "The two clusters share no keys or locks. If they are meant to be "
            "separate, correct the flag. If not, see "
            "docs/recover/split-brain.md.");
    }
    if (reported->bootstraps_alone && c->n > 1) {
        add(c, SEVERITY(NOTE), "flags", id,
            TEXT("--initial-cluster on %s lists no other member",
                 name_of(c, id)),
            "If that member loses its data, it creates a new, empty cluster. "
            "Add the other members to the flag, and restart it.");
    }
    if (reported->foreign_peer[0] != '\0') {
        add(c, SEVERITY(WARNING), "split-brain", id,
            TEXT("%s is rejecting connections from a different cluster: %s",
                 name_of(c, id), reported->foreign_peer),
            "If that server is obsolete, stop it. If it may have data that you "
            "need, or serves clients, see docs/recover/split-brain.md.");
    }
}

static bool is_reached_by_any_member(const struct health_check *c, raft_id id)
{
    for (size_t i = 0; i < c->n; i++) {
        const stats *reported = c->reports[i]->stats;

        for (size_t j = 0; reported != nullptr && j < reported->n_links; j++) {
            if (reported->links[j]->member == id &&
                reported->links[j]->failure[0] == '\0') {
                return true;
            }
        }
    }
    return false;
}

/*
 * A link is broken if a member does not respond to one member, but does respond
 * to another. Each end of the link reports its own view. The title contains no
 * numbers, so that `pawlctl doctor` recognises the same problem in the
 * responses of several members.
 */
static void check_links(struct health_check *c, raft_id id,
                        const stats *reported)
{
    for (size_t i = 0; i < reported->n_links; i++) {
        const Pawl__V1__StatsResponse__Link *k = reported->links[i];
        const struct member *to =
            members_find(applier_member_set(c->service->applier), k->member);

        if (k->failure[0] != '\0' && to != nullptr &&
            is_reached_by_any_member(c, to->id)) {
            add(c, SEVERITY(WARNING), "link", id,
                TEXT("The link from %s to %s is broken", name_of(c, id),
                     name_of(c, to->id)),
                TEXT("Both members are running, but %s reports: %s. Check "
                     "routes, firewalls and DNS between that member and %s, in "
                     "both directions. Do not restart any member until the "
                     "link is fixed, because the others may be unable to elect "
                     "a leader.",
                     name_of(c, id), k->failure,
                     to->n_peer_urls > 0 ? to->peer_urls[0] : "it"));
        }
    }
}

/* Returns the lag of that member as the leader has reported it, or NULL. */
static const Pawl__V1__StatsResponse__Lag *lag_of(const struct health_check *c,
                                                  raft_id id)
{
    raft_id leader = raft_leader(node_raft(c->service->node));

    for (size_t i = 0; i < c->n; i++) {
        const stats *reported = c->reports[i]->stats;

        for (size_t j = 0; c->members[i].id == leader && reported != nullptr &&
                           j < reported->n_lags;
             j++) {
            if (reported->lags[j]->member == id) {
                return reported->lags[j];
            }
        }
    }
    return nullptr;
}

static void check_lag(struct health_check *c, raft_id id, const stats *reported)
{
    const Pawl__V1__StatsResponse__Lag *lag = lag_of(c, id);
    bool is_far_behind = lag != nullptr && (lag->entries > LAG_ENTRIES_MAX ||
                                            lag->ms > LAG_MS_MAX);
    bool is_unready = reported->waits_for[0] != '\0';
    /*
     * If the member has fallen far behind while running, advice to wait would
     * not help, and the leader's report of its lag is more informative.
     */
    bool leader_knows_more = reported->is_only_stale && is_far_behind;

    if (is_unready && !leader_knows_more) {
        add(c, SEVERITY(WARNING), "lag", id,
            TEXT("%s is not ready: %s", name_of(c, id), reported->waits_for),
            "Wait as long as the member is making progress. If it is not, "
            "check its log.");
    } else if (is_far_behind) {
        add(c, SEVERITY(WARNING), "lag", id,
            TEXT("%s lags by %" PRIu64 " s: it is %" PRIu64
                 " entries behind the leader",
                 name_of(c, id), lag->ms / 1000, lag->entries),
            "The member cannot keep up with the leader. Compare its disk, CPU "
            "and network performance with the other members.");
    }
}

/* ---- disks and memory ---------------------------------------------------- */

#define COMPACT                                                                \
    "unneeded keys and run 'pawlctl compaction REVISION' with the current "    \
    "revision%s"

static void check_disk(struct health_check *c, raft_id id,
                       const stats *reported)
{
    if (reported->has_lost_files) {
        add(c, SEVERITY(ERROR), "disk", id,
            TEXT("The data files of %s were deleted, moved or replaced, so it "
                 "is rejecting writes",
                 name_of(c, id)),
            "The files are still open. Run 'pawlctl snapshot save --stale "
            "FILE' against the member before you stop it. Then see \"Deleted "
            "files\" in docs/recover/failures.md.");
    } else if (reported->is_disk_stalled) {
        add(c, SEVERITY(ERROR), "disk", id,
            TEXT("The disk on %s is stalled: a read or write is not completing",
                 name_of(c, id)),
            "Requests that depend on this disk will block or fail. Check the "
            "kernel log for device errors.");
    } else if (reported->log_write_ms > WRITE_MS_MAX) {
        add(c, SEVERITY(WARNING), "disk", id,
            TEXT("The disk on %s is slow: write latency is %" PRIu64 " ms",
                 name_of(c, id), reported->log_write_ms),
            "This disk delays writes and elections whenever the member is "
            "needed for a quorum, for example while another member restarts. "
            "Check for other load on the disk, or use a faster one.");
    }
}

static void check_scrub(struct health_check *c, raft_id id,
                        const stats *reported)
{
    if (reported->scrub_pass_s > DAY_S) {
        add(c, SEVERITY(WARNING), "scrub", id,
            TEXT("%s has not completed an integrity check of state.db for %s",
                 name_of(c, id),
                 duration_text(c, (int64_t)reported->scrub_pass_s)),
            "Corruption may go undetected. Check for a slow disk, or for a "
            "process that holds a lock on the file.");
    }
}

static void check_reader(struct health_check *c, raft_id id,
                         const stats *reported)
{
    if (reported->pinned_wal_bytes > 0) {
        add(c, SEVERITY(WARNING), "reader", id,
            TEXT("Another process is reading state.db on %s, so its WAL has "
                 "grown to %" PRIu64 " MB",
                 name_of(c, id), reported->pinned_wal_bytes / 1000000),
            "The WAL grows until that read ends, and can fill the disk. Stop "
            "the process named in the member's log, such as sqlite3. The "
            "member then frees the space automatically.");
    }
}

static void check_space(struct health_check *c, raft_id id,
                        const stats *reported)
{
    if (node_member_is_full(c->service->node, id)) {
        add(c, SEVERITY(ERROR), "space", id,
            TEXT("%s is out of space", name_of(c, id)),
            TEXT(
                "New puts, leases and locks may be rejected; reads and deletes "
                "still work. Free disk space on the member, raise its "
                "--quota-backend-bytes, or delete " COMPACT
                ". Writes then resume automatically.",
                node_retention_advice(c->service->node)));
    } else if (reported->disk_free_bytes < FREE_BYTES_MIN) {
        add(c, SEVERITY(WARNING), "space", id,
            TEXT("The disk on %s is nearly full: %" PRIu64 " MB free",
                 name_of(c, id), reported->disk_free_bytes / 1000000),
            "Once the disk is full, new puts, leases and locks are rejected. "
            "Free some space.");
    } else if (is_near_quota(reported->db_data_bytes,
                             reported->db_bytes_quota)) {
        add(c, SEVERITY(WARNING), "space", id,
            TEXT("The database on %s has nearly reached --quota-backend-bytes: "
                 "%" PRIu64 " of %" PRIu64 " bytes",
                 name_of(c, id), reported->db_data_bytes,
                 reported->db_bytes_quota),
            TEXT("Raise the quota, or delete " COMPACT ".",
                 node_retention_advice(c->service->node)));
    }
}

static void check_inodes(struct health_check *c, raft_id id,
                         const stats *reported)
{
    if (reported->lacks_inodes) {
        add(c, SEVERITY(WARNING), "space", id,
            TEXT("The file system on %s has few or no free inodes",
                 name_of(c, id)),
            "Backups, snapshots and restarts can fail when no inodes are left. "
            "Delete other files on that file system, and check the result with "
            "'df -i'.");
    }
}

static void check_memory(struct health_check *c)
{
    struct node_memory m = node_memory(c->service->node);

    if (m.is_full || is_near_quota(m.used_bytes, m.quota_bytes)) {
        add(c, m.is_full ? SEVERITY(ERROR) : SEVERITY(WARNING), "memory",
            m.member,
            TEXT("Memory usage has %sreached --quota-memory-bytes on %s: "
                 "%" PRIu64 " of %" PRIu64 " bytes",
                 m.is_full ? "" : "nearly ", name_of(c, m.member), m.used_bytes,
                 m.quota_bytes),
            TEXT("Once the quota is reached, new puts, leases and locks are "
                 "rejected. Give that member more memory or a higher quota, or "
                 "delete " COMPACT ".",
                 node_retention_advice(c->service->node)));
    }
}

/* The text names no prefix, because any user may read it. */
static void check_retention(struct health_check *c)
{
    const struct node_retention r = node_retention(c->service->node);

    if (r.bytes > r.limit_bytes / 2) {
        add(c, SEVERITY(WARNING), "retention", 0,
            TEXT("The retained history has reached %s limit: %" PRIu64
                 " of %" PRIu64 " bytes",
                 r.bytes > r.limit_bytes ? "its" : "half of its", r.bytes,
                 r.limit_bytes),
            "Above the limit, the largest prefix loses the older half of its "
            "history. Find it with 'pawlctl retention list'. Move keys that "
            "change often out of it, and run 'pawlctl retention compact PREFIX "
            "REVISION'. See docs/operate/compaction.md.");
    }
}

static void check_alarms(struct health_check *c)
{
    size_t n;
    const struct alarm *alarms = applier_alarms(c->service->applier, &n);

    for (size_t i = 0; i < n; i++) {
        add(c, SEVERITY(ERROR), "alarm", alarms[i].member,
            TEXT("The %s alarm is active for %s",
                 alarms[i].type == ETCDSERVERPB__ALARM_TYPE__CORRUPT
                     ? "CORRUPT"
                     : "NOSPACE",
                 alarms[i].member == 0 ? "the cluster"
                                       : name_of(c, alarms[i].member)),
            "An operator raised this alarm, and the cluster is rejecting "
            "writes. Run 'pawlctl alarm disarm' to clear it.");
    }
}

/* ---- limits for clients -------------------------------------------------- */

static void check_limits(struct health_check *c, raft_id id,
                         const stats *reported)
{
    if (reported->limited_client[0] != '\0') {
        add(c, SEVERITY(WARNING), "limit", id,
            TEXT("%s has rejected requests from %s in the last minute: %s",
                 name_of(c, id), reported->limited_client,
                 reported->limit_reason),
            "Check that client for a leak or for too many concurrent requests. "
            "If it needs more memory, leases or pending writes, raise "
            "--client-memory-bytes. See docs/reference/limits.md.");
    }
    if (reported->lacks_connections) {
        add(c, SEVERITY(WARNING), "limit", id,
            TEXT("%s has rejected or closed client connections in the last "
                 "minute",
                 name_of(c, id)),
            "The member's log names the client with the highest usage. Check "
            "that client for a connection leak, or raise --client-memory-bytes "
            "and 'ulimit -Hn'. See docs/reference/limits.md.");
    }
    if (reported->has_write_backlog) {
        add(c, SEVERITY(WARNING), "limit", id,
            TEXT("%s has rejected writes in the last minute, because too many "
                 "were pending",
                 name_of(c, id)),
            "Writes are arriving faster than the cluster can commit them. "
            "Reduce the number of concurrent writes, or check for a slow disk "
            "or network.");
    }
}

/* ---- security ------------------------------------------------------------ */

static void check_expiry(struct health_check *c, raft_id id,
                         const stats *reported)
{
    int64_t expires = reported->certificate_expires;
    struct tls_validity validity = {expires, reported->certificate_lifetime_s};
    bool is_over = expires < c->now_s;

    if (expires > 0 && expiry_needs_renewal(validity, c->now_s)) {
        add(c, is_over ? SEVERITY(ERROR) : SEVERITY(WARNING), "certificate", id,
            TEXT(is_over ? "The certificate %s on %s expired %s ago"
                         : "The certificate %s on %s expires in %s",
                 reported->certificate_file, name_of(c, id),
                 duration_text(c, llabs(expires - c->now_s))),
            "New connections fail once the certificate has expired. Run "
            "'pawlctl cert renew FILE' in the CA's directory for both server "
            "and client certificates, and deploy the renewed files. No restart "
            "is needed. If it is a CA that is no longer in use, remove it from "
            "the file.");
    }
}

static bool has_title(const struct health_check *c, const char *title)
{
    for (size_t i = 0; i < c->n_problems; i++) {
        if (strcmp(c->problems[i]->title, title) == 0) {
            return true;
        }
    }
    return false;
}

/* A certificate that several members have seen is listed once. */
static void check_clients(struct health_check *c, raft_id id,
                          const stats *reported)
{
    for (size_t i = 0; i < reported->n_expiring_clients; i++) {
        const char *name = reported->expiring_clients[i]->name;
        int64_t left_s = reported->expiring_clients[i]->expires - c->now_s;
        const char *title =
            TEXT(left_s < 0 ? "The client certificate %s expired %s ago"
                            : "The client certificate %s expires in %s",
                 name[0] != '\0' ? TEXT("of %s", name) : "without a name",
                 duration_text(c, llabs(left_s)));

        if (!has_title(c, title)) {
            add(c, SEVERITY(WARNING), "certificate", id, title,
                TEXT("Run 'pawlctl cert renew FILE' in the CA's directory, and "
                     "deploy the file to that client. This warning ends when "
                     "it connects to %s with the new file, or within 25 hours.",
                     name_of(c, id)));
        }
    }
}

/* Compares the hash at that offset in the members' stats, except where it is 0.
 */
static void compare_trust(struct health_check *c, size_t offset,
                          const char *what, const char *flag)
{
    const char *same = nullptr, *others = nullptr;
    uint64_t first = 0;

    for (size_t i = 0; i < c->n; i++) {
        const char *name = name_of(c, c->members[i].id);
        uint64_t hash = 0;

        if (c->reports[i]->stats != nullptr) {
            memcpy(&hash, (const char *)c->reports[i]->stats + offset,
                   sizeof(hash));
        }
        first = first != 0 ? first : hash;
        if (hash != 0 && hash == first) {
            same = join(c, same, name);
        } else if (hash != 0) {
            others = join(c, others, name);
        }
    }
    if (others != nullptr) {
        add(c, SEVERITY(WARNING), "certificate", 0,
            TEXT("The %s on %s differ from those on %s", what, others, same),
            TEXT("A certificate that one member rejects may be accepted by "
                 "another. Copy the current file from the CA's directory to "
                 "--%s on every member. No restart is needed.",
                 flag));
    }
}

static void check_trust(struct health_check *c)
{
    compare_trust(c, offsetof(stats, client_ca_hash), "trusted client CAs",
                  "trusted-ca-file");
    compare_trust(c, offsetof(stats, client_crl_hash),
                  "revoked client certificates", "client-crl-file");
    compare_trust(c, offsetof(stats, peer_ca_hash), "trusted peer CAs",
                  "peer-trusted-ca-file");
    compare_trust(c, offsetof(stats, peer_crl_hash),
                  "revoked peer certificates", "peer-crl-file");
}

static void check_certificates(struct health_check *c, raft_id id,
                               const stats *reported)
{
    if (reported->certificate_error[0] != '\0') {
        add(c, SEVERITY(WARNING), "certificate", id,
            TEXT("%s cannot reload its certificates: %s", name_of(c, id),
                 reported->certificate_error),
            "The member is still using the previous certificates, but it would "
            "fail to start. Correct the file or its permissions before you "
            "restart the member. It then loads the files automatically.");
    }
    if (reported->peer_certificate_error[0] != '\0') {
        add(c, SEVERITY(WARNING), "certificate", id,
            TEXT("The peer certificate of %s fails its own checks: %s",
                 name_of(c, id), reported->peer_certificate_error),
            "Members with the same TLS settings reject new connections with "
            "it. Correct the certificate before you restart any member. Its "
            "file must include any intermediate CAs, and it must allow both "
            "serverAuth and clientAuth.");
    }
    if (reported->uncertified_url[0] != '\0') {
        add(c, SEVERITY(WARNING), "certificate", id,
            TEXT("The certificate of %s is not valid for its advertised URL %s",
                 name_of(c, id), reported->uncertified_url),
            "Connections to that URL fail. Add the host with 'pawlctl cert "
            "add-host FILE HOST' and deploy the new file, or advertise another "
            "URL.");
    }
}

static void check_ports(struct health_check *c)
{
    bool has_users = auth_is_enabled(applier_auth(c->service->applier));
    const char *any_client = nullptr, *clear_text = nullptr,
               *any_peer = nullptr;

    for (size_t i = 0; i < c->n; i++) {
        const stats *reported = c->reports[i]->stats;
        const char *name = name_of(c, c->members[i].id);

        if (reported != nullptr) {
            any_client = reported->admits_any_client ? join(c, any_client, name)
                                                     : any_client;
            clear_text = reported->has_clear_text ? join(c, clear_text, name)
                                                  : clear_text;
            any_peer =
                reported->admits_any_peer ? join(c, any_peer, name) : any_peer;
        }
    }
    if (any_client != nullptr && !has_users) {
        add(c, SEVERITY(WARNING), "ports", 0,
            TEXT("The client port of %s lets other machines read and write all "
                 "keys without authentication",
                 any_client),
            "Use https:// and require client certificates (--cert-file, "
            "--key-file and --trusted-ca-file), or create users and run "
            "'pawlctl auth enable'. See SECURITY.md.");
    } else if (clear_text != nullptr) {
        add(c, SEVERITY(WARNING), "ports", 0,
            TEXT("The client port of %s transmits passwords and data in clear "
                 "text",
                 clear_text),
            "Use https:// in --listen-client-urls and --advertise-client-urls, "
            "and set --cert-file and --key-file. See docs/deploy/tls.md.");
    }
    if (any_peer != nullptr) {
        add(c, SEVERITY(NOTE), "ports", 0,
            TEXT("The peer port of %s is not protected by a cluster secret",
                 any_peer),
            "Members verify each other's keys, but a new member is identified "
            "only by its address. Unless the data is open to all clients, a "
            "member that loses its disk then needs 'pawlctl member replace'. "
            "Setting --cluster-secret-file requires restarting all members "
            "together; see docs/operate/certificates.md.");
    }
}

/* ---- clocks, versions, backups ------------------------------------------- */

/* Only the largest difference is reported, because one wrong clock differs from
 * all the others. */
static void check_clocks(struct health_check *c)
{
    const Pawl__V1__MemberStats *late = nullptr;
    uint64_t ms = CLOCK_MS_MAX;

    for (size_t i = 0; i < c->n; i++) {
        const stats *reported = c->reports[i]->stats;

        if (reported != nullptr && reported->ahead_ms > ms) {
            late = c->reports[i];
            ms = reported->ahead_ms;
        }
    }
    if (late != nullptr) {
        add(c, SEVERITY(WARNING), "clock", 0,
            TEXT("The clock on %s is %.0f s ahead of the clock on %s",
                 name_of(c, late->stats->ahead_member), (double)ms / 1000,
                 name_of(c, late->id)),
            "Clock skew does not affect leases or locks, but it does affect "
            "certificates, JWTs and history timestamps. Synchronise the clocks "
            "with NTP.");
    }
}

static void check_versions(struct health_check *c)
{
    const char *all = nullptr;
    bool differ = false;

    for (size_t i = 0; i < c->n; i++) {
        const stats *reported = c->reports[i]->stats;

        if (reported != nullptr) {
            differ |= strcmp(reported->pawl_version, PAWL_VERSION) != 0;
            all = join(c, all,
                       TEXT("%s %s", name_of(c, c->members[i].id),
                            reported->pawl_version));
        }
    }
    if (differ) {
        add(c, SEVERITY(WARNING), "version", 0,
            TEXT("The members are running different versions: %s", all),
            "This is expected during a rolling upgrade. Finish the upgrade; "
            "new features become available only when all members support "
            "them.");
    }
}

static void check_backup(struct health_check *c, struct backup_times times)
{
    int64_t age_s =
        c->now_s - (times.backup_s != 0 ? times.backup_s : times.start_s);
    const char *advice =
        "Run 'pawlctl snapshot save FILE' every day. If backups are already "
        "scheduled, check the job for errors.";

    if (age_s > BACKUP_AGE_S_MAX) {
        add(c, SEVERITY(WARNING), "backup", 0,
            TEXT("No backup has been saved for %s%s",
                 times.backup_s != 0 ? "" : "at least ",
                 duration_text(c, age_s)),
            advice);
    } else if (times.backup_s == 0) {
        add(c, SEVERITY(NOTE), "backup", 0,
            "No backup has been saved since the members started", advice);
    }
}

/* ---- all checks ---------------------------------------------------------- */

void problems_find(const struct service *s, struct backup_times times,
                   int64_t now_s, struct arena *arena,
                   Pawl__V1__ClusterStatsResponse *r)
{
    struct health_check c = {
        .service = s, .now_s = now_s, .arena = arena, .reports = r->members};

    c.members = applier_members(s->applier, &c.n);
    ASSERT(c.n == r->n_members);
    check_state(&c);
    check_quorum(&c);
    check_members(&c);
    check_alarms(&c);
    check_memory(&c);
    check_retention(&c);
    for (size_t i = 0; i < c.n; i++) {
        const stats *reported = c.reports[i]->stats;

        if (reported != nullptr) {
            check_other_clusters(&c, c.members[i].id, reported);
            check_links(&c, c.members[i].id, reported);
            check_space(&c, c.members[i].id, reported);
            check_inodes(&c, c.members[i].id, reported);
            check_limits(&c, c.members[i].id, reported);
            check_reader(&c, c.members[i].id, reported);
            check_disk(&c, c.members[i].id, reported);
            check_scrub(&c, c.members[i].id, reported);
            check_lag(&c, c.members[i].id, reported);
            check_expiry(&c, c.members[i].id, reported);
            check_certificates(&c, c.members[i].id, reported);
            check_clients(&c, c.members[i].id, reported);
        }
    }
    check_trust(&c);
    check_ports(&c);
    check_clocks(&c);
    check_versions(&c);
    check_backup(&c, times);
    r->problems = arena_alloc(arena, c.n_problems * sizeof(r->problems[0]));
    for (int severity = SEVERITY(ERROR); severity >= SEVERITY(NOTE);
         severity--) {
        for (size_t i = 0; i < c.n_problems; i++) {
            if ((int)c.problems[i]->severity == severity) {
                r->problems[r->n_problems++] = c.problems[i];
            }
        }
    }
    free(c.problems);
}
