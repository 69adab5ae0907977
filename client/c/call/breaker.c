/*
 * breaker.c - a circuit breaker for each endpoint.
 *
 * The next endpoint is the one whose last failure is the oldest. So each
 * endpoint is tried once before any is tried twice, and a breaker never fails a
 * call.
 */
#include "client/c/call/retry.h"

/* A new call does not begin at an endpoint that has failed within this time. */
#define OPEN_MS 500
/*
 * How long the breaker of an unresponsive endpoint stays open. The other
 * members may reject many attempts while they replace an unresponsive leader,
 * and that must not make the unresponsive one the preferred endpoint again.
 */
#define UNRESPONSIVE_MS 2000

void breaker_trip(struct breaker *b, uint64_t now_ms)
{
    b->open_until_ms = MAX(b->open_until_ms, now_ms + OPEN_MS);
}

void breaker_mark_unresponsive(struct breaker *b, uint64_t now_ms)
{
    b->open_until_ms = now_ms + UNRESPONSIVE_MS + OPEN_MS;
}

size_t breaker_choose(const struct breaker *all, size_t n, size_t last)
{
    size_t best = (last + 1) % n;

    for (size_t i = 2; i < n; i++) {
        size_t next = (last + i) % n;

        if (all[next].open_until_ms < all[best].open_until_ms) {
            best = next;
        }
    }
    return best;
}
