/*
 * corruption.c - corrupts files of simulated disks, within the limits of what
 * pawl must survive.
 */
#include "tests/sim/node/corruption.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "raft/base.h"
#include "server/kv/cache.h"
#include "server/snapshot/internal.h"
#include "tests/sim/node/boot.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/system/threads.h"

#define PAGE_SIZE 4096
#define WAL_HEADER_SIZE 32
#define FRAME_HEADER_SIZE 24
#define FRAME_SIZE (FRAME_HEADER_SIZE + PAGE_SIZE)
static_assert(STATEDB_PAGE_BYTES == PAGE_SIZE, "one size serves both files");
#define TRIES 20

/* ---- what may be corrupted ----------------------------------------------- */

/*
 * Might the member need other members to rebuild its state? It uses its own
 * log, but that may be compacted by the time the corruption is detected.
 */
static bool needs_others(const struct process *p)
{
    const struct run_options *o = &p->cluster->options;

    return p->log_prev > 0 || o->change_every_us > 0 || o->wipes > 0;
}

bool corruption_is_unrepaired(const struct process *p)
{
    const struct corruption *w = &p->corruption;

    return w->log || w->may_lose_tail || boot_must_abstain(p) || w->stateless ||
           w->diverged || ((w->state || w->rebuilt) && needs_others(p));
}

/* True if p is an intact voter that has all committed entries. */
static bool is_intact(const struct cluster *c, const struct process *p)
{
    const struct history *h = &c->oracle.committed;
    const struct seen_config *config =
        configs_at(&c->oracle.configs, h, h->last);

    return !corruption_is_unrepaired(p) && config != nullptr &&
           !seen_config_is_joint(config) && seen_config_votes(config, p->id) &&
           history_holds(&p->durable, h->last, &h->entries[h->last]);
}

static unsigned n_intact_others(const struct cluster *c,
                                const struct process *p)
{
    unsigned n = 0;

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *q = &c->processes[i];

        n += q != p && is_intact(c, q);
    }
    return n;
}

/*
 * Only one member is corrupt at a time, because another member must have what
 * it loses.
 */
static bool others_can_help(const struct cluster *c, const struct process *p)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *q = &c->processes[i];

        if (q != p && corruption_is_unrepaired(q)) {
            return false;
        }
    }
    return n_intact_others(c, p) > 0 && p->durable.last > 0 &&
           machines_initial_members_had_data(c) &&
           machines_can_do_without(c, p);
}

/*
 * If the log loses its tail, the member needs its metadata, which an
 * interrupted first start has not written; and the others must elect a leader
 * without it.
 */
static bool may_corrupt_log(const struct cluster *c, const struct process *p)
{
    return p->corruption.sent_term > 0 && others_can_help(c, p) &&
           machines_have_quorum_without(c, p);
}

/*
 * Only one member's state is corrupt at a time. It is rebuilt from its own log,
 * or else others must have all of it. A complete log may be compacted before
 * the corruption is detected, so a single member needs a log that is never
 * compacted.
 */
static bool may_corrupt_state(const struct cluster *c, const struct process *p)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct corruption *w = &c->processes[i].corruption;

        if (&c->processes[i] != p && (w->state || w->diverged)) {
            return false;
        }
    }
    return others_can_help(c, p) ||
           (!needs_others(p) && (n_intact_others(c, p) > 0 ||
                                 c->options.log_keep_entries >= LOG_IS_KEPT));
}

/* ---- files --------------------------------------------------------------- */

enum file { RAFT, RAFT_WAL, STATE, STATE_WAL, METADATA, N_FILES };

static const char *const names[N_FILES] = {"raft.db", "raft.db-wal", "state.db",
                                           "state.db-wal", METADATA_FILE};

static bool is_log(enum file f)
{
    return f == RAFT || f == RAFT_WAL || f == METADATA;
}

static uint32_t load_be32(const uint8_t *p)
{
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 |
           p[3];
}

/*
 * Find where the last three transactions of a WAL begin, the last one first (0
 * if there are fewer). Returns where the WAL ends.
 */
