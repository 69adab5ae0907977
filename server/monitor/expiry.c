/*
 * expiry.c - the limits for the expiry of certificates.
 */
#include "server/monitor/expiry.h"

#include "server/base/logger.h"

#define DAY_S INT64_C(86400)
#define WARN_INTERVAL_MS (UINT64_C(24) * 3600 * 1000)
#define RETIRED_AFTER_S (3 * DAY_S)

bool expiry_needs_renewal(struct tls_validity validity, int64_t now_s)
{
    return validity.expires - now_s < MIN(30 * DAY_S, validity.lifetime_s / 4);
}

/* Returns 2 if the critical alert applies, 1 for a warning, and otherwise 0. */
static int urgency_of(struct tls_validity v, int64_t now_s)
{
    return expiry_needs_renewal(v, now_s) +
           (v.expires - now_s < MIN(3 * DAY_S, v.lifetime_s / 10));
}

bool expiry_is_more_urgent(struct tls_validity a, struct tls_validity b,
                           int64_t now_s)
{
    if (urgency_of(a, now_s) != urgency_of(b, now_s)) {
        return urgency_of(a, now_s) > urgency_of(b, now_s);
    }
    return a.expires != b.expires ? a.expires < b.expires
                                  : a.lifetime_s > b.lifetime_s;
}

/* Returns NULL if the file has only retired CAs. */
static const struct tls_validity *most_urgent(const struct tls_certificates *c,
                                              int64_t now_s)
{
    int64_t retired_before =
        MIN(MAX(c->loaded, now_s - RETIRED_AFTER_S), c->usable_until);
    const struct tls_validity *most = nullptr;

    for (size_t i = 0; i < c->n; i++) {
        if (c->list[i].expires >= retired_before &&
            (most == nullptr ||
             expiry_is_more_urgent(c->list[i], *most, now_s))) {
            most = &c->list[i];
        }
    }
    return most;
}

void expiry_each_file(const struct tls *tls, int64_t now_s,
                      void (*each)(void *context, const char *file,
                                   struct tls_validity validity),
                      void *context)
{
    const struct tls_certificates *c;
    const char *file;

    for (size_t i = 0;
         tls != nullptr && (c = tls_next_file(tls, &i, &file)) != nullptr;) {
        const struct tls_validity *most = most_urgent(c, now_s);

        if (most != nullptr) {
            each(context, file, *most);
        }
    }
}

struct expiry_check {
    int64_t now_s;
    bool may_log;
    bool needs_renewal; /* the result, for all files together */
};

static void warn_of(void *context, const char *file,
                    struct tls_validity validity)
{
    struct expiry_check *check = context;
    int64_t left_s = validity.expires - check->now_s;
    long long days = (left_s < 0 ? -left_s : left_s) / DAY_S;

    if (!expiry_needs_renewal(validity, check->now_s)) {
        return;
    }
    check->needs_renewal = true;
    if (check->may_log) {
        log_line(LOG_WARN, "%s: the certificate %s %s%lld day%s%s", file,
                 left_s < 0 ? "expired" : "expires in",
                 days == 0 ? "less than " : "", days == 0 ? 1 : days,
                 days > 1 ? "s" : "", left_s < 0 ? " ago" : "");
    }
}

void expiry_warn(const struct tls *tls, uint64_t *warned_ms)
{
    uint64_t now = clock_ms();
    struct expiry_check check = {
        .now_s = clock_wall_ms() / 1000,
        .may_log = *warned_ms == 0 || now - *warned_ms >= WARN_INTERVAL_MS};

    expiry_each_file(tls, check.now_s, warn_of, &check);
    if (!check.needs_renewal) {
        *warned_ms = 0;
    } else if (check.may_log) {
        *warned_ms = now;
    }
}
