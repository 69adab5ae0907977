/*
 * stall.h - detects a disk that hangs, whatever the file and the system call.
 *
 * Each thread that works on the data directory has a stall timer, which
 * worker.c runs during each job. Progress restarts it: each completed read or
 * write. So a long job is not a stall, and a new kind of job needs no separate
 * timer.
 *
 *     main thread    stall_timer_new(), stall_tick() ..., stall_timer_free()
 *     its thread     stall_timer_attach(), stall_timer_restart() ...,
 *                    stall_timer_stop()
 *
 * The timers count ticks. With a clock, a paused process would blame its disk.
 */
#ifndef PAWL_STALL_H
#define PAWL_STALL_H

struct stall_timer;

/* The timer is stopped at first. The name is borrowed until it is freed. */
struct stall_timer *stall_timer_new(const char *thread_name);
/* Its thread must have ended. Accepts NULL. */
void stall_timer_free(struct stall_timer *t);

/* Make t the timer of the calling thread. In a thread without a timer, the next
 * two functions do nothing. */
void stall_timer_attach(struct stall_timer *t);
/* Restart the timer, because the thread begins a job or has made progress. */
void stall_timer_restart(void);
/* Stop the timer until the next restart, because the thread does not depend on
 * the disk: it is idle, sleeping, or in a long computation. */
void stall_timer_stop(void);

struct stall {
    unsigned ticks;          /* since the last progress; 0: no timer runs */
    const char *thread_name; /* NULL if no timer runs */
};

/* Call this on each tick. Returns the timer that has run for longest. */
struct stall stall_tick(void);

#endif