static size_t find_last(const uint8_t *wal, size_t size, size_t frame_size,
                        size_t begins[3])
{
    size_t next = WAL_HEADER_SIZE;

    for (size_t at = WAL_HEADER_SIZE; at + frame_size <= size;
         at += frame_size) {
        if (memcmp(wal + at + 8, wal + 16, 8) != 0) {
            break; /* of an earlier generation */
        }
        if (load_be32(wal + at + 4) != 0) { /* ends a transaction */
            begins[2] = begins[1];
            begins[1] = begins[0];
            begins[0] = next;
            next = at + frame_size;
        }
    }
    return next;
}

/*
 * Where the last three transactions of a WAL begin: the last one cannot be
 * distinguished from a torn one, and sometimes neither can the one before it
 * (docs/recover/failures.md, "Corrupt files"); state.db has no such check.
 */
static size_t end_of_promised(const uint8_t *wal, size_t size,
                              size_t frame_size)
{
    size_t begins[3] = {};

    find_last(wal, size, frame_size, begins);
    return begins[2] > WAL_HEADER_SIZE ? begins[2] : 0;
}

/* The number of bytes at the start of the file that may be corrupted. */
static size_t corruptible_size(const struct process *p, enum file f)
{
    long size = disk_file_size(p->disk, names[f]);

    if (size <= 0 || disk_unsynced(p->disk, names[f]) > 0 ||
        (is_log(f) && p->corruption.entry) ||
        (f == METADATA ? p->corruption.log
                       : is_log(f) && p->corruption.metadata)) {
        return 0; /* of two copies, one is intact */
    }
    if (f == RAFT_WAL || f == STATE_WAL) {
        return end_of_promised(disk_file_bytes(p->disk, names[f]), (size_t)size,
                               FRAME_SIZE);
    }
    return (size_t)size;
}

/*
 * The version in a file's header is not corrupted, because no checksum covers
 * it.
 */
static bool is_exempt(enum file f, size_t at, size_t size)
{
    return (f == RAFT || f == STATE) && at < 72 && at + size > 60;
}

static bool may_corrupt(const struct process *p, enum file f)
{
    return corruptible_size(p, f) > 0 &&
           (is_log(f) ? may_corrupt_log(p->cluster, p)
                      : may_corrupt_state(p->cluster, p));
}

/*
 * Draw a file of p that may be corrupted. Returns false if there is no such
 * file.
 */
static bool draw_file(struct process *p, unsigned n, enum file *out)
{
    unsigned first = (unsigned)cluster_between(p->cluster, 0, n - 1);

    for (unsigned i = 0; i < n; i++) {
        *out = (enum file)((first + i) % n);
        if (may_corrupt(p, *out)) {
            return true;
        }
    }
    return false;
}

static void record(struct process *p, enum file f)
{
    p->corruption.metadata |= f == METADATA;
    p->corruption.log |= f == RAFT || f == RAFT_WAL;
    p->corruption.state |= !is_log(f);
}

/* ---- bits ---------------------------------------------------------------- */

/* Most of a small state.db is free space, so bytes that are not 0 are
 * preferred. */
static size_t draw_byte(struct process *p, enum file f, size_t size)
{
    const uint8_t *bytes = disk_file_bytes(p->disk, names[f]);
    int tries = is_log(f) ? 1 : TRIES;
    size_t at;

    do {
        at = (size_t)cluster_between(p->cluster, 0, size - 1);
    } while (bytes[at] == 0 && --tries > 0);
    return at;
}

static void flip_anywhere(struct process *p)
{
    struct cluster *c = p->cluster;
    unsigned n = (unsigned)cluster_between(c, 1, 3);
    enum file f;
    size_t size;

    if (!draw_file(p, N_FILES, &f)) {
        return;
    }
    size = corruptible_size(p, f);
    for (unsigned i = 0; i < n; i++) {
        size_t at = draw_byte(p, f, size);

        if (!is_exempt(f, at, 1)) {
            disk_flip_bit(p->disk, names[f], at,
                          (unsigned)cluster_between(c, 0, 7));
            record(p, f);
            TRACE(c, "n%" PRIu64 " has a bit flipped in %s, byte %zu of %zu",
                  p->id, names[f], at, size);
        }
    }
    c->stats.bit_flips++;
}

/* ---- sectors ------------------------------------------------------------- */

/* A sector that may be corrupted. */
static bool draw_sector(struct process *p, enum file f, size_t size,
                        size_t *out)
{
    size_t sectors = corruptible_size(p, f) / size;

    for (int i = 0; i < TRIES && sectors > 0; i++) {
        *out = (size_t)cluster_between(p->cluster, 0, sectors - 1) * size;
        if (!is_exempt(f, *out, size)) {
            return true;
        }
    }
    return false;
}

