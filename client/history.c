/*
 * history.c - the history of keys. The server lists the changes of a key, and
 * finds the revision at a time. A diff consists of ordinary reads of old
 * revisions, and a revert of a diff and a transaction.
 */
#include "client/internal.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "pawl.pb-c.h"

/* The number of items that one request asks for. It is halved if the response
 * would be too large. */
#define PAGE_CHANGES 100
#define PAGE_KEYS 1000

static enum pawl_status explain_unsupported(struct pawl *p, enum pawl_status st)
{
    return st == PAWL_UNSUPPORTED
               ? pawl_fail(p, st,
                           "this server does not keep the times of revisions; "
                           "that needs pawld")
               : st;
}

/* ---- changes and times --------------------------------------------------- */

static void *history_convert(const void *m)
{
    const Pawl__V1__ChangesResponse *from = m;
    struct pawl_history_result *to = result_for(m, sizeof(*to));
    struct pawl_change *changes =
        result_alloc(to, from->n_changes, sizeof(*changes));

    for (size_t i = 0; i < from->n_changes; i++) {
        const Pawl__V1__Change *c = from->changes[i];
        const struct pawl_kv *kv = kv_or_null(to, c->kv);

        changes[i] = (struct pawl_change){
            .revision = c->revision,
            .time_s = c->time,
            .user = result_text(to, c->user),
            .kv = c->deleted ? NULL : kv,
            .reason = c->deleted ? lock_break_reason(kv) : "",
        };
    }
    to->changes = changes;
    to->n_changes = from->n_changes;
    to->more = from->more;
    to->compact_revision = from->compact_revision;
    return to;
}

enum pawl_status pawl_history(struct pawl *p, struct pawl_bytes key,
                              const struct pawl_history_options *options,
                              struct pawl_history_result **result)
{
    Pawl__V1__ChangesRequest m = PAWL__V1__CHANGES_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.History/Changes", &m, pawl__v1, changes),
        .retry = RETRY_IDEMPOTENT,
        .convert = history_convert,
    };
    struct pawl_history_options o;
    enum pawl_status st;

    options_copy(&o, sizeof(o), options);
    m.key = bytes_to(key);
    m.before = o.before;
    m.limit = o.limit > 0 && o.limit < PAGE_CHANGES ? o.limit : PAGE_CHANGES;
    do {
        st = call_run_into(p, &r, result);
        m.limit /= 2;
    } while (st == PAWL_LIMIT && m.limit > 0);
    return explain_unsupported(p, st);
}

static void *revision_convert(const void *m)
{
    const Pawl__V1__RevisionAtResponse *from = m;
    struct pawl_revision_result *to = result_for(m, sizeof(*to));

    to->revision = from->revision;
    to->time_s = from->time;
    return to;
}

enum pawl_status pawl_revision_at(struct pawl *p, int64_t time_s,
                                  struct pawl_revision_result **result)
{
    Pawl__V1__RevisionAtRequest m = PAWL__V1__REVISION_AT_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.History/RevisionAt", &m, pawl__v1, revision_at),
        .retry = RETRY_IDEMPOTENT,
        .convert = revision_convert,
    };

    m.time = time_s;
    return explain_unsupported(p, call_run_into(p, &r, result));
}

/* ---- the keys of one revision, in pages ---------------------------------- */

struct pages {
    /* With revision 0, all pages are read at the revision of the first page. */
    struct pawl_get_options options;
    struct buffer from;           /* the first key of the next page */
    struct pawl_get_result *page; /* NULL before the first page */
    size_t at;                    /* the index of the next pair in page */
};

static void pages_init(struct pages *s, const struct range *range,
                       int64_t revision)
{
    *s = (struct pages){.options = {.end = range->end,
                                    .revision = revision,
                                    .limit = PAGE_KEYS}};
    buffer_append(&s->from, range->key.data, range->key.size);
}

