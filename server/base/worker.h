/*
 * worker.h - the only way to pass work between threads: jobs go to a worker
 * thread in order, and completed jobs return to the main loop in the same
 * order.
 *
 *     struct my_job { struct job job; ... };      embedded, from malloc
 *     worker_submit(w, &my->job);                 main thread
 *     config.run(context, jobs)                   worker thread
 *     my->job.done(&my->job)                      main thread; frees it
 *
 * The worker takes all queued jobs as one batch. While one batch is written to
 * disk, the next one is collected, so batches grow with the load, and a single
 * client never waits for others.
 */
#ifndef PAWL_WORKER_H
#define PAWL_WORKER_H

#include <event2/event.h>
#include <sys/queue.h>

#include "proto/base/base.h"

struct job {
    STAILQ_ENTRY(job) link;
    void (*done)(struct job *j); /* called on the main thread; frees the job */
};

STAILQ_HEAD(job_list, job);

struct worker_config {
    const char *name; /* the thread's name, at most 15 characters */
    bool uses_disk;   /* the jobs run under a stall timer (stall.h) */
    /* Worker thread: do all jobs of the list, as one batch. */
    void (*run)(void *context, const struct job_list *jobs);
    /*
     * Called on the worker thread after each batch was returned, and again
     * while the queue is empty. It does one short step of background work, and
     * returns true if there is more. May be NULL.
     */
    bool (*background)(void *context);
    void *context;
};

struct worker;

struct worker *worker_new(struct event_base *base,
                          const struct worker_config *config);
/*
 * Queue a job; main thread only. The caller must not use j until its done() is
 * called.
 */
void worker_submit(struct worker *w, struct job *j);
/* Wait for the queued jobs, run their done callbacks, end the thread. Accepts
 * NULL. */
void worker_free(struct worker *w);

#endif