static void misdirect(struct process *p)
{
    struct cluster *c = p->cluster;
    size_t size = rng_below(&c->rng, 2) ? 512 : PAGE_SIZE, a, b;
    uint8_t first[PAGE_SIZE], second[PAGE_SIZE];
    bool exchange = rng_below(&c->rng, 2);
    enum file f;

    if (!draw_file(p, METADATA, &f) || !draw_sector(p, f, size, &a) ||
        !draw_sector(p, f, size, &b)) {
        return;
    }
    memcpy(first, disk_file_bytes(p->disk, names[f]) + a, size);
    memcpy(second, disk_file_bytes(p->disk, names[f]) + b, size);
    if (memcmp(first, second, size) == 0) {
        return;
    }
    disk_put_bytes(p->disk, names[f], b, first, size);
    if (exchange) {
        disk_put_bytes(p->disk, names[f], a, second, size);
    }
    record(p, f);
    c->stats.misdirected++;
    TRACE(c, "n%" PRIu64 " has %zu bytes of %s at %zu %s %zu", p->id, size,
          names[f], a, exchange ? "exchanged with those at" : "also at", b);
}

static void lose(struct process *p)
{
    struct cluster *c = p->cluster;
    size_t n, at, size;
    enum file f;

    if (!draw_file(p, METADATA, &f)) {
        return;
    }
    n = disk_n_overwritten(p->disk, names[f]);
    for (int i = 0; i < TRIES && n > 0; i++) {
        size_t k = (size_t)cluster_between(c, 0, n - 1);

        disk_overwritten(p->disk, names[f], k, &at, &size);
        if (at + size <= corruptible_size(p, f) && !is_exempt(f, at, size) &&
            disk_take_back(p->disk, names[f], k)) {
            record(p, f);
            c->stats.lost_writes++;
            TRACE(c, "n%" PRIu64 " has lost a write of %zu bytes to %s at %zu",
                  p->id, size, names[f], at);
            return;
        }
    }
}

/*
 * The last transaction of the log, which changed term or vote and which others
 * may have seen, is lost: only the metadata has it (F4). The process dies at
 * that moment, or it would write over it.
 */
static bool forget_vote(struct process *p)
{
    static const uint8_t zeros[FRAME_SIZE];
    struct cluster *c = p->cluster;
    const char *name = names[RAFT_WAL];
    size_t begins[3] = {}, end;

    if (!process_is_up(p) || !p->told_vote ||
        disk_unsynced(p->disk, name) > 0 || p->corruption.entry ||
        p->corruption.metadata || !may_corrupt_log(c, p)) {
        return false;
    }
    process_kill(p, false);
    if (p->has_maybe || !p->told_vote || disk_unsynced(p->disk, name) > 0 ||
        disk_file_size(p->disk, name) <= 0) {
        return false; /* it wrote something more */
    }
    end = find_last(disk_file_bytes(p->disk, name),
                    (size_t)disk_file_size(p->disk, name), FRAME_SIZE, begins);
    if (begins[0] == 0) {
        return false; /* it is in the file already */
    }
    for (size_t at = begins[0]; at < end; at += FRAME_SIZE) {
        disk_put_bytes(p->disk, name, at, zeros, FRAME_SIZE);
    }
    p->corruption.log = true;
    c->stats.lost_votes++;
    TRACE(c,
          "n%" PRIu64 " has forgotten term %" PRIu64 " and a vote for %" PRIu64,
          p->id, p->durable.hard_state.term, p->durable.hard_state.voted_for);
    return true;
}

/* ---- all at once --------------------------------------------------------- */

static bool is_member(const struct cluster *c, const struct process *p)
{
    const struct history *h = &c->oracle.committed;
    const struct seen_config *config =
        configs_at(&c->oracle.configs, h, h->last);

    return config != nullptr && seen_config_names(config, p->id) &&
           p->durable.last > 0;
}

/*
 * The index up to which all logs are equal and committed, or 0 if a log is
 * already corrupt.
 */
