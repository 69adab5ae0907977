/*
 * history.c - history, diff, revert.
 */
#include <inttypes.h>

#include "client/c/history.h"
#include "client/ctl/base/connect.h"
#include "client/ctl/base/diff.h"
#include "client/ctl/base/fence.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/array.h"

/* ---- reading the history ------------------------------------------------- */

/* One change of a key. Its pointers refer to responses, which stay valid until
 * the subcommand finishes. */
struct entry {
    struct pawl_bytes key;
    struct pawl_change change;
    /* What was replaced; NULL if the key was missing, or that is compacted. */
    const struct pawl_kv *previous;
};

struct history {
    struct pawl_header header; /* has the newest revision that is shown */
    struct entry *entries;
    size_t n, capacity;
    bool more;
    int64_t compact_revision, compact_time_s;
};

static int compare_keys(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;

    return slice_compare((struct slice){x->key.data, x->key.size},
                         (struct slice){y->key.data, y->key.size});
}

static int compare_revisions(const struct entry *x, const struct entry *y)
{
    return (x->change.revision < y->change.revision) -
           (x->change.revision > y->change.revision);
}

static int newest_first(const void *a, const void *b)
{
    int order = compare_revisions(a, b);

    return order != 0 ? order : compare_keys(a, b);
}

static int by_key(const void *a, const void *b)
{
    int order = compare_keys(a, b);

    return order != 0 ? order : compare_revisions(a, b);
}

/* Sorts the entries, and keeps as many as --limit allows. */
static void keep_newest(const struct ctl *ctl, struct history *h)
{
    size_t limit = (size_t)ctl->options.limit;

    if (h->n > 0) {
        qsort(h->entries, h->n, sizeof(*h->entries), newest_first);
    }
    if (limit > 0 && h->n > limit) {
        h->n = limit;
        h->more = true;
    }
}

/* Adds the changes in a page for n keys, and returns how many keys it has. */
static size_t add_page(struct history *h, const struct pawl_bytes *keys,
                       size_t n, const struct history_page *page)
{
    const struct pawl_history_result *r = &page->result;

    h->header = h->header.revision > 0 ? h->header : r->header;
    if (r->compact_revision >= h->compact_revision) {
        /* The keys of a retained prefix have a longer history than others. */
        h->compact_revision = r->compact_revision;
        h->compact_time_s = r->compact_time_s;
    }
    for (size_t i = 0; i < r->n_changes && page->key_numbers[i] < n; i++) {
        const struct entry e = {.key = keys[page->key_numbers[i]],
                                .change = r->changes[i]};

        if (h->n > 0 && h->entries[h->n - 1].key.data == e.key.data) {
            h->entries[h->n - 1].previous = e.change.kv;
        }
        ARRAY_PUSH(h->entries, h->n, h->capacity, e);
    }
    return MIN(1 + page->n_next, n);
}

/* Adds the changes of keys[0], and of those of the other n - 1 keys that fit
 * in the first response; *n_read counts these keys. It reads one change more
 * than --limit, because each change is shown with the value that it has
 * replaced. */
static enum pawl_status read_changes(struct ctl *ctl, struct history *h,
                                     const struct pawl_bytes *keys, size_t n,
                                     size_t *n_read)
{
    const int64_t newest = MIN(h->header.revision, INT64_MAX - 1);
    struct pawl_history_options o = {.before = newest > 0 ? newest + 1 : 0};
    const size_t first = h->n, limit = (size_t)ctl->options.limit;
    struct history_page *page;

    do {
        enum pawl_status st;

        o.limit = limit > 0 ? (int64_t)(limit + 1 - (h->n - first)) : 0;
        st = history_read(ctl->pawl, keys, n, &o, &page);
        if (st != PAWL_OK) {
            return st;
        }
        ctl_defer(ctl, pawl_free, page);
        *n_read = add_page(h, keys, n, page);
        if (h->n > first) {
            o.before = h->entries[h->n - 1].change.revision;
        }
        n = 1; /* that revision does not apply to the other keys */
    } while (page->result.more && (limit == 0 || h->n - first <= limit));
    return PAWL_OK;
}

