/*
 * resources.c - what all transfers share, in both directions: the snapshot
 * thread, the timer and the rate limit.
 */
#include "server/snapshot/internal.h"

#include "proto/rpc/rpc.h"
#include "server/base/stall.h"

#define TICK_MS 10
/* The rate limit is a token bucket that holds the bytes of a tenth of a second,
 * and one chunk more. */
#define BURST_DIVISOR 10

static void run_jobs(void *context, const struct job_list *jobs)
{
    struct job *j;

    (void)context;
    STAILQ_FOREACH(j, jobs, link)
    {
        struct file_job *fj = (struct file_job *)j;

        stall_timer_restart();
        fj->work(fj);
    }
}

void snapshots_start_thread(struct snapshots *s)
{
    const struct worker_config config = {
        .name = "snapshot", .uses_disk = true, .run = run_jobs};

    s->worker = worker_new(rpc_loop_base(s->parts.loop), &config);
}

static void end_job(struct job *j)
{
    struct file_job *fj = (struct file_job *)j;

    fj->is_busy = false;
    fj->done(fj);
}

void snapshots_submit(struct snapshots *s, struct file_job *j,
                      void (*work)(struct file_job *j),
                      void (*done)(struct file_job *j))
{
    *j = (struct file_job){
        .job.done = end_job, .work = work, .done = done, .is_busy = true};
    worker_submit(s->worker, &j->job);
}

void snapshots_wake(struct snapshots *s)
{
    if (!s->timer_runs && !s->stopping) {
        s->timer_runs = true;
        looptimer_repeat(s->timer, TICK_MS);
    }
}

void snapshots_refill(struct snapshots *s)
{
    uint64_t now_us = clock_us();
    uint64_t rate = s->config.bytes_per_second;
    uint64_t burst = rate / BURST_DIVISOR + SNAPSHOT_CHUNK_BYTES;
    uint64_t passed_us = now_us - s->refilled_us;

    passed_us = passed_us < 1000000 ? passed_us : 1000000;
    s->tokens += rate * passed_us / 1000000;
    s->tokens = s->tokens < burst ? s->tokens : burst;
    s->refilled_us = now_us;
}

size_t snapshots_chunk_bytes(const struct snapshots *s, uint64_t left)
{
    uint64_t burst = s->config.bytes_per_second / BURST_DIVISOR;
    size_t most = MIN(s->config.window_bytes, SNAPSHOT_CHUNK_BYTES);

    most = burst < most ? (size_t)burst + 1 : most;
    return left < most ? (size_t)left : most;
}
