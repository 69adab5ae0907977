/*
 * clientcerts.c - see clientcerts.h.
 */
#include "server/monitor/clientcerts.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/logger.h"
#include "server/monitor/expiry.h"

#define HOUR_S INT64_C(3600)

/* Returns the slot of that name, or else a free one, or else the least urgent.
 */
static struct clientcert *slot_for(struct clientcerts *c, const char *name,
                                   int64_t now_s)
{
    struct clientcert *least = c->slots;

    for (struct clientcert *s = c->slots; s < c->slots + CLIENTCERTS_MAX; s++) {
        if (s->name == nullptr || strcmp(s->name, name) == 0) {
            return s;
        }
        if (least->until_s > now_s &&
            (s->until_s <= now_s ||
             expiry_is_more_urgent(least->validity, s->validity, now_s))) {
            least = s;
        }
    }
    return least;
}

void clientcerts_record(struct clientcerts *c, const char *name,
                        struct tls_validity validity, int64_t now_s)
{
    struct clientcert *s = slot_for(c, name, now_s);
    bool is_own = s->name != nullptr && strcmp(s->name, name) == 0;

    if (!expiry_needs_renewal(validity, now_s)) {
        if (is_own && validity.expires > s->validity.expires) {
            s->until_s = 0;
        }
        return;
    }
    if (!is_own) {
        if (s->until_s > now_s &&
            !expiry_is_more_urgent(validity, s->validity, now_s)) {
            return;
        }
        free(s->name);
        s->name = mem_strdup(name);
    }
    s->validity = validity;
    s->until_s = now_s + MIN(25 * HOUR_S, validity.lifetime_s);
    if (now_s - s->logged_s >= 24 * HOUR_S) {
        s->logged_s = now_s;
        log_line(LOG_WARN,
                 "the client certificate of '%s' expires in %" PRId64
                 " h; renew it with 'pawlctl cert renew'",
                 name, (validity.expires - now_s) / HOUR_S);
    }
}

const struct clientcert *clientcerts_next(const struct clientcerts *c,
                                          size_t *cursor, int64_t now_s)
{
    while (*cursor < CLIENTCERTS_MAX) {
        const struct clientcert *s = &c->slots[(*cursor)++];

        if (s->until_s > now_s) {
            return s;
        }
    }
    return nullptr;
}

void clientcerts_release(struct clientcerts *c)
{
    for (size_t i = 0; i < CLIENTCERTS_MAX; i++) {
        free(c->slots[i].name);
    }
}
