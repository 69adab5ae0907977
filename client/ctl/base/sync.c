/*
 * sync.c - diff, revert and sync. All three merge two sorted lists of keys. A
 * revert or a sync collects the differences in a plan, and then writes the plan
 * in as few transactions as the server allows. Only etcd's API is needed.
 */
#include "client/ctl/base/sync.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "client/c/internal.h"
#include "client/ctl/base/period.h"
#include "proto/base/array.h"
#include "proto/base/bytes.h"

/* The number of keys that one read asks for. It is halved if the response would
 * be too large. */
#define PAGE_KEYS 1000
/* The API does not reveal the limits of a server. So a transaction starts with
 * these limits, and a limit is halved each time the server rejects it. */
#define TXN_KEYS_MAX 10000
#define TXN_BYTES_MAX ((size_t)16 << 20)

/* ---- the keys of one revision, in pages ---------------------------------- */

struct pages {
    /* With revision 0, all pages are read at the revision of the first page. */
    struct pawl_get_options options;
    struct buffer from;           /* the first key of the next page */
    struct pawl_get_result *page; /* NULL before the first page */
    size_t at;                    /* the index of the next pair in page */
    bool has_permanent_key;       /* among the pairs that peek() has returned */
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
    while ((st = pawl_get(p, from, &s->options, &s->page)) ==
               PAWL_LIMIT_EXCEEDED &&
           s->options.limit > 1) {
        s->options.limit /= 2;
    }
    if (st != PAWL_OK) {
        return st;
    }
    ASSERT(s->page != nullptr);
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

    if (s->page == nullptr || (s->at == s->page->n_kvs && s->page->more)) {
        st = read_page(p, s);
    }
    *kv = st == PAWL_OK && s->at < s->page->n_kvs ? &s->page->kvs[s->at]
                                                  : nullptr;
    s->has_permanent_key |= *kv != nullptr && (*kv)->lease == 0;
    return st;
}

/* ---- differences --------------------------------------------------------- */

/* kv may be NULL. */
static bool has_lease(const struct pawl_kv *kv)
{
    return kv != nullptr && kv->lease != 0;
}

/* Returns false if either is NULL. */
static bool has_same_value(const struct pawl_kv *a, const struct pawl_kv *b)
{
    return a != nullptr && b != nullptr &&
           slice_equal(slice_from(a->value), slice_from(b->value));
}

/* A key differs in its value, or in whether it has a lease. Another lease is a
 * difference only with compares_ids, because services register again. */
static enum pawl_status compare(struct pawl *p, struct pages *from,
                                struct pages *to, bool compares_ids,
                                ctl_on_difference *report, void *context)
{
    const struct pawl_kv *a, *b;
    enum pawl_status st;

    while ((st = peek(p, from, &a)) == PAWL_OK &&
           (st = peek(p, to, &b)) == PAWL_OK &&
           (a != nullptr || b != nullptr)) {
        int order = a == nullptr ? 1
                    : b == nullptr
                        ? -1
                        : slice_compare(slice_from(a->key), slice_from(b->key));

        from->at += order <= 0;
        to->at += order >= 0;
        if (order == 0 && has_same_value(a, b) &&
            (compares_ids ? a->lease == b->lease
                          : has_lease(a) == has_lease(b))) {
            continue;
        }
        if (!report(context, order <= 0 ? a : nullptr,
                    order >= 0 ? b : nullptr)) {
            break;
        }
    }
    return st;
}

enum pawl_status ctl_diff(struct pawl *p, struct pawl_bytes prefix,
                          int64_t from, int64_t to,
                          ctl_on_difference *on_difference, void *context)
{
    struct pages before, after;
    struct range range;
    enum pawl_status st;

    /* Cannot fail. */
    (void)range_init(&range, prefix, pawl_text(""), true, false);
    pages_init(&before, &range, from);
    pages_init(&after, &range, to);
    st = compare(p, &before, &after, false, on_difference, context);
    pages_release(&before);
    pages_release(&after);
    free(range.own);
    return st;
}

/* ---- the plan of a revert or a sync -------------------------------------- */

/* The put or the delete of one key. */
struct step {
    struct pawl_bytes key, value; /* in the arena of the plan */
    int64_t mod_revision;         /* as it was read; 0: the key was missing */
    bool keeps_lease;             /* else the put makes the key permanent */
    bool is_delete;
};

