/*
 * breaker.c - a circuit breaker for each endpoint. Pure.
 *
 * A dead endpoint may cost an attempt seconds. So after a failure the breaker
 * of that endpoint is open for a while, and other endpoints are tried first. A
 * breaker never fails a call: if all are open, the one that closes first is
 * tried.
 */
#include "client/c/call/retry.h"

#define PAUSE_FIRST_MS 500
#define PAUSE_MAX_MS 16000
/* The other members may refuse many attempts while they replace a silent
 * leader. That must not bring the silent one to the front again. */
#define SILENT_MS 2000

void breaker_trip(struct breaker *b, uint64_t now_ms)
{
    if (b->pause_ms < PAUSE_MAX_MS) {
        b->pause_ms = b->pause_ms > 0 ? 2 * b->pause_ms : PAUSE_FIRST_MS;
    }
    b->open_until_ms = MAX(b->open_until_ms, now_ms + b->pause_ms);
}

void breaker_mark_silent(struct breaker *b, uint64_t now_ms)
{
    b->silent_until_ms = now_ms + SILENT_MS;
    b->open_until_ms = MAX(b->open_until_ms, b->silent_until_ms);
}

static bool is_better(const struct breaker *a, const struct breaker *b,
                      uint64_t now_ms)
{
    bool a_is_silent = a->silent_until_ms > now_ms;
    bool b_is_silent = b->silent_until_ms > now_ms;

    if (a_is_silent != b_is_silent) {
        return !a_is_silent;
    }
    return a->open_until_ms < b->open_until_ms;
}

size_t breaker_choose(const struct breaker *all, size_t n, size_t last,
                      uint64_t now_ms)
{
    size_t best = (last + 1) % n;

    for (size_t i = 2; i < n && all[best].open_until_ms > now_ms; i++) {
        size_t next = (last + i) % n;

        if (is_better(&all[next], &all[best], now_ms)) {
            best = next;
        }
    }
    return best;
}
