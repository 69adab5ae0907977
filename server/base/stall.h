/*
 * stall.h - notices a disk that hangs, whatever the file and the system call.
 *
 * Each thread that works on the data directory has a stall timer, which
 * worker.c runs during each job. Progress restarts it: each read and write that
 * ends. So a long job is not a stall, and a new kind of job needs no timer of
 * its own.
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
/* Its thread must have ended. NULL is fine. */
void stall_timer_free(struct stall_timer *t);

/* Make t the timer of the calling thread. In a thread without a timer, the next
 * two functions do nothing. */
void stall_timer_attach(struct stall_timer *t);
/* The thread begins a job, or has made progress in it. */
void stall_timer_restart(void);
/* Until the next restart the thread does not depend on the disk: it is idle, or
 * it sleeps, or it computes for a long time. */
void stall_timer_stop(void);

struct stall {
    unsigned ticks;          /* since the last progress; 0: no timer runs */
    const char *thread_name; /* NULL if no timer runs */
};

/* Call this on each tick. Returns the timer that has run for longest. */
struct stall stall_tick(void);

#endif