/* ---- the keys of a prefix ------------------------------------------------ */

/* The keys that exist or have existed. An entry has only its key, and the
 * revision of the key's last put or of one of its deletes. */
struct search {
    struct ctl *ctl;
    struct history keys;
};

static void add_key(struct search *s, const struct pawl_kv *kv)
{
    void *key = ctl_keep(s->ctl, mem_alloc(kv->key.size, 1));

    memcpy(key, kv->key.data, kv->key.size);
    ARRAY_PUSH(s->keys.entries, s->keys.n, s->keys.capacity,
               (struct entry){.key = pawl_bytes_of(key, kv->key.size),
                              .change.revision = kv->mod_revision});
}

static bool add_existing_keys(void *context,
                              const struct pawl_get_result *piece)
{
    for (size_t i = 0; i < piece->n_kvs; i++) {
        add_key(context, &piece->kvs[i]);
    }
    return true;
}

/* Finds the deletes after the compacted revision and up to last, with a watch.
 * It starts at the compacted revision, because a recovery may have lost the
 * next one. A progress notification shows that the watch has sent them all. */
static int add_deleted_keys(struct search *s, int64_t compacted, int64_t last)
{
    struct ctl *ctl = s->ctl;
    const struct pawl_watch_options o = {
        .prefix = true, .revision = MAX(compacted, 1), .no_puts = true};
    char error[PAWL_ERROR_BYTES] = "";
    struct pawl_watch *w;
    enum pawl_status st =
        pawl_watch_start(ctl->pawl, pawl_text(ctl->arguments[0]), &o, &w);
    bool is_done = false;

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    while (!is_done && error[0] == '\0') {
        struct pawl_watch_result *r;

        pawl_watch_request_progress(w);
        st = pawl_watch_next(w, (int64_t)ctl->options.command_timeout_ms, &r);
        if (st != PAWL_OK) {
            /* The error stays empty if the server is still searching. */
            pawl_watch_error(w, error, sizeof(error));
            continue;
        }
        for (size_t i = 0; i < r->n_events; i++) {
            if (r->events[i].kv.mod_revision > compacted &&
                r->events[i].kv.mod_revision <= last) {
                add_key(s, &r->events[i].kv);
            }
        }
        is_done = r->n_events == 0 && r->header.revision >= last;
        pawl_free(r);
    }
    pawl_watch_stop(w);
    if (!is_done) {
        ctl_error(ctl, "%s", error);
    }
    return ctl_exit_of(st);
}

/* Keeps only the newest entry of each key. */
static void remove_duplicates(struct history *keys)
{
    size_t n = 0;

    if (keys->n > 0) {
        qsort(keys->entries, keys->n, sizeof(*keys->entries), by_key);
    }
    for (size_t i = 0; i < keys->n; i++) {
        if (n == 0 ||
            compare_keys(&keys->entries[n - 1], &keys->entries[i]) != 0) {
            keys->entries[n++] = keys->entries[i];
        }
    }
    keys->n = n;
}

/* Reads the compacted and the newest revision for the keys that begin with the
 * first argument. No retained prefix contains all keys, and one that contains
 * the lowest key cannot be typed. */
static enum pawl_status read_bounds(struct ctl *ctl,
                                    struct pawl_history_result **r)
{
    struct pawl_bytes prefix = pawl_text(ctl->arguments[0]);

    return pawl_history(ctl->pawl,
                        prefix.size > 0 ? prefix : pawl_bytes_of("", 1),
                        &(struct pawl_history_options){.limit = 1}, r);
}

/* Lists the keys of the prefix, and sets the header of the list. */
static int find_keys(struct search *s)
{
    struct ctl *ctl = s->ctl;
    struct pawl_bytes prefix = pawl_text(ctl->arguments[0]);
    struct pawl_get_options o = {.prefix = true, .keys_only = true};
    struct pawl_history_result *r;
    enum pawl_status st = read_bounds(ctl, &r);

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_defer(ctl, pawl_free, r);
    s->keys.header = r->header;
    s->keys.compact_revision = r->compact_revision;
    s->keys.compact_time_s = r->compact_time_s;
    o.revision = r->header.revision;
    st = pawl_get_stream(ctl->pawl, prefix, &o, add_existing_keys, s);
    if (st != PAWL_OK || r->compact_revision >= o.revision) {
        return ctl_finish(ctl, st);
    }
    return add_deleted_keys(s, r->compact_revision, o.revision);
}