struct plan {
    struct ctl_sync_options options;
    struct range range; /* the keys that are read */
    bool is_revert;
    int64_t target;      /* the revision of a revert */
    bool is_one_key;     /* the user has named the key */
    const char *refusal; /* why that key cannot be reverted, or NULL */
    struct arena arena;
    struct step *steps;
    size_t n_steps, capacity;
    size_t n_done; /* the number of steps that have been written */
    struct ctl_sync_result result;
};

/* Returns true if kv is a lock key (holder or waiter), that is, NAME/<its lease
 * in hex>. kv may be NULL. */
static bool is_in_lock_queue(const struct pawl_kv *kv)
{
    char suffix[20];
    uint64_t magnitude;
    size_t n;

    if (kv == nullptr || kv->lease == 0) {
        return false;
    }
    magnitude = kv->lease < 0 ? 0 - (uint64_t)kv->lease : (uint64_t)kv->lease;
    n = (size_t)snprintf(suffix, sizeof(suffix), "/%s%" PRIx64,
                         kv->lease < 0 ? "-" : "", magnitude);
    return kv->key.size >= n &&
           memcmp((const char *)kv->key.data + kv->key.size - n, suffix, n) ==
               0;
}

static struct pawl_bytes keep(struct plan *plan, struct pawl_bytes b)
{
    return pawl_bytes_of(arena_copy(&plan->arena, b.data, b.size), b.size);
}

static void name_skipped_key(const struct plan *plan, const struct pawl_kv *kv,
                             const char *why)
{
    FILE *out = plan->options.notices;

    if (out != nullptr) {
        fputs("Skipped '", out);
        ctl_print_escaped(out, kv->key);
        fprintf(out, "': %s\n", why);
    }
}

/* Returns true if an import or the revert of a prefix leaves this key alone
 * because of a lease. Only an import may make a key permanent. */
static bool skip_leased(struct plan *plan, const struct pawl_kv *now,
                        const struct pawl_kv *wanted)
{
    bool is_imported = !plan->is_revert && wanted != nullptr;
    bool is_lock = is_in_lock_queue(now) || is_in_lock_queue(wanted);

    if (!is_lock && !has_lease(wanted) && (is_imported || !has_lease(now))) {
        return false;
    }
    plan->result.leased += is_imported || !is_lock;
    if (is_imported || (wanted != nullptr && !has_lease(wanted) &&
                        !has_same_value(now, wanted))) {
        plan->result.unresolved++;
        name_skipped_key(plan, wanted,
                         is_lock       ? "it belongs to a lock or an election"
                         : is_imported ? "it has a lease in the input"
                                       : "it has a lease now; to restore its "
                                         "permanent value, revert it without "
                                         "--prefix");
    }
    return true;
}

/* As skip_leased(), for a record of --once-per. Writing one would make a job
 * run twice in a period, or not at all. */
static bool skip_record(struct plan *plan, const struct pawl_kv *now,
                        const struct pawl_kv *wanted)
{
    if (!ctl_period_is_record(now) && !ctl_period_is_record(wanted)) {
        return false;
    }
    plan->result.records += wanted != nullptr;
    plan->result.unresolved += wanted != nullptr && !plan->is_revert;
    /* A regular `import --delete` says nothing about the records of jobs. */
    if (wanted != nullptr || plan->is_revert || plan->options.dry_run) {
        name_skipped_key(plan, wanted != nullptr ? wanted : now,
                         "it looks like a record of --once-per; change it "
                         "with put or del");
    }
    return true;
}

/* Returns why a single key cannot be reverted, or NULL. A lease is never
 * attached again, because the server may be about to revoke it. */
static const char *find_refusal(struct plan *plan, const struct pawl_kv *now,
                                const struct pawl_kv *wanted)
{
    if (is_in_lock_queue(now) || is_in_lock_queue(wanted)) {
        return "the key belongs to a lock or an election; use 'pawlctl "
               "lock-break' to release it";
    }
    if (wanted != nullptr && wanted->lease != 0 &&
        (now == nullptr || now->lease != wanted->lease)) {
        return arena_printf(
            &plan->arena,
            "the key had a lease that it no longer has; read the old value "
            "with 'pawlctl get KEY --rev %" PRId64 "', and write it with "
            "'put --ttl', or with 'put --ignore-lease' to keep a new lease",
            plan->target);
    }
    return nullptr;
}

