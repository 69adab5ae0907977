/*
 * metadata.c - parses the metadata of a request.
 */
#include "server/request/metadata.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "proto/base/text.h"

/* The minimum interval for the metadata pawl-progress-ms. */
#define PROGRESS_MIN_MS 100

/* libpawl sends the id of the cluster that its other endpoints belong to. */
static bool is_for_other_cluster(const struct rpc_call *c)
{
    struct slice wanted;
    char own[17];

    if (!rpc_call_metadata(c, "pawl-cluster-id", &wanted)) {
        return false;
    }
    snprintf(own, sizeof(own), "%" PRIx64, service_of(c)->config.cluster_id);
    return !slice_is(wanted, own);
}

/* A browser adds the password for a proxy to each request of the web UI. */
static bool is_for_proxy(const struct rpc_call *c, struct slice authorization)
{
    struct slice value;

    return slice_take_prefix(&authorization, "Basic ") &&
           rpc_call_metadata(c, "pawl-web-ui", &value);
}

static void parse_token(struct call_metadata *m, const struct rpc_call *c)
{
    m->has_token = rpc_call_metadata(c, "token", &m->token) ||
                   (rpc_call_metadata(c, "authorization", &m->token) &&
                    !is_for_proxy(c, m->token));
    if (m->has_token) {
        /* The prefix is optional. */
        (void)slice_take_prefix(&m->token, "Bearer ");
    }
}

static bool parse_fencing_token(struct slice text, int64_t *token)
{
    char digits[24];
    char *end;

    if (text.size == 0 || text.size >= sizeof(digits)) {
        return false;
    }
    memcpy(digits, text.data, text.size);
    digits[text.size] = '\0';
    errno = 0;
    *token = strtoll(digits, &end, 10);
    return errno == 0 && *end == '\0' && *token > 0;
}

static void parse_fence(struct call_metadata *m, struct rpc_call *c)
{
    Pawl__Command__V1__Fence f = PAWL__COMMAND__V1__FENCE__INIT;
    struct slice key, token;
    bool has_key = rpc_call_metadata(c, "pawl-fence-key-bin", &key);
    bool has_token = rpc_call_metadata(c, "pawl-fence-token", &token);

    m->has_fence = has_key || has_token;
    if (has_key && has_token && key.size > 0 &&
        parse_fencing_token(token, &f.token)) {
        f.key = bytes_of(key);
        m->fence = arena_copy(rpc_call_arena(c), &f, sizeof(f));
    }
}

/* Returns -1 unless text is a decimal number from 0 to INT64_MAX. */
static int64_t parse_number(struct slice text)
{
    uint64_t n;

    return text_to_number(text, 10, &n) && n <= INT64_MAX ? (int64_t)n : -1;
}

/* The inverse of metadata_session_text(). */
static bool parse_session(const struct rpc_call *c, struct slice text,
                          Pawl__Command__V1__Sequence *s)
{
    const uint8_t *dot =
        text.size > 0 ? memchr(text.data, '.', text.size) : nullptr;
    struct slice id = {text.data,
                       dot != nullptr ? (size_t)(dot - text.data) : 0};
    uint64_t lease, grant;

    if (!text_to_number(id, 16, &lease) ||
        !text_to_number((struct slice){dot + 1, text.size - id.size - 1}, 16,
                        &grant)) {
        return false;
    }
    s->lease = (int64_t)lease;
    s->granted_index = grant ^ service_of(c)->config.cluster_id;
    return true;
}

static void parse_sequence(struct call_metadata *m, struct rpc_call *c)
{
    Pawl__Command__V1__Sequence s = PAWL__COMMAND__V1__SEQUENCE__INIT;
    struct slice session, number;
    bool has_session = rpc_call_metadata(c, "pawl-session", &session);
    bool has_number = rpc_call_metadata(c, "pawl-sequence", &number);

    m->has_sequence = has_session || has_number;
    s.number = has_number ? parse_number(number) : -1;
    if (has_session && s.number >= 0 && parse_session(c, session, &s)) {
        m->sequence = arena_copy(rpc_call_arena(c), &s, sizeof(s));
    }
}

static bool is_true(const struct rpc_call *c, const char *name)
{
    struct slice value;

    return rpc_call_metadata(c, name, &value) && slice_is(value, "true");
}

void metadata_parse(struct call_metadata *m, struct rpc_call *c)
{
    struct slice value;

    m->is_for_other_cluster = is_for_other_cluster(c);
    m->requires_leader = is_true(c, "hasleader");
    m->has_min_revision = rpc_call_metadata(c, "pawl-min-revision", &value);
    m->min_revision = m->has_min_revision ? parse_number(value) : 0;
    parse_token(m, c);
    parse_fence(m, c);
    parse_sequence(m, c);
}

char *metadata_session_text(struct rpc_call *c,
                            const struct apply_result *grant)
{
    return arena_printf(rpc_call_arena(c), "%" PRIx64 ".%" PRIx64,
                        (uint64_t)grant->lease_grant.id,
                        grant->lease_grant.granted_index ^
                            service_of(c)->config.cluster_id);
}

uint64_t metadata_progress_ms(const struct rpc_call *c)
{
    struct slice text;
    uint64_t ms;

    if (!rpc_call_metadata(c, "pawl-progress-ms", &text) ||
        !text_to_number(text, 10, &ms) || ms > UINT32_MAX) {
        return 0;
    }
    return MAX(ms, PROGRESS_MIN_MS);
}

bool metadata_wants_exact_ttl(const struct rpc_call *c)
{
    return is_true(c, "pawl-exact-ttl");
}

bool metadata_is_single_use(const struct rpc_call *c)
{
    return is_true(c, "pawl-single-use");
}