/* The server lists changes by key. The newest N changes of a prefix belong to
 * the N keys that were changed last, so --limit also limits the requests. */
static int read_prefix(struct ctl *ctl, struct history *h)
{
    struct search s = {.ctl = ctl};
    int code = find_keys(&s);
    struct pawl_bytes *keys;

    remove_duplicates(&s.keys);
    keep_newest(ctl, &s.keys);
    h->header = s.keys.header;
    h->more = s.keys.more;
    h->compact_revision = s.keys.compact_revision;
    h->compact_time_s = s.keys.compact_time_s;
    keys = ctl_keep(ctl, mem_alloc(s.keys.n + 1, sizeof(*keys)));
    for (size_t i = 0; i < s.keys.n; i++) {
        keys[i] = s.keys.entries[i].key;
    }
    for (size_t i = 0, n = 0; code == CTL_OK && i < s.keys.n; i += n) {
        code =
            ctl_finish(ctl, read_changes(ctl, h, keys + i, s.keys.n - i, &n));
    }
    free(s.keys.entries);
    return code;
}

/* ---- history ------------------------------------------------------------- */

/* Returns the text of the column VALUE, which the caller frees. For multi-line
 * text, the lines that have changed follow below the row. */
static char *value_cell(const struct entry *e)
{
    const struct pawl_kv *kv = e->change.kv;
    struct pawl_bytes old =
        e->previous != nullptr ? e->previous->value : pawl_text("");
    char *text;
    size_t size;
    FILE *out = ctl_memstream(&text, &size);

    if (kv == nullptr) {
        ctl_print_escaped(out, pawl_text(e->change.reason));
    } else if (!ctl_has_lines(old, kv->value)) {
        ctl_print_short(out, kv->value);
    } else if (e->previous == nullptr && kv->version > 1) {
        fprintf(out, "(text, %zu bytes; the previous value is compacted)\n",
                kv->value.size);
        ctl_print_text(out, "    ", kv->value);
    } else {
        fprintf(out, "(text, %zu bytes)\n", kv->value.size);
        ctl_print_lines(out, "    ", old, kv->value);
    }
    fclose(out);
    /* Remove the last newline, because the table ends the row itself. */
    if (size > 0 && text[size - 1] == '\n') {
        text[size - 1] = '\0';
    }
    return text;
}

static void describe_change(struct ctl_printer *p, const void *result)
{
    const struct entry *e = result;
    const struct pawl_change *c = &e->change;
    char *cell = p->format == CTL_TABLE ? value_cell(e) : nullptr;
    const struct ctl_field fields[] = {
        {"revision", "REVISION", CTL_NUMBER(c->revision)},
        {"time", "TIME", CTL_TIME(c->time_s)},
        {"user", nullptr, CTL_TEXT(c->user)},
        {nullptr, "USER", CTL_TEXT(c->user[0] != '\0' ? c->user : "-")},
        {"deleted", nullptr, CTL_BOOL(c->kv == nullptr)},
        {nullptr, "CHANGE",
         CTL_TEXT(c->kv == nullptr      ? "deleted"
                  : c->kv->version == 1 ? "created"
                                        : "changed")},
        {"key", p->options->prefix ? "KEY" : nullptr, CTL_BYTES(e->key)},
        {nullptr, "VALUE",
         CTL_BYTES(cell != nullptr    ? pawl_text(cell)
                   : c->kv != nullptr ? c->kv->value
                                      : pawl_text(c->reason)),
         .is_verbatim = true, .is_value = true},
        {"reason", nullptr, CTL_TEXT(c->reason)},
        {"kv", nullptr, CTL_RECORD(c->kv, ctl_kv)},
        {},
    };

    ctl_record(p, fields, nullptr);
    free(cell);
}

