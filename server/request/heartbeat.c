/*
 * heartbeat.c - sends heartbeats when they are due, and serves clients
 * round-robin.
 *
 * A schedule is an index that is ordered by time. Each client has a schedule of
 * its heartbeats, and one more schedule has all clients. Each time a client is
 * served, one of its heartbeats is sent. If its next one is due already, the
 * client moves after all others that are due.
 */
#include "server/request/heartbeat.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/base/looptimer.h"
#include "server/node/read.h"
#include "server/request/caller.h"

/* The units of work (task.h) for one message, which often needs a separate
 * socket write. */
#define MESSAGE_WORK 8

/* A user or an address. It exists only while its schedule is not empty. */
struct heartbeat_client {
    /* When it is served next. This must be first, for casts. */
    struct scheduled scheduled;
    struct index_item named; /* in heartbeats.by_name; its key is name */
    char *name;              /* see client_name() */
    struct heartbeats *owner;
    struct index *schedule; /* of struct heartbeat */
};

struct heartbeats {
    struct service *service;
    struct index *by_name, *schedule; /* of struct heartbeat_client */
    uint64_t last_number;             /* see schedule_add() */
    /* The timer only wakes the main loop, which calls
     * heartbeats_iteration(). */
    struct looptimer *timer;
    bool is_timer_running;
    uint64_t timer_due_ms; /* if it is running: when it fires */
};

/* ---- schedules ----------------------------------------------------------- */

/* The key is the time and a rising number, both big-endian. So items with the
 * same time keep the order in which they were added. */
static void schedule_add(struct heartbeats *hs, struct index *schedule,
                         struct scheduled *s, uint64_t due_ms)
{
    const uint64_t number = ++hs->last_number;
    const uint64_t parts[] = {htobe64(due_ms), htobe64(number)};

    static_assert(sizeof(parts) == sizeof(s->key), "the key has both parts");
    memcpy(s->key, parts, sizeof(s->key));
    s->due_ms = due_ms;
    s->item = (struct index_item){s->key, sizeof(s->key), .live = true};
    index_insert(schedule, &s->item);
}

static void schedule_move(struct heartbeats *hs, struct index *schedule,
                          struct scheduled *s, uint64_t due_ms)
{
    index_remove(schedule, &s->item);
    schedule_add(hs, schedule, s, due_ms);
}

/* Returns NULL if the schedule is empty. */
static struct scheduled *schedule_first(const struct index *schedule)
{
    struct index_cursor cursor;

    return (struct scheduled *)index_seek(schedule, slice_of_text(""), true,
                                          &cursor);
}

/* ---- all heartbeats ------------------------------------------------------ */

static void on_timer(void *context)
{
    ((struct heartbeats *)context)->is_timer_running = false;
}

static void wake_at(struct heartbeats *hs, uint64_t due_ms, uint64_t now_ms)
{
    bool is_set = hs->is_timer_running && hs->timer_due_ms == due_ms;

    ASSERT(due_ms > now_ms);
    if (!is_set) {
        hs->is_timer_running = true;
        hs->timer_due_ms = due_ms;
        looptimer_start(hs->timer, due_ms - now_ms);
    }
}

struct heartbeats *heartbeats_new(struct service *s)
{
    struct heartbeats *hs = mem_alloc(1, sizeof(*hs));

    hs->service = s;
    hs->by_name = index_new();
    hs->schedule = index_new();
    hs->timer = looptimer_new(rpc_loop_base(s->loop), on_timer, hs);
    return hs;
}

void heartbeats_free(struct heartbeats *hs)
{
    ASSERT(index_count(hs->by_name) == 0);
    ASSERT(index_count(hs->schedule) == 0);
    looptimer_free(hs->timer);
    index_free(hs->by_name, nullptr);
    index_free(hs->schedule, nullptr);
    free(hs);
}

/* Sends the client's first heartbeat if it is due. It may not be, if an earlier
 * one was stopped. Returns the units of work. */
