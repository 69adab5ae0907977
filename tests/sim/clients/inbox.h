/*
 * inbox.h - the messages of a stream, in flight from a member to a client. They
 * arrive in order, and some arrive late. Each arrival is an event for the
 * client.
 */
#ifndef TESTS_SIM_INBOX_H
#define TESTS_SIM_INBOX_H

#include "proto/rpc/rpc.h"
#include "tests/sim/events.h"

struct cluster;
struct process;

/*
 * The metadata that pawl's libraries send with a stream. The struct has
 * pointers into itself, so it must not be copied.
 */
struct stream_metadata {
    struct rpc_metadata items[2]; /* hasleader, then pawl-progress-ms */
    uint64_t progress_ms;
    char text[24];
};

void stream_metadata_draw(struct cluster *c, struct stream_metadata *m);

struct inbox_message {
    uint64_t at_us; /* when it arrives */
    size_t size;
    uint8_t *data; /* NULL: the stream has ended */
    /* The member's state when it sent the message: */
    bool has_diverged;
    bool is_within_entry; /* a part of an entry was applied */
    uint64_t behind_us;   /* see staleness_behind_us() */
};

/* The client sets the first four fields. */
struct inbox {
    struct cluster *cluster;
    enum event_kind kind; /* kind of the arrival event */
    unsigned target;      /* target of that event */
    size_t messages_max;  /* unread messages at which the member must pause */
    struct inbox_message *messages;
    size_t n, capacity;
    bool was_full; /* inbox_has_space() has returned false */
};

/* For take() of struct client_call: p sends a message. The inbox owns its
 * memory. */
uint8_t *inbox_add(struct inbox *in, const struct process *p, size_t size);
/* For has_space() of struct client_call. */
bool inbox_has_space(struct inbox *in);
/* The stream has ended. Some of its last messages may be lost. */
void inbox_end(struct inbox *in);

/* Take the first message. Returns false if none has arrived. The caller frees
 * m->data with raft_mem_free(). */
bool inbox_take(struct inbox *in, struct inbox_message *m);
/* Drop all messages, and free their memory. The inbox can be used again. */
void inbox_clear(struct inbox *in);

#endif