static void describe_history(struct ctl_printer *p, const void *result)
{
    const struct history *h = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(h)},
        {"changes", nullptr, CTL_LIST(h->entries, h->n, describe_change),
         .json = CTL_ALWAYS},
        {"more", nullptr, CTL_BOOL(h->more)},
        {"compact_revision", nullptr, CTL_NUMBER(h->compact_revision)},
        {"compact_time", nullptr, CTL_TIME(h->compact_time_s)},
        {},
    };

    if (p->format == CTL_SIMPLE && !p->options->hex) {
        p->format = CTL_TABLE;
    }
    ctl_record(p, fields, "{changes}");
}

/* Returns true if compacted changes may be missing from the sorted list. Even
 * within --limit, it can have older changes of some keys, but no old deletes.
 */
static bool reaches_compaction(const struct history *h)
{
    return h->compact_revision > 0 &&
           (!h->more || h->n == 0 ||
            h->entries[h->n - 1].change.revision <= h->compact_revision);
}

static int run_history(struct ctl *ctl)
{
    struct pawl_bytes key = pawl_text(ctl->arguments[0]);
    struct history h = {};
    int code =
        ctl->options.prefix
            ? read_prefix(ctl, &h)
            : ctl_finish(ctl, read_changes(ctl, &h, &key, 1, &(size_t){}));

    ctl_keep(ctl, h.entries);
    if (code != CTL_OK) {
        return code;
    }
    keep_newest(ctl, &h);
    ctl_print(ctl->out, &ctl->options, describe_history, &h);
    if (reaches_compaction(&h) && ctl_is_human_readable(&ctl->options)) {
        fflush(ctl->out);
        ctl_print_history_start(ctl->err, h.compact_revision, h.compact_time_s);
    }
    return CTL_OK;
}

/* ---- diff ---------------------------------------------------------------- */

static int prepare_diff(struct ctl *ctl)
{
    for (int i = 1; i < ctl->n; i++) {
        if (!ctl_parse_history_point(ctl->arguments[i],
                                     i == 1 ? &ctl->options.at
                                            : &ctl->options.to)) {
            return ctl_usage(ctl, ctl->subcommand,
                             "'%s' is not " CTL_HISTORY_POINT_SYNTAX,
                             ctl->arguments[i]);
        }
    }
    return CTL_OK;
}

/* The server's error for a compacted revision does not name the oldest one. So
 * after such an error, this function prints it. lowest is the lowest revision
 * that was requested, or 0 if a time could not be looked up. */
static void hint_at_history_start(struct ctl *ctl, enum pawl_status st,
                                  int64_t lowest)
{
    bool is_compacted = ctl_last_cause(ctl->pawl) == CAUSE_COMPACTED;
    struct pawl_history_result *r = nullptr;

    if (st != PAWL_OUT_OF_RANGE || read_bounds(ctl, &r) != PAWL_OK) {
        return;
    }
    if (is_compacted && lowest >= MAX(r->compact_revision, 1)) {
        ctl_say(ctl->err, "A recovery has lost that revision; 'pawlctl "
                          "history' lists the changes that remain.");
    } else if (r->compact_revision > 0) {
        ctl_print_history_start(ctl->err, r->compact_revision,
                                r->compact_time_s);
    }
    pawl_free(r);
}

static int run_diff(struct ctl *ctl)
{
    struct ctl_options *o = &ctl->options;
    enum pawl_status st = ctl_find_revision(ctl, &o->at);
    int code;

    if (st == PAWL_OK) {
        st = ctl_find_revision(ctl, &o->to);
    }
    if (st == PAWL_OK) {
        st = ctl_diff(ctl->pawl, pawl_text(ctl->arguments[0]), o->at.revision,
                      o->to.revision, ctl_print_difference, ctl);
    }
    code = ctl_finish(ctl, st);
    hint_at_history_start(ctl, st,
                          ctl->n > 2 ? MIN(o->at.revision, o->to.revision)
                                     : o->at.revision);
    return code;
}

