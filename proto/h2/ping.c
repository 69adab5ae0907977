/*
 * ping.c - pings, for keepalive, for measuring the round trip, and for
 * confirming that the peer has received the GOAWAY of a drain.
 */
#include <string.h>

#include "proto/h2/internal.h"

/*
 * A starting server withholds all its output, including its SETTINGS frame,
 * from grpc-go. That library then keeps using other servers, whereas it would
 * send its requests here, and have them fail, once it had received SETTINGS.
 *
 * grpc-go is recognised by two habits: it waits for SETTINGS before its first
 * request, and does not disable server push. A client that does either
 * differently, such as libpawl, gets responses.
 */
bool h2_is_withheld(const struct h2 *c)
{
    return c->config.is_starting && !c->draining && c->session != nullptr &&
           c->input.last_opened == 0 &&
           nghttp2_session_get_remote_settings(
               c->session, NGHTTP2_SETTINGS_ENABLE_PUSH) != 0;
}

void h2_start_keepalive(struct h2 *c)
{
    timer_cancel(&c->timer);
    if (c->config.ping_interval_ms > 0) {
        timer_set(c->loop->base, &c->timer,
                  c->active_ms + c->config.ping_interval_ms);
    }
}

uint64_t h2_idle_ms(const struct h2 *c)
{
    return clock_ms() - c->active_ms;
}

void h2_ping_once(struct h2 *c)
{
    if (!c->ping_pending) { /* one ping for all calls of the connection */
        c->ping_pending = true;
        (void)nghttp2_submit_ping(c->session, NGHTTP2_FLAG_NONE, nullptr);
        h2_mark_dirty(c);
    }
}

bool h2_is_active_since(struct h2 *c, uint64_t ms)
{
    if (c->http1 != nullptr) {
        /*
         * Assume that the peer is active: HTTP/1 has no pings; see
         * net_set_timeout().
         */
        return true;
    }
    h2_ping_once(c);
    return c->active_ms >= ms;
}

uint64_t h2_round_trip_us(struct h2 *c)
{
    uint64_t us = c->round_trip_us;
    uint8_t sent[8];

    c->round_trip_us = 0;
    c->timed_us = clock_us();
    memcpy(sent, &c->timed_us, sizeof(sent));
    (void)nghttp2_submit_ping(c->session, NGHTTP2_FLAG_NONE, sent);
    h2_mark_dirty(c);
    return us;
}

void h2_drain(struct h2 *c)
{
    bool was_withheld = h2_is_withheld(c);

    if (c->draining) {
        return;
    }
    c->draining = true;
    h2_mark_dirty(c);
    if (c->http1 != nullptr) {
        c->config.http1->drain(c);
        return;
    }
    if (c->session == nullptr) {
        c->close_reason = "drained";
        return;
    }
    if (was_withheld) {
        h2_finish_drain(c); /* no request is in flight */
        return;
    }
    (void)nghttp2_submit_shutdown_notice(c->session);
    (void)nghttp2_submit_ping(c->session, NGHTTP2_FLAG_NONE, nullptr);
    c->goaway = H2_GOAWAY_NOTICE;
    timer_set(c->loop->base, &c->timer, clock_ms() + c->config.ping_timeout_ms);
}

void h2_finish_drain(struct h2 *c)
{
    ASSERT(c->draining && c->goaway != H2_GOAWAY_FINAL);
    c->goaway = H2_GOAWAY_FINAL;
    (void)nghttp2_submit_goaway(
        c->session, NGHTTP2_FLAG_NONE,
        nghttp2_session_get_last_proc_stream_id(c->session), NGHTTP2_NO_ERROR,
        nullptr, 0);
}

void h2_on_ping_response(struct h2 *c, const uint8_t *data)
{
    if (c->timed_us != 0 && memcmp(data, &c->timed_us, 8) == 0) {
        c->round_trip_us = clock_us() - c->timed_us;
    }
    if (c->goaway == H2_GOAWAY_NOTICE) {
        h2_finish_drain(c);
    }
}
