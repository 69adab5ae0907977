/*
 * snapshot.c - shared by sending and receiving snapshots: the thread, the
 * timer, start and stop.
 *
 */
#include "server/snapshot/snapshot.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/logger.h"
#include "server/snapshot/internal.h"

#define TICK_MS 10
/* While only a partly received snapshot is left, maybe for days. */
#define PARTIAL_CHECK_MS 1000

static void run(void *context, const struct job_list *jobs)
{
    struct job *j;

    (void)context;
    STAILQ_FOREACH(j, jobs, link)
    {
        struct file_job *fj = (struct file_job *)j;

        fj->work(fj);
    }
}

static void done(struct job *j)
{
    struct file_job *fj = (struct file_job *)j;

    fj->done(fj);
}

void snapshots_submit(struct snapshots *s, struct file_job *j,
                      void (*work)(struct file_job *j),
                      void (*done_work)(struct file_job *j))
{
    *j = (struct file_job){
        .job = {.done = done}, .work = work, .done = done_work};
    worker_submit(s->worker, &j->job);
}

void snapshots_wake(struct snapshots *s)
{
    if (!s->timer_runs && !s->stopping) {
        s->timer_runs = true;
        looptimer_repeat(s->timer, TICK_MS);
    }
}

static void on_timer(void *context)
{
    struct snapshots *s = context;
    bool leading = raft_role(node_raft(s->parts.node)) == RAFT_LEADER;
    bool sending = snapshot_sender_tick(s, leading);

    sending = snapshot_backup_tick(s) || sending;
    snapshot_copy_tick(s, leading);
    snapshot_sender_retain_log(s);
    if (snapshot_receiver_tick(s) || sending || s->copy != NULL ||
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

void snapshots_clean(const char *data_dir, bool is_full)
{
    char *copy = mem_printf("%s/snapshot/outgoing.db", data_dir);
    char *received = mem_printf("%s/snapshot/incoming.db", data_dir);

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
    struct worker_config wc = {.name = "snapshot", .run = run, .context = s};
    struct event_base *base = rpc_loop_base(parts->loop);

    s->config = *config;
    s->parts = *parts;
    s->directory = mem_printf("%s/snapshot", config->data_dir);
    s->config.data_dir = NULL; /* borrowed for this call */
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
    s->worker = worker_new(base, &wc);
    s->timer = looptimer_new(base, on_timer, s);
    snapshot_receiver_start(s);
    return s;
}

void snapshots_serve(struct snapshots *s, struct rpc_server *server)
{
    snapshot_receiver_serve(s, server);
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
    if (s == NULL) {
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

void snapshots_get_figures(const struct snapshots *s,
                           struct snapshots_figures *f)
{
    *f = s->figures;
}
