/*
 * history.c - the history of keys. The server lists the changes of a key, finds
 * the revision at a time, and compacts.
 */
#include "client/c/history.h"

#include "client/c/internal.h"
#include "pawl.pb-c.h"
#include "proto/base/bytes.h"

/* The number of changes that one request asks for. It is halved if the response
 * would be too large. */
#define PAGE_CHANGES 100
#define NEXT_KEYS_BYTES_MAX 32768
/*
 * Breaking a lock writes a value with this prefix before it deletes the key:
 * see pawl.proto.
 */
#define VALUE_PREFIX "pawl-lock: "
#define BROKEN_PREFIX VALUE_PREFIX "broken by "

static enum pawl_status explain_unsupported(struct pawl *p, enum pawl_status st)
{
    return st == PAWL_UNSUPPORTED
               ? pawl_fail(p, st,
                           "this server does not record revision timestamps; "
                           "this feature requires pawld")
               : st;
}

/* ---- changes and times --------------------------------------------------- */

/*
 * Returns "broken by USER: REASON" if kv was written by breaking a lock, and
 * otherwise "". The text is borrowed from kv, which may be NULL.
 */
static const char *break_reason(const struct pawl_kv *kv)
{
    bool is_break =
        kv != nullptr &&
        slice_begins_with(slice_from(kv->value), slice_of_text(BROKEN_PREFIX));

    return is_break ? (const char *)kv->value.data + strlen(VALUE_PREFIX) : "";
}

static void *history_convert(const void *m)
{
    const Pawl__V1__ChangesResponse *from = m;
    struct history_page *page = result_for(m, sizeof(*page));
    struct pawl_history_result *to = &page->result;
    uint32_t *numbers = result_alloc(to, from->n_changes, sizeof(*numbers));
    struct pawl_change *changes =
        result_alloc(to, from->n_changes, sizeof(*changes));

    for (size_t i = 0; i < from->n_changes; i++) {
        const Pawl__V1__Change *c = from->changes[i];
        const struct pawl_kv *kv = kv_or_null(to, c->kv);

        numbers[i] = c->key_number;
        changes[i] = (struct pawl_change){
            .revision = c->revision,
            .time_s = c->time,
            .user = result_text(to, c->user),
            .kv = c->deleted ? nullptr : kv,
            .reason = c->deleted ? break_reason(kv) : "",
        };
    }
    page->key_numbers = numbers;
    page->n_next = from->next_listed;
    to->changes = changes;
    to->n_changes = from->n_changes;
    to->more = from->more;
    to->compact_revision = from->compact_revision;
    to->compact_time_s = from->compact_time;
    return to;
}

enum pawl_status history_read(struct pawl *p, const struct pawl_bytes *keys,
                              size_t n,
                              const struct pawl_history_options *options,
                              struct history_page **result)
{
    ProtobufCBinaryData next[PAGE_CHANGES];
    Pawl__V1__ChangesRequest m = PAWL__V1__CHANGES_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.History/Changes", &m, pawl__v1, changes),
        .retry = RETRY_IDEMPOTENT,
        .convert = history_convert,
    };
    struct pawl_history_options o;
    enum pawl_status st;

    options_copy(&o, sizeof(o), options);
    m.key = bytes_to(keys[0]);
    m.next_keys = next;
    for (size_t i = 1, size = 0; i < MIN(n, PAGE_CHANGES); i++) {
        size += keys[i].size;
        if (size > NEXT_KEYS_BYTES_MAX) {
            break;
        }
        next[m.n_next_keys++] = bytes_to(keys[i]);
    }
    m.before = o.before;
    m.limit = o.limit > 0 && o.limit < PAGE_CHANGES ? o.limit : PAGE_CHANGES;
    do {
        st = call_run_into(p, &r, result);
        m.limit /= 2;
    } while (st == PAWL_LIMIT_EXCEEDED && m.limit > 0);
    return explain_unsupported(p, st);
}

enum pawl_status pawl_history(struct pawl *p, struct pawl_bytes key,
                              const struct pawl_history_options *options,
                              struct pawl_history_result **result)
{
    return history_read(p, &key, 1, options, (struct history_page **)result);
}

static void *revision_convert(const void *m)
{
    const Pawl__V1__RevisionAtResponse *from = m;
    struct pawl_revision_result *to = result_for(m, sizeof(*to));

    to->revision = from->revision;
    to->time_s = from->time;
    return to;
}

enum pawl_status pawl_key_revision_at(struct pawl *p, struct pawl_bytes key,
                                      int64_t time_s,
                                      struct pawl_revision_result **result)
{
    Pawl__V1__RevisionAtRequest m = PAWL__V1__REVISION_AT_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.History/RevisionAt", &m, pawl__v1, revision_at),
        .retry = RETRY_IDEMPOTENT,
        .convert = revision_convert,
    };

    m.time = time_s;
    m.key = (ProtobufCBinaryData){key.size, (uint8_t *)(uintptr_t)key.data};
    return explain_unsupported(p, call_run_into(p, &r, result));
}

enum pawl_status pawl_revision_at(struct pawl *p, int64_t time_s,
                                  struct pawl_revision_result **result)
{
    return pawl_key_revision_at(p, pawl_text(""), time_s, result);
}

/* ---- compaction ---------------------------------------------------------- */

enum pawl_status pawl_compact(struct pawl *p, int64_t revision, bool physical,
                              struct pawl_header **result)
{
    Etcdserverpb__CompactionRequest m = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("KV/Compact", &m, compaction),
        .retry = RETRY_IDEMPOTENT,
        .has_effect = true,
        .done_if = CAUSE_COMPACTED,
        .may_block = physical,
        .convert = header_convert,
    };

    m.revision = revision;
    m.physical = physical;
    return call_run_into(p, &r, result);
}