static raft_index common_end(const struct cluster *c)
{
    const struct history *h = &c->oracle.committed;
    /* Otherwise no member might have an intact copy of a corrupt entry. */
    bool may =
        machines_initial_members_had_data(c) && machines_voters_have_data(c);
    raft_index end = may ? h->last : 0;
    unsigned n = 0;

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (!is_member(c, p)) {
            continue;
        }
        while (end > 0 && !history_holds(&p->durable, end, &h->entries[end])) {
            end--;
        }
        end = corruption_is_unrepaired(p) || p->corruption.metadata ? 0 : end;
        n++;
    }
    return n > 1 ? end : 0; /* a single member cannot be repaired */
}

/*
 * Corrupt an entry in the database file. In the WAL, it would be a corrupt
 * frame instead.
 */
static bool corrupt_entry(struct process *p, const struct raft_entry *e)
{
    const uint8_t *bytes = disk_file_bytes(p->disk, names[RAFT]), *at;
    long size = disk_file_size(p->disk, names[RAFT]);

    if (size <= 0 || e == nullptr || e->size < 8 ||
        (p->corruption.log && !p->corruption.entry) ||
        disk_unsynced(p->disk, names[RAFT]) > 0 ||
        (at = memmem(bytes, (size_t)size, e->data, e->size)) == nullptr) {
        return false;
    }
    disk_flip_bit(p->disk, names[RAFT],
                  (size_t)(at - bytes) +
                      (size_t)cluster_between(p->cluster, 0, e->size - 1),
                  (unsigned)cluster_between(p->cluster, 0, 7));
    p->corruption.log = p->corruption.entry = true;
    TRACE(p->cluster, "n%" PRIu64 " has a bit flipped in entry %" PRIu64, p->id,
          e->index);
    return true;
}

/*
 * Flip random bits, or bits in an entry in the database file, which can be
 * repaired exactly.
 */
static void flip_bits(struct process *p)
{
    struct cluster *c = p->cluster;
    raft_index first, last;

    if (process_is_up(p) && rng_below(&c->rng, 2) && may_corrupt(p, RAFT)) {
        first = raft_first_index(node_raft(p->node));
        last = raft_last_index(node_raft(p->node));
        if (last >= first &&
            corrupt_entry(p, raft_entry_at(node_raft(p->node),
                                           cluster_between(c, first, last)))) {
            c->stats.bit_flips++;
            if (rng_below(&c->rng,
                          2)) { /* else a scrub detects it, or nothing does */
                process_kill(p, rng_below(&c->rng, 2));
            }
        }
        return;
    }
    flip_anywhere(p);
}

/*
 * Corrupt one entry of q. The candidates are every n-th entry from `from`
 * downward, as read from the log of p. Starting at a random candidate, the
 * first one that is in q's database file is corrupted.
 */
static bool corrupt_one_entry(struct cluster *c, const struct process *p,
                              struct process *q, raft_index from, unsigned n)
{
    raft_index first = raft_first_index(node_raft(p->node));
    raft_index steps = from >= first ? (from - first) / n + 1 : 0;
    raft_index skip = steps > 0 ? cluster_between(c, 0, steps - 1) : 0;

    for (raft_index i = 0; i < steps; i++) {
        raft_index at = from - n * ((skip + i) % steps);

        if (at > q->log_prev &&
            corrupt_entry(q, raft_entry_at(node_raft(p->node), at))) {
            return true;
        }
    }
    return false;
}

/*
 * Checkpoint the WAL, as a start does, so that single entries can be corrupted.
 * A disk that had faults is skipped, because the log thread must get its
 * errors.
 */
static void move_wal(struct process *p)
{
    if (process_is_up(p) && p->bad_disk_until_us == 0) {
        threads_enter(p);
        (void)raft_store_checkpoint(p->start->dir.store, true);
        threads_enter(nullptr);
    }
}

/*
 * Restart some of the running members that have corrupt entries, because a
 * start checks all entries.
 */
static void restart_some_corrupt(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        struct process *p = &c->processes[i];

        if (p->corruption.entry && process_is_up(p) &&
            rng_below(&c->rng, 4) == 0) {
            process_kill(p, false);
        }
    }
}

/*
 * If the others compact the entry, the log loses its tail. The members that are
 * still intact must then elect a leader.
 */
static bool may_corrupt_entry(const struct cluster *c, const struct process *p)
{
    return is_member(c, p) && (c->options.log_keep_entries >= LOG_IS_KEPT ||
                               machines_have_quorum_without(c, p));
}