/* ---- revert -------------------------------------------------------------- */

static void describe_revert(struct ctl_printer *p, const void *result)
{
    const struct ctl_sync_result *r = result;

    ctl_sync_record(
        p, r,
        r->put + r->deleted + r->leased > 0
            ? "reverted to revision {to}: {put} put, {deleted} deleted"
            : "no changes since revision {to}");
}

static int prepare_revert(struct ctl *ctl)
{
    if (ctl->options.to.revision == 0 && ctl->options.to.time_s == 0) {
        return ctl_usage(ctl, ctl->subcommand, "--to is required");
    }
    return ctl->options.prefix ? ctl_check_all_keys(ctl, ctl->arguments[0])
                               : CTL_OK;
}

static int run_revert(struct ctl *ctl)
{
    const struct ctl_revert_options o = {.prefix = ctl->options.prefix,
                                         .allow_empty =
                                             ctl->options.allow_empty,
                                         .notices = ctl->err,
                                         .fence = ctl_fence(ctl)};
    struct ctl_sync_result *r = nullptr;
    enum pawl_status st = ctl_find_revision(ctl, &ctl->options.to);
    bool is_partial;
    int code;

    if (st == PAWL_OK) {
        st = ctl_revert(ctl->pawl, pawl_text(ctl->arguments[0]),
                        ctl->options.to.revision, &o, &r);
    }
    is_partial = st == PAWL_OK && r->unresolved > 0;
    code = ctl_report(ctl, st, describe_revert, r);
    hint_at_history_start(ctl, st, ctl->options.to.revision);
    return is_partial ? CTL_DIFFERENT : code;
}

const struct ctl_subcommand ctl_history_subcommands[] = {
    {"history", nullptr, "KEY", "print the change history of a key",
     "Prints the newest change first. For multi-line text, only the changed\n"
     "lines are printed. Times are local, from the leader's clock. Changes\n"
     "are kept until they are compacted: by default for at least an hour,\n"
     "and longer while there is space. 'pawlctl retention add' keeps them\n"
     "through compactions.\n",
     .min = 1, .max = 1, .expected = "a key",
     .flags = {CTL_FLAG(prefix), CTL_FLAG(limit)}, .run = run_history},
    {"diff", nullptr, "PREFIX FROM [TO]", "compare keys between two revisions",
     "FROM and TO are revisions, or times such as 10m, 3d or 2026-01-31. TO\n"
     "defaults to the latest revision. Lines marked - show the value at\n"
     "FROM, and lines marked + the value at TO. Text is compared line by\n"
     "line, as by 'diff -u'. A line marked ~ names a key that has a lease\n"
     "at only one of the two revisions.\n",
     .min = 2, .max = 3, .expected = "a prefix, and one or two revisions",
     .prepare = prepare_diff, .flags = {CTL_FLAG(exit_code)}, .run = run_diff},
    {"revert", nullptr, "KEY", "restore keys to an earlier revision",
     "Keys that did not exist at that revision are deleted. The revert is\n"
     "one transaction, or several if the server's limits require it, and\n"
     "stops if a key is modified concurrently. 'pawlctl diff KEY WHEN'\n"
     "shows what would be undone. A revert that has keys to delete, but none\n"
     "to restore, needs --allow-empty.\n\n"
     "A single key is restored as it was, or the command fails: a permanent\n"
     "key is permanent again, and a value that had a lease returns only\n"
     "while the key still has that lease.\n\n"
     "--prefix skips the records of --once-per, and each key that has a\n"
     "lease now or had one then. If such a key was permanent then, with\n"
     "another value, pawlctl names it, reverts the rest, and exits with 4.\n",
     .min = 1, .max = 1, .expected = "a key", .writes_keys = true,
     .prepare = prepare_revert,
     .flags = {CTL_FLAG(to), CTL_FLAG(prefix), CTL_FLAG(all_keys),
               CTL_FLAG(allow_empty), CTL_FENCE_FLAGS},
     .run = run_revert},
    {},
};