static bool add_step(void *context, const struct pawl_kv *now,
                     const struct pawl_kv *wanted)
{
    struct plan *plan = context;
    const struct ctl_sync_options *o = &plan->options;
    struct step step = {.is_delete = wanted == nullptr};

    if (plan->is_one_key) {
        plan->refusal = find_refusal(plan, now, wanted);
    } else if ((wanted == nullptr && !o->delete_others) ||
               skip_leased(plan, now, wanted) ||
               skip_record(plan, now, wanted)) {
        return true;
    }
    if (wanted != nullptr) {
        step.key = keep(plan, wanted->key);
        step.value = keep(plan, wanted->value);
        step.keeps_lease = has_lease(wanted);
        plan->result.put++;
    } else {
        step.key = keep(plan, now->key);
        plan->result.deleted++;
    }
    step.mod_revision = now != nullptr ? now->mod_revision : 0;
    ARRAY_PUSH(plan->steps, plan->n_steps, plan->capacity, step);
    if (o->on_difference != nullptr) {
        (void)o->on_difference(o->context, now, wanted); /* see sync.h */
    }
    return true;
}

/* Compares the newest keys of the plan's range with the wanted keys. */
static enum pawl_status make_plan(struct pawl *p, struct plan *plan,
                                  struct pages *wanted)
{
    struct pages now;
    enum pawl_status st;

    pages_init(&now, &plan->range, 0);
    st = compare(p, &now, wanted, plan->is_one_key, add_step, plan);
    if (st == PAWL_OK) {
        plan->result.header = now.page->header;
        plan->result.read_revision = now.options.revision;
    }
    pages_release(&now);
    return st;
}

/* ---- writing a plan ------------------------------------------------------ */

static size_t step_bytes(const struct step *s)
{
    return s->key.size + s->value.size;
}

/* The largest step is written first. So if the server rejects a value for its
 * size, no other key has been changed. */
static void move_largest_to_front(struct plan *plan)
{
    for (size_t i = 1; i < plan->n_steps; i++) {
        struct step s = plan->steps[i];

        if (step_bytes(&s) > step_bytes(&plan->steps[0])) {
            plan->steps[i] = plan->steps[0];
            plan->steps[0] = s;
        }
    }
}

/*
 * Commits the next n steps, unless one of their keys has changed since it was
 * read. Without writes, the transaction only makes this check.
 *
 * A revert in one transaction also fails after a put of any other key in its
 * range. A delete of another key is harmless: it has the same effect as a
 * delete just after the revert.
 */
static enum pawl_status commit(struct pawl *p, struct plan *plan, size_t n,
                               bool writes)
{
    const struct step *steps = plan->steps + plan->n_done;
    bool checks_range = plan->is_revert && n == plan->n_steps;
    struct pawl_txn *t = pawl_txn_new();
    struct pawl_txn_result *r;
    enum pawl_status st;

    for (const struct step *s = steps; s < steps + n; s++) {
        const struct pawl_put_options o = {.ignore_lease = s->keeps_lease};

        if (s->mod_revision != 0 || !checks_range) {
            pawl_txn_if(t, PAWL_KEY_MOD_REVISION, s->key, PAWL_EQUAL,
                        s->mod_revision);
        }
        if (writes && s->is_delete) {
            pawl_txn_delete(t, s->key, nullptr);
        } else if (writes) {
            pawl_txn_put(t, s->key, s->value, &o);
        }
    }
    if (checks_range) {
        txn_add_range_compare(t, &plan->range, plan->result.read_revision);
    }
    st = pawl_txn_commit(p, t, plan->options.fence, &r);
    if (st == PAWL_OK) {
        plan->result.header = r->header;
        if (!r->succeeded) {
            st = pawl_fail(p, PAWL_REJECTED, "a key was modified concurrently");
        }
    }
    pawl_free(r);
    pawl_txn_free(t);
    return st;
}

/*
 * The server's size limit applies to all bytes of a transaction, but only to
 * the key and the value of a put, so the largest values need a separate put.
 * The comparison is made just before that put, and is not atomic with it.
 */
