/*
 * watch.h - the state of the service etcdserverpb.Watch: the watch streams of
 * this member. Main thread.
 */
#ifndef PAWL_API_WATCH_H
#define PAWL_API_WATCH_H

#include "server/monitor/metrics.h"
#include "server/request/method.h"

struct watch_streams;

struct watch_config {
    /* The interval of progress notifications. 0 selects ten minutes. */
    uint64_t progress_interval_ms;
    /* The size of the events in one response, if the watch allows fragments. 0
     * selects request_bytes_max plus 512 KiB. */
    size_t fragment_bytes;
    size_t event_bytes_max; /* see hub_config.packed_bytes_max */
};

extern const struct method_table watch_service;

/* c is borrowed until watch_streams_free(); api_new() has set its defaults. */
struct watch_streams *watch_streams_new(struct service *s,
                                        const struct watch_config *c);
void watch_streams_free(struct watch_streams *ws); /* ends all streams */
void watch_streams_tick(struct watch_streams *ws);
/* See rpc_call_ping_idle(). */
void watch_streams_ping_idle(struct watch_streams *ws);
/* Returns true if an open stream requires a leader or has heartbeats. Such a
 * stream needs this member to be in sync. */
bool watch_streams_need_in_sync(const struct watch_streams *ws);
/* Ends those streams with st, the result of node_check_stale(). */
void watch_streams_fail_stale(struct watch_streams *ws, enum status st);
/* Call this after each change of permissions. It cancels the watches that are
 * no longer permitted, and ends the streams of a user with a new password. */
void watch_streams_check(struct watch_streams *ws);
struct watch_stats watch_streams_stats(const struct watch_streams *ws);
/* Assert the invariants of the hub, for the simulator: see hub_check(). */
void watch_streams_check_hub(struct watch_streams *ws);

#endif
