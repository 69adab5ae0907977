/*
 * events.h - simulated time: a queue of future events.
 *
 * Time is microseconds since the run began. Events of the same time come out in
 * the order in which they were put in, so a run is deterministic.
 */
#ifndef TESTS_SIM_EVENTS_H
#define TESTS_SIM_EVENTS_H

#include <stddef.h>
#include <stdint.h>

struct raft_message;

enum event_kind {
    EVENT_TICK,           /* a member's clock ticks */
    EVENT_MESSAGE,        /* it arrives at a member */
    EVENT_DISK,           /* a member's disk work is done */
    EVENT_REQUEST,        /* a client's operation arrives at a member */
    EVENT_START,          /* a member's process starts */
    EVENT_CLIENT,         /* a client begins its next operation */
    EVENT_TIMEOUT,        /* a client gives up waiting */
    EVENT_FAULT,          /* something breaks, or is repaired */
    EVENT_TARGETED_FAULT, /* at a new leader, a candidate, ... */
    EVENT_HEAL,           /* all partitions end */
    /* For the target `core` only: */
    EVENT_RESUME,          /* a paused member resumes */
    EVENT_SAVED,           /* a member's state is on its disk */
    EVENT_SNAPSHOT,        /* it arrives at a member */
    EVENT_SENT,            /* the result of a snapshot reaches its sender */
    EVENT_INSTALLED,       /* a member's state is replaced, or could not be */
    EVENT_CONNECTION_LOST, /* a member's connection to another broke */
    EVENT_CHANGE,          /* a membership change */
    /* For whole nodes only: */
    EVENT_ITERATION, /* a member's event loop runs once */
    EVENT_THREAD,    /* a member's worker thread is done */
    EVENT_TIMER,     /* a timer of a member's loop fires */
    EVENT_CALL,      /* something arrives on a connection of members */
    EVENT_ANSWER,    /* a response reaches a client */
    EVENT_KEEPALIVE, /* a client renews its lease */
    EVENT_WATCH,     /* a client that watches reads, or does something else */
    EVENT_WATCH_REQUEST, /* its request arrives at a member */
    EVENT_SUBSCRIPTION,  /* a client reads from Lock/Subscribe, or times out */
    EVENT_SUBSCRIBE_REQUEST, /* its request arrives at a member */
    EVENT_SCRUB,             /* a member reads a few rows again */
    EVENT_ISOLATE,           /* isolate a member during a leadership transfer */
    EVENT_PINGS_FAIL,        /* the connections of a frozen machine break */
    EVENT_POWER_OFF,         /* a frozen machine turns out to be dead */
    EVENT_MOVE,              /* a machine is started at another address */
    EVENT_GIVE_UP, /* a member learns that a client is gone, or has waited long
                      enough */
};

struct event {
    uint64_t at_us;
    uint64_t number; /* set by events_put() */
    enum event_kind kind;
    unsigned target;     /* slot of the member or client */
    uint64_t generation; /* only for this start of the member; 0: any */
    uint64_t value, attempt;
    struct raft_message *message; /* owned by the event */
};

struct events {
    struct event *heap;
    size_t n, capacity;
    uint64_t n_put;
    uint64_t now_us; /* time of the event taken last */
};

void events_release(struct events *q);
void events_put(struct events *q, struct event e);
/*
 * Put a taken event back for a later time. It keeps its number, and so its
 * order among events of that time.
 */
void events_postpone(struct events *q, struct event e);
bool events_take(struct events *q, struct event *e);     /* false: none left */
const struct event *events_next(const struct events *q); /* NULL: none */

#endif