static size_t serve_client(struct heartbeat_client *client, uint64_t now_ms)
{
    struct heartbeats *hs = client->owner;
    struct heartbeat *h = (struct heartbeat *)schedule_first(client->schedule);
    size_t work = MESSAGE_WORK;
    uint64_t next_ms;

    ASSERT(h != nullptr && h->client == client);
    if (h->scheduled.due_ms <= now_ms) {
        if (node_is_in_sync(hs->service->node)) {
            work += h->send(h);
        }
        /* The interval counts from the due time, so that delays do not add up.
         * Heartbeats that were missed altogether are not sent later. */
        next_ms = h->scheduled.due_ms + h->interval_ms;
        schedule_move(hs, client->schedule, &h->scheduled,
                      next_ms > now_ms ? next_ms : now_ms + h->interval_ms);
    }
    next_ms = schedule_first(client->schedule)->due_ms;
    schedule_move(hs, hs->schedule, &client->scheduled, MAX(next_ms, now_ms));
    return work;
}

/* As in waiters_iteration(), heartbeats are sent outside the task queue, so
 * that they do not wait for bulk work. */
bool heartbeats_iteration(struct heartbeats *hs)
{
    struct tasks *tasks = node_tasks(hs->service->node);
    struct scheduled *first = schedule_first(hs->schedule);
    size_t work = 0;
    uint64_t now_ms;

    if (first == nullptr) {
        return false;
    }
    now_ms = node_now_ms(hs->service->node);
    while (first->due_ms <= now_ms && work < tasks->work_budget) {
        work += serve_client((struct heartbeat_client *)first, now_ms);
        first = schedule_first(hs->schedule);
    }
    tasks_spend(tasks, work);
    if (first->due_ms <= now_ms) {
        return true;
    }
    wake_at(hs, first->due_ms, now_ms);
    return false;
}

/* ---- one heartbeat ------------------------------------------------------- */

/* Returns the user of the call, or else its address. The caller frees it. */
static char *client_name(struct rpc_call *c)
{
    const char *user = caller_subject(c).user;
    const char *peer = rpc_call_peer(c);
    const char *port = strrchr(peer, ':');
    size_t size = port != nullptr ? (size_t)(port - peer) : strlen(peer);

    return user != nullptr ? mem_printf("user %s", user)
                           : mem_printf("%.*s", (int)size, peer);
}

/* Finds or creates the client, and schedules it for due_ms or earlier. */
static struct heartbeat_client *open_client(struct rpc_call *c, uint64_t due_ms)
{
    struct heartbeats *hs = service_of(c)->heartbeats;
    char *name = client_name(c);
    struct index_item *found = index_find(hs->by_name, slice_of_text(name));
    struct heartbeat_client *client;

    if (found != nullptr) {
        free(name);
        client = CONTAINER_OF(found, struct heartbeat_client, named);
        if (due_ms < client->scheduled.due_ms) {
            schedule_move(hs, hs->schedule, &client->scheduled, due_ms);
        }
        return client;
    }
    client = mem_alloc(1, sizeof(*client));
    client->name = name;
    client->named = (struct index_item){(const uint8_t *)name,
                                        (uint32_t)strlen(name), .live = true};
    client->owner = hs;
    client->schedule = index_new();
    index_insert(hs->by_name, &client->named);
    schedule_add(hs, hs->schedule, &client->scheduled, due_ms);
    return client;
}

void heartbeat_start(struct heartbeat *h, struct rpc_call *c,
                     uint64_t interval_ms)
{
    uint64_t due_ms = node_now_ms(service_of(c)->node) + interval_ms;

    ASSERT(h->client == nullptr && interval_ms > 0);
    ASSERT(h->send != nullptr);
    h->interval_ms = interval_ms;
    h->client = open_client(c, due_ms);
    schedule_add(h->client->owner, h->client->schedule, &h->scheduled, due_ms);
}

void heartbeat_stop(struct heartbeat *h)
{
    struct heartbeat_client *client = h->client;

    if (client == nullptr) {
        return;
    }
    h->client = nullptr;
    index_remove(client->schedule, &h->scheduled.item);
    if (index_count(client->schedule) == 0) {
        index_remove(client->owner->schedule, &client->scheduled.item);
        index_remove(client->owner->by_name, &client->named);
        index_free(client->schedule, nullptr);
        free(client->name);
        free(client);
    }
}
