/*
 * outages.c - hanging files, thin links and frozen machines.
 */
#include "tests/sim/node/outages.h"

#include <inttypes.h>
#include <string.h>

#include "tests/sim/node/cluster.h"

/* These times are multiplied by the slowdown of the run. */
#define OUTAGE_MAX_US 12000000
#define PINGS_FAIL_US 5000000

static uint64_t draw_end_us(struct cluster *c)
{
    uint64_t us = cluster_between(c, 1, OUTAGE_MAX_US * c->options.slowdown);

    return MIN(cluster_now(c) + us, c->faults_end_us);
}

/* ---- files --------------------------------------------------------------- */

void outages_hang(struct cluster *c, const struct process *p)
{
    struct outages *o = &c->outages;
    unsigned whole_disk = (1u << DISK_WORKS) - 1;
    unsigned one_work = 1u << cluster_between(c, 0, DISK_WORKS - 1);

    if (cluster_now(c) < o->hang_until_us) {
        return;
    }
    o->hang_slot = p->slot;
    o->hanging_works = cluster_chance(c, 300000) ? whole_disk : one_work;
    o->hang_until_us = draw_end_us(c);
    TRACE(c,
          "n%" PRIu64 " has a disk that hangs until %" PRIu64 " us: works %x",
          p->id, o->hang_until_us, o->hanging_works);
}

/*
 * A batch is executed only at its completion time, so the kind of its work must
 * be predicted.
 */
static unsigned works_of_log_thread(const struct process *p)
{
    const struct history *have = &p->durable, *want = &p->submitted;

    if (have->hard_state.term != want->hard_state.term ||
        have->hard_state.voted_for != want->hard_state.voted_for) {
        return 1u << WORK_LOG_WRITE | 1u << WORK_METADATA;
    }
    return 1u << (have->last != want->last ? WORK_LOG_WRITE : WORK_LOG_READ);
}

static unsigned works_of(const struct process *p, const char *thread)
{
    if (strcmp(thread, "log") == 0) {
        return works_of_log_thread(p);
    }
    if (strcmp(thread, "state") == 0) {
        return 1u << (p->n_saving > 0 ? WORK_STATE_WRITE : WORK_STATE_READ);
    }
    if (strcmp(thread, "history") == 0 || strcmp(thread, "values") == 0) {
        return 1u << WORK_STATE_READ;
    }
    return strcmp(thread, "snapshot") == 0 ? 1u << WORK_SNAPSHOT : 0;
}

uint64_t outages_hang_us(const struct process *p, const char *thread)
{
    struct cluster *c = p->cluster;
    const struct outages *o = &c->outages;
    unsigned works;

    if (cluster_now(c) >= o->hang_until_us || p->slot != o->hang_slot) {
        return 0;
    }
    works = works_of(p, thread) & o->hanging_works;
    for (unsigned i = 0; i < DISK_WORKS; i++) {
        c->stats.hangs[i] += works >> i & 1;
    }
    return works != 0 ? o->hang_until_us - cluster_now(c) : 0;
}

/* ---- links --------------------------------------------------------------- */

void outages_thin_link(struct cluster *c, const struct process *p)
{
    struct thin_link *l = &c->calls.thin_link;
    uint64_t bytes_per_s = UINT64_C(500) << cluster_between(c, 0, 8);

    if (cluster_now(c) < l->until_us) {
        return;
    }
    *l = (struct thin_link){
        .slot = p->slot,
        .bytes_per_s = bytes_per_s / c->options.slowdown + 1,
        .until_us = draw_end_us(c),
    };
    c->stats.thin_links++;
    TRACE(c,
          "n%" PRIu64 " has a link of %" PRIu64 " bytes/s until %" PRIu64 " us",
          p->id, l->bytes_per_s, l->until_us);
}

/* ---- machines ------------------------------------------------------------ */

void outages_freeze(struct cluster *c, struct process *p)
{
    uint64_t now_us = cluster_now(c), until_us = draw_end_us(c);
    uint64_t pings_us = PINGS_FAIL_US * c->options.slowdown;

    if (now_us < c->outages.freeze_until_us || now_us >= until_us ||
        !process_is_up(p)) {
        return;
    }
    TRACE(c, "n%" PRIu64 " is frozen until %" PRIu64 " us", p->id, until_us);
    c->stats.freezes++;
    c->outages.freeze_until_us = until_us;
    process_pause(p, until_us, false);
    if (now_us + pings_us < until_us) {
        cluster_put(c, EVENT_PINGS_FAIL, p->slot, pings_us, 0, 0);
    }
    if (cluster_chance(c, 500000)) { /* before anything that has waited */
        cluster_put(c, EVENT_POWER_OFF, p->slot, until_us - now_us - 1, 0, 0);
    }
}

void outages_handle(struct cluster *c, const struct event *e)
{
    struct process *p = &c->processes[e->target];

    if (e->kind == EVENT_PINGS_FAIL) {
        TRACE(c, "pings to n%" PRIu64 " fail", p->id);
        calls_fail_pings(&c->calls, p->slot);
    } else if (process_is_running(p)) {
        TRACE(c, "n%" PRIu64 " was dead, and boots", p->id);
        c->stats.dead_machines++;
        process_kill(p, true);
    }
}