/*
 * F3: corrupt a different entry on each member. In half of the cases all
 * members stop and have to repair each other; else some do, and a scrub detects
 * the rest, or nothing does.
 */
static void corrupt_disjoint_entries(struct cluster *c, const struct process *p)
{
    raft_index end = common_end(c);
    unsigned n = c->n_slots, n_done = 0;
    bool all = rng_below(&c->rng, 2);

    if (n < 2 || end <= n || !process_is_up(p)) {
        restart_some_corrupt(c);
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        move_wal(&c->processes[i]);
        n_done += may_corrupt_entry(c, &c->processes[i]) &&
                  corrupt_one_entry(c, p, &c->processes[i], end - i, n);
    }
    c->stats.disjoint += n_done > 1;
    c->stats.disjoint_runs |= n_done > 1;
    for (unsigned i = 0; i < n; i++) {
        struct process *q = &c->processes[i];

        if (q->corruption.log && process_is_up(q) &&
            (all || rng_below(&c->rng, 4) > 0)) {
            process_kill(q, rng_below(&c->rng, 2));
        }
    }
}

/* ---- memory -------------------------------------------------------------- */

/* True if the other voters are a majority without p. */
static bool is_one_of_three(const struct cluster *c, const struct process *p)
{
    const struct history *h = &c->oracle.committed;
    const struct seen_config *now = configs_at(&c->oracle.configs, h, h->last);
    unsigned n = 0;

    for (unsigned i = 0; now != nullptr && i < now->n; i++) {
        n += now->servers[i].role != RAFT_LEARNER;
    }
    return n >= 3 && !seen_config_is_joint(now) &&
           seen_config_votes(now, p->id);
}

/* A member that sends a snapshot would pass its diverged state on. */
static bool snapshots_are_idle(const struct process *p)
{
    return p->daemon->snapshots->copy == nullptr &&
           p->daemon->snapshots->incoming == nullptr &&
           LIST_EMPTY(&p->daemon->snapshots->transfers);
}

/*
 * Add a key that no client wrote. From the next change on, all revisions
 * differ.
 */
static void diverge(struct process *p)
{
    struct cluster *c = p->cluster;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__PutResponse response = ETCDSERVERPB__PUT_RESPONSE__INIT;
    struct arena arena;
    uint8_t key[] = "x";

    if (!is_one_of_three(c, p) || !process_is_up(p) || p->corruption.state ||
        p->corruption.diverged || !applier_is_settled(p->applier) ||
        kv_is_waiting(applier_kv(p->applier)) || !snapshots_are_idle(p) ||
        !may_corrupt_state(c, p) ||
        raft_role(node_raft(p->node)) == RAFT_LEADER) {
        return;
    }
    put.key = (ProtobufCBinaryData){sizeof key - 1, key};
    arena_init(&arena);
    kv_begin(applier_kv(p->applier));
    (void)kv_put(applier_kv(p->applier), &put, &arena, &response);
    (void)kv_end(applier_kv(p->applier));
    /* A compaction subtracts the change from its revision metadata record. */
    revmeta_count((struct revmeta *)applier_revmeta(p->applier),
                  kv_revision(applier_kv(p->applier)), 1);
    arena_release(&arena);
    p->corruption.diverged = true;
    watchers_distrust(c, p);
    c->stats.diverged++;
    TRACE(c, "n%" PRIu64 " has a key that no client wrote", p->id);
}

/* Each repair keeps the corrupt files, and a simulated disk has a limited
 * number of names. */
static bool has_capacity_for_repairs(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        if (disk_has_many_files(c->processes[i].disk)) {
            return false;
        }
    }
    return true;
}

void corruption_inject(struct cluster *c, struct process *p,
                       enum corruption_kind kind)
{
    if (!has_capacity_for_repairs(c)) {
        return;
    }
    switch (kind) {
    case CORRUPTION_BIT_FLIP:
        flip_bits(p);
        break;
    case CORRUPTION_MISDIRECT:
        misdirect(p);
        break;
    case CORRUPTION_LOSE:
        if (!forget_vote(p)) {
            lose(p);
        }
        break;
    case CORRUPTION_DISJOINT:
        corrupt_disjoint_entries(c, p);
        break;
    case CORRUPTION_DIVERGE:
        diverge(p);
        break;
    }
}
