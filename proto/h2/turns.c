/*
 * turns.c - schedules the input of unauthenticated connections, and of those
 * that receive a large JSON message or compressed messages. See struct
 * h2_throttle for the rule.
 *
 *              input, but no time or others are waiting
 *     reading -------------------------------------------> waiting
 *        ^---------- its turn, or h2_unthrottle() ------------'
 *
 * The socket of a waiting connection is not polled, so thousands of them cost
 * an iteration nothing.
 */
#include "proto/h2/internal.h"

/* No turn begins after turns have used this much of an event loop iteration. */
#define ITERATION_US 3000
/* HTTP/2: a turn ends with the first slice that ends after this time. */
#define TURN_US 500
/* A handshake goes first this many times, so a slow one cannot starve others.
 */
#define EARLY_TURNS_MAX 4

static struct h2_turn_queue *queue_for(const struct h2 *c)
{
    if (c->config.throttle == nullptr) {
        return &c->loop->large_inputs;
    }
    return &c->config.throttle
                ->queues[c->state == H2_HANDSHAKE][c->config.is_one_of_many];
}

void h2_set_costly(struct h2 *c)
{
    c->is_costly = true;
}

bool h2_needs_turn(const struct h2 *c)
{
    const struct h2_stream *s = TAILQ_FIRST(&c->streams);

    /* A waiting connection keeps its place, even if its request has ended. */
    return c->config.throttle != nullptr || c->is_costly ||
           c->turn_queue != nullptr || (s != nullptr && s->has_large_input);
}

bool h2_may_begin_turn(const struct h2_loop *l)
{
    return l->turns_us < ITERATION_US && TAILQ_EMPTY(&l->turn_queues);
}

void h2_begin_turn(struct h2_loop *l)
{
    l->turn_start_us = clock_us();
}

bool h2_is_turn_over(const struct h2_loop *l)
{
    return clock_us() - l->turn_start_us >= TURN_US;
}

void h2_end_turn(struct h2_loop *l)
{
    l->turns_us += clock_us() - l->turn_start_us;
}

void h2_wait_for_turn(struct h2 *c)
{
    struct h2_turn_queue *q = queue_for(c);

    event_del(c->readable);
    if (c->turn_queue != nullptr) {
        return;
    }
    if (TAILQ_EMPTY(&q->waiting)) {
        TAILQ_INIT(&q->waiting); /* it may only have been zeroed */
        TAILQ_INSERT_TAIL(&c->loop->turn_queues, q, link);
    }
    /* A handshake that has begun goes first, so that its work is not wasted. */
    if (c->state == H2_HANDSHAKE && tls_has_begun(c->tls) &&
        c->n_early_turns++ < EARLY_TURNS_MAX) {
        TAILQ_INSERT_HEAD(&q->waiting, c, turn_link);
    } else {
        TAILQ_INSERT_TAIL(&q->waiting, c, turn_link);
    }
    c->turn_queue = q;
    /* The input that stays in the socket must be counted. */
    h2_measure_socket(c);
}

void h2_stop_waiting(struct h2 *c)
{
    struct h2_turn_queue *q = c->turn_queue;

    if (q == nullptr) {
        return;
    }
    c->turn_queue = nullptr;
    TAILQ_REMOVE(&q->waiting, c, turn_link);
    if (TAILQ_EMPTY(&q->waiting)) {
        TAILQ_REMOVE(&c->loop->turn_queues, q, link);
    }
    if (!c->paused) {
        h2_resume_input(c);
    }
}

struct h2 *h2_next_turn(struct h2_loop *l)
{
    while (l->turns_us < ITERATION_US && !TAILQ_EMPTY(&l->turn_queues)) {
        struct h2_turn_queue *q = TAILQ_FIRST(&l->turn_queues);
        struct h2 *c = TAILQ_FIRST(&q->waiting);

        TAILQ_REMOVE(&l->turn_queues, q, link);
        TAILQ_INSERT_TAIL(&l->turn_queues, q, link);
        h2_stop_waiting(c);
        if (c->state == H2_HANDSHAKE && !tls_has_begun(c->tls) &&
            c->timer.is_set) {
            /* The wait may have used up nearly all of the handshake's time. */
            timer_set(l->base, &c->timer, clock_ms() + c->config.handshake_ms);
        }
        /* Backpressure may have paused the connection while it waited. */
        if (!c->paused) {
            return c;
        }
    }
    return nullptr;
}

void h2_unthrottle(struct h2 *c)
{
    h2_stop_waiting(c);
    c->config.throttle = nullptr;
}