static void pages_release(struct pages *s)
{
    pawl_free(s->page);
    buffer_release(&s->from);
}

static enum pawl_status read_page(struct pawl *p, struct pages *s)
{
    struct pawl_bytes from = pawl_bytes_of(s->from.data, s->from.size), last;
    enum pawl_status st;

    pawl_free(s->page);
    s->at = 0;
    while ((st = pawl_get(p, from, &s->options, &s->page)) == PAWL_LIMIT &&
           s->options.limit > 1) {
        s->options.limit /= 2;
    }
    if (st != PAWL_OK) {
        return st;
    }
    ASSERT(s->page != NULL);
    if (s->options.revision == 0) {
        s->options.revision = s->page->header.revision;
    }
    if (s->page->n_kvs > 0) {
        last = s->page->kvs[s->page->n_kvs - 1].key;
        s->from.size = 0;
        /*
         * The last key with the zero byte that follows it is the next possible
         * key.
         */
        buffer_append(&s->from, last.data, last.size + 1);
    }
    return PAWL_OK;
}

/* *kv gets the next pair, or NULL at the end. The caller increments s->at to
 * consume the pair. */
static enum pawl_status peek(struct pawl *p, struct pages *s,
                             const struct pawl_kv **kv)
{
    enum pawl_status st = PAWL_OK;

    if (s->page == NULL || (s->at == s->page->n_kvs && s->page->more)) {
        st = read_page(p, s);
    }
    *kv = st == PAWL_OK && s->at < s->page->n_kvs ? &s->page->kvs[s->at] : NULL;
    return st;
}

/* ---- differences --------------------------------------------------------- */

static enum pawl_status compare(struct pawl *p, struct pages *from,
                                struct pages *to, pawl_on_difference *report,
                                void *context)
{
    const struct pawl_kv *a, *b;
    enum pawl_status st;

    while ((st = peek(p, from, &a)) == PAWL_OK &&
           (st = peek(p, to, &b)) == PAWL_OK && (a != NULL || b != NULL)) {
        int order = a == NULL ? 1
                    : b == NULL
                        ? -1
                        : slice_compare(slice_from(a->key), slice_from(b->key));

        from->at += order <= 0;
        to->at += order >= 0;
        if (order == 0 &&
            slice_equal(slice_from(a->value), slice_from(b->value))) {
            continue;
        }
        if (!report(context, order <= 0 ? a : NULL, order >= 0 ? b : NULL)) {
            break;
        }
    }
    return st;
}

/* Reports the differences between two revisions. If *from is 0, it is set to
 * the newest revision. */
static enum pawl_status diff(struct pawl *p, const struct range *range,
                             int64_t *from, int64_t to,
                             pawl_on_difference *report, void *context)
{
    struct pages before, after;
    enum pawl_status st;

    pages_init(&before, range, *from);
    pages_init(&after, range, to);
    st = compare(p, &before, &after, report, context);
    *from = before.options.revision;
    pages_release(&before);
    pages_release(&after);
    return st;
}

enum pawl_status pawl_diff(struct pawl *p, struct pawl_bytes prefix,
                           int64_t from, int64_t to,
                           pawl_on_difference *on_difference, void *context)
{
    struct range range;
    enum pawl_status st;

    /* Cannot fail. */
    (void)range_init(&range, prefix, pawl_text(""), true, false);
    st = diff(p, &range, &from, to, on_difference, context);
    free(range.own);
    return st;
}

/* ---- revert -------------------------------------------------------------- */

struct revert {
    struct pawl_txn *txn;
    struct pawl_revert_result *result;
    bool leaves_leased; /* keys with a lease are not reverted */
};

/* kv may be NULL. */
static bool has_lease(const struct pawl_kv *kv)
{
    return kv != NULL && kv->lease != 0;
}

/* Is kv the key of a lock's holder or waiter, that is NAME/<its lease in hex>?
 * kv may be NULL. */