static enum pawl_status put_without_txn(struct pawl *p, struct plan *plan)
{
    const struct step *s = &plan->steps[plan->n_done];
    const struct pawl_put_options o = {.ignore_lease = s->keeps_lease,
                                       .fence = plan->options.fence};
    struct pawl_put_result *r = nullptr;
    enum pawl_status st = commit(p, plan, 1, false);

    if (st == PAWL_OK) {
        st = pawl_put(p, s->key, s->value, &o, &r);
    }
    if (st == PAWL_OK) {
        plan->result.header = r->header;
    }
    pawl_free(r);
    return st;
}

/* Returns how many of the next steps fit into the limits, at least one. *bytes
 * gets their size. */
static size_t count_steps(const struct plan *plan, size_t keys_max,
                          size_t bytes_max, size_t *bytes)
{
    const struct step *s = plan->steps + plan->n_done;
    size_t n = 1;

    *bytes = step_bytes(&s[0]);
    while (n < keys_max && plan->n_done + n < plan->n_steps &&
           *bytes + step_bytes(&s[n]) <= bytes_max) {
        *bytes += step_bytes(&s[n++]);
    }
    return n;
}

/* After a transaction of n steps has failed, adds the plan's progress to the
 * error message. */
static enum pawl_status explain_failure(struct pawl *p, struct plan *plan,
                                        size_t n, enum pawl_status st)
{
    const char *why = pawl_error(p);

    if (n == 1 && (st == PAWL_LIMIT_EXCEEDED || st == PAWL_INVALID)) {
        struct slice key = slice_from(plan->steps[plan->n_done].key);

        why = arena_printf(&plan->arena, "key %s: %s",
                           arena_printable(&plan->arena, key), why);
    }
    if (plan->n_done == 0) {
        return pawl_fail(
            p, st, "%s%s",
            st == PAWL_MAYBE_APPLIED ? "" : "nothing was changed: ", why);
    }
    /* These two statuses would promise that nothing was changed. */
    if (st == PAWL_UNAVAILABLE || st == PAWL_TIMEOUT) {
        st = PAWL_MAYBE_APPLIED;
    }
    return pawl_fail(p, st,
                     "stopped after %zu of %zu keys; run the command again, or "
                     "revert to revision %" PRId64 ": %s",
                     plan->n_done, plan->n_steps, plan->result.read_revision,
                     why);
}

static enum pawl_status write_plan(struct pawl *p, struct plan *plan)
{
    size_t keys_max = TXN_KEYS_MAX, bytes_max = TXN_BYTES_MAX;

    move_largest_to_front(plan);
    while (plan->n_done < plan->n_steps) {
        size_t bytes, n = count_steps(plan, keys_max, bytes_max, &bytes);
        enum pawl_status st = commit(p, plan, n, true);
        enum cause cause = st == PAWL_LIMIT_EXCEEDED || st == PAWL_INVALID
                               ? p->cause
                               : CAUSE_NONE;

        if (cause == CAUSE_TOO_MANY_OPS && n > 1) {
            keys_max = (n + 1) / 2;
            continue;
        }
        if (cause == CAUSE_TOO_LARGE && n > 1) {
            bytes_max = bytes / 2;
            continue;
        }
        if (cause == CAUSE_TOO_LARGE && !plan->steps[plan->n_done].is_delete) {
            st = put_without_txn(p, plan);
        }
        if (st != PAWL_OK) {
            return explain_failure(p, plan, n, st);
        }
        plan->n_done += n;
        plan->result.transactions++;
    }
    return PAWL_OK;
}

/* Writes the plan if st is PAWL_OK, sets *result, and releases the plan. */
static enum pawl_status finish(struct pawl *p, struct plan *plan,
                               enum pawl_status st,
                               struct ctl_sync_result **result)
{
    result_give(nullptr, result);
    if (st == PAWL_OK && !plan->options.dry_run) {
        st = write_plan(p, plan);
    }
    if (st == PAWL_OK) {
        struct ctl_sync_result *r = result_new(sizeof(*r));

        *r = plan->result;
        result_give(r, result);
    }
    arena_release(&plan->arena);
    free(plan->steps);
    free(plan->range.own);
    return st;
}

/* ---- revert -------------------------------------------------------------- */

