/*
 * snapshot.c - creates and stops the parts that send and receive snapshots, and
 * runs their ticks.
 */
#include "server/snapshot/snapshot.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/rpc/rpc.h"
#include "server/base/logger.h"
#include "server/node/base.h"
#include "server/snapshot/internal.h"

/* The timer runs this slowly while its only job is to check a partly received
 * snapshot, which may stay for days. */
#define PARTIAL_CHECK_MS 1000

static void on_timer(void *context)
{
    struct snapshots *s = context;
    bool leading = raft_role(node_raft(s->parts.node)) == RAFT_LEADER;
    bool sending;

    snapshots_refill(s);
    sending = snapshot_sender_tick(s, leading);
    sending = snapshot_backup_tick(s) || sending;
    snapshot_copy_tick(s, leading);
    s->needed_index = snapshot_sender_needed_index(s);
    snapshot_copy_retain_log(s);
    if (snapshot_receiver_tick(s) || sending || s->copy != nullptr ||
        !LIST_EMPTY(&s->replaced_copies)) {
        snapshots_wake(s);
        return;
    }
    s->timer_runs = false;
    looptimer_stop(s->timer);
    if (s->partial_index != 0) {
        looptimer_repeat(s->timer, PARTIAL_CHECK_MS);
    }
}

void snapshots_clean(const char *member_dir, bool is_full)
{
    char *copy = mem_printf("%s/snapshot/outgoing.db", member_dir);
    char *received = mem_printf("%s/snapshot/incoming.db", member_dir);

    (void)unlink(copy); /* it may not exist */
    if (is_full) {
        snapshot_receive_drop(received);
    }
    free(copy);
    free(received);
}

struct snapshots *snapshots_new(const struct snapshots_config *config,
                                const struct snapshots_parts *parts)
{
    struct snapshots *s = mem_alloc(1, sizeof(*s));

    s->config = *config;
    s->parts = *parts;
    s->directory = mem_printf("%s/snapshot", config->member_dir);
    /* Clear member_dir, because it is borrowed only for this call. */
    s->config.member_dir = nullptr;
    if (config->window_bytes == 0) {
        s->config.window_bytes = SNAPSHOT_WINDOW_BYTES;
    }
    if (config->copy_step_pages == 0) {
        s->config.copy_step_pages = SNAPSHOT_COPY_STEP_PAGES;
    }
    if (mkdir(s->directory, 0700) != 0 && errno != EEXIST) {
        log_die("cannot create %s: %s", s->directory, strerror(errno));
    }
    LIST_INIT(&s->transfers);
    LIST_INIT(&s->backups);
    s->backup_shares.max = SNAPSHOT_BACKUPS_MAX;
    LIST_INIT(&s->replaced_copies);
    snapshots_start_thread(s);
    s->timer = looptimer_new(rpc_loop_base(parts->loop), on_timer, s);
    snapshot_receiver_start(s);
    return s;
}

void snapshots_stop(struct snapshots *s)
{
    s->stopping = true;
    s->timer_runs = false;
    looptimer_stop(s->timer);
    snapshot_copy_stop(s);
    snapshot_sender_stop(s);
    snapshot_receiver_stop(s);
}

void snapshots_free(struct snapshots *s)
{
    if (s == nullptr) {
        return;
    }
    ASSERT(s->stopping);
    worker_free(s->worker);
    snapshot_sender_free(s);
    snapshot_backup_free(s);
    snapshot_copy_free(s);
    snapshot_receiver_free(s);
    looptimer_free(s->timer);
    free(s->directory);
    free(s);
}

void snapshots_get_stats(const struct snapshots *s,
                         struct snapshots_stats *stats)
{
    *stats = s->stats;
}