static bool is_in_lock_queue(const struct pawl_kv *kv)
{
    const char *slash =
        kv != NULL ? memrchr(kv->key.data, '/', kv->key.size) : NULL;
    char *end;

    return slash != NULL && kv->lease != 0 &&
           strtoll(slash + 1, &end, 16) == kv->lease && *end == '\0';
}

static bool add_revert(void *context, const struct pawl_kv *now,
                       const struct pawl_kv *then)
{
    struct revert *r = context;

    /*
     * Skip the key of a lock. Reverting it would take the lock from its holder,
     * or give it to a client that is gone.
     */
    if (is_in_lock_queue(now) || is_in_lock_queue(then)) {
        return true;
    }
    /*
     * Skip a key with a lease. Reverting it could delete the registration of a
     * running service, which would not notice that.
     */
    if (r->leaves_leased && (has_lease(now) || has_lease(then))) {
        r->result->leased++;
        return true;
    }
    if (now != NULL) {
        pawl_txn_if(r->txn, PAWL_KEY_MOD_REVISION, now->key, PAWL_EQUAL,
                    now->mod_revision);
    }
    if (then == NULL) {
        pawl_txn_delete(r->txn, now->key, NULL);
        r->result->deleted++;
    } else {
        const struct pawl_put_options o = {
            .ignore_lease = now != NULL,
            .lease = now != NULL ? 0 : then->lease,
        };

        pawl_txn_put(r->txn, then->key, then->value, &o);
        r->result->put++;
    }
    return true;
}

static enum pawl_status commit_revert(struct pawl *p, struct revert *r,
                                      const struct pawl_fence *fence)
{
    int64_t n = r->result->put + r->result->deleted;
    struct pawl_txn_result *done;
    enum pawl_status st = pawl_txn_commit(p, r->txn, fence, &done);

    if (st == PAWL_INVALID || st == PAWL_LIMIT) {
        return pawl_fail(p, st,
                         "nothing was reverted: one transaction would have to "
                         "change %" PRId64 " keys: %s",
                         n, pawl_error(p));
    }
    if (st == PAWL_NOT_FOUND) {
        return pawl_fail(p, st,
                         "nothing was reverted: a deleted key had a lease that "
                         "has ended");
    }
    if (st == PAWL_OK && !done->succeeded) {
        st = pawl_fail(p, PAWL_REFUSED,
                       "nothing was reverted: a key was changed meanwhile");
    } else if (st == PAWL_OK) {
        r->result->header = done->header;
    }
    pawl_free(done);
    return st;
}

/*
 * The transaction must fail if a key was changed after it was read. The
 * comparison of the whole range detects every put. The comparisons of single
 * keys detect a delete of a key that the revert writes. Any other delete is
 * harmless: it has the same effect as a delete just after the revert.
 */
enum pawl_status pawl_revert(struct pawl *p, struct pawl_bytes key, int64_t to,
                             const struct pawl_revert_options *options,
                             struct pawl_revert_result **result)
{
    struct revert r = {.txn = pawl_txn_new(),
                       .result = result_new(sizeof(*r.result))};
    struct pawl_revert_options o;
    struct range range;
    int64_t now = 0;
    enum pawl_status st;

    options_copy(&o, sizeof(o), options);
    r.leaves_leased = o.prefix;
    /* Cannot fail. */
    (void)range_init(&range, key, pawl_text(""), o.prefix, false);
    st = to > 0 ? diff(p, &range, &now, to, add_revert, &r)
                : pawl_fail(p, PAWL_INVALID, "a revert needs a revision");
    if (st == PAWL_OK) {
        txn_if_not_put_after(r.txn, &range, now);
        st = commit_revert(p, &r, o.fence);
    }
    result_give(NULL, result);
    result_give(r.result, st == PAWL_OK ? result : NULL);
    pawl_txn_free(r.txn);
    free(range.own);
    return st;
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