enum pawl_status ctl_revert(struct pawl *p, struct pawl_bytes key, int64_t to,
                            const struct ctl_revert_options *options,
                            struct ctl_sync_result **result)
{
    struct plan plan = {.options = {.delete_others = true,
                                    .notices = options->notices,
                                    .fence = options->fence},
                        .is_revert = true,
                        .target = to,
                        .is_one_key = !options->prefix};
    struct pages then;
    enum pawl_status st;

    arena_init(&plan.arena);
    /* Cannot fail. */
    (void)range_init(&plan.range, key, pawl_text(""), options->prefix, false);
    pages_init(&then, &plan.range, to);
    st = to > 0
             ? make_plan(p, &plan, &then)
             : pawl_fail(p, PAWL_INVALID, "revert requires a target revision");
    if (st == PAWL_OK && plan.refusal != nullptr) {
        st = pawl_fail(p, PAWL_REJECTED, "nothing was changed: %s",
                       plan.refusal);
    } else if (st == PAWL_OK && plan.result.deleted > 0 &&
               !then.has_permanent_key && !options->allow_empty) {
        st = pawl_fail(
            p, PAWL_REJECTED,
            "nothing was changed: revision %" PRId64 " has nothing to restore "
            "for '%s'; to delete %s, add --allow-empty",
            to, arena_printable(&plan.arena, slice_from(key)),
            options->prefix ? "all keys under the prefix" : "the key");
    }
    pages_release(&then);
    return finish(p, &plan, st, result);
}

/* ---- sync ---------------------------------------------------------------- */

static int compare_keys(const void *a, const void *b)
{
    const struct pawl_kv *x = a, *y = b;

    return slice_compare(slice_from(x->key), slice_from(y->key));
}

/* Sorts the pairs of a sync, and checks their keys. */
static enum pawl_status sort_pairs(struct pawl *p, struct plan *plan,
                                   struct pawl_kv *kvs, size_t n)
{
    struct slice prefix = slice_from(plan->options.prefix);

    qsort(kvs, n, sizeof(*kvs), compare_keys);
    for (size_t i = 0; i < n; i++) {
        struct slice key = slice_from(kvs[i].key);
        const char *fault = key.size == 0 ? "is empty"
                            : !slice_begins_with(key, prefix)
                                ? "does not begin with the prefix"
                            : i > 0 && compare_keys(&kvs[i - 1], &kvs[i]) == 0
                                ? "appears more than once"
                                : nullptr;

        if (fault != nullptr) {
            return pawl_fail(p, PAWL_INVALID,
                             "nothing was changed: the key \"%s\" %s",
                             arena_printable(&plan->arena, key), fault);
        }
    }
    return pawl_succeed(p);
}

/* Returns the smallest range that has the n sorted keys; n is not 0. */
static struct range range_around(const struct pawl_kv *kvs, size_t n)
{
    struct pawl_bytes last = kvs[n - 1].key;
    /* The next possible key is the last key followed by a zero byte. */
    unsigned char *end = mem_alloc(last.size + 1, 1);

    memcpy(end, last.data, last.size);
    return (struct range){kvs[0].key, pawl_bytes_of(end, last.size + 1), end};
}

enum pawl_status ctl_sync(struct pawl *p, const struct pawl_kv *kvs, size_t n,
                          const struct ctl_sync_options *options,
                          struct ctl_sync_result **result)
{
    struct plan plan = {.options = *options};
    struct pawl_get_result list = {.n_kvs = n};
    struct pages wanted = {.page = &list}; /* a single page, never released */
    struct pawl_kv *sorted;
    enum pawl_status st;

    arena_init(&plan.arena);
    list.kvs = sorted = arena_copy(&plan.arena, kvs, n * sizeof(*kvs));
    st = sort_pairs(p, &plan, sorted, n);
    if (st == PAWL_OK && plan.options.delete_others) {
        /* Cannot fail. */
        (void)range_init(&plan.range, plan.options.prefix, pawl_text(""), true,
                         false);
        st = make_plan(p, &plan, &wanted);
    } else if (st == PAWL_OK && n > 0) {
        plan.range = range_around(sorted, n);
        st = make_plan(p, &plan, &wanted);
    }
    return finish(p, &plan, st, result);
}
