/*
 * compare.c - the subcommand compare, which checks that two stores have the
 * same keys, leases and users.
 *
 * The subcommand only reads, and uses only etcd's API. Keys are read in pages,
 * at one revision. Leases, users and roles have no revision. So a summary of
 * each store is read before and after, and the comparison is conclusive only if
 * neither summary has changed.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/arena.h"
#include "proto/base/base.h"
#include "proto/base/text.h"

/* The number of differences that are shown for each kind. */
#define SHOWN_MAX 10
#define DESCRIBED_MAX 200 /* the maximum printed length of a description */
/* The number of keys in the first page. Later pages depend on the size of the
 * values. */
#define PAGE_KEYS_FIRST 16
#define PAGE_KEYS_MAX 4096
#define PAGE_BYTES ((size_t)4 << 20)
#define PROGRESS_MS 2000

enum kind { LEASES, USERS, ROLES, KINDS };

struct summary {
    struct pawl_get_result *keys; /* the number of keys, and the revision */
    /* NULL for etcd 3.4, which does not have this RPC. */
    Etcdserverpb__AuthStatusResponse *auth;
    struct names {
        char **sorted; /* ends with NULL */
        size_t n;
    } names[KINDS]; /* the name of a lease is its id in hex */
};

struct store {
    const char *label; /* "first" or "second" */
    struct pawl *pawl;
    struct summary before;
};

struct comparison {
    struct ctl *ctl;
    struct arena arena; /* for the names in summaries */
    struct store stores[2];
    enum pawl_status status; /* the status of the first request that failed */
    int64_t n_differences;
    int64_t n_of_kind; /* the differences in the kind that is being compared */
    uint64_t progress_ms;
};

/* ---- reports ------------------------------------------------------------- */

/* Records the status of a request to a store, and prints the first error.
 * Returns false if the request has failed. */
static bool succeeded(struct comparison *c, const struct store *s,
                      enum pawl_status st)
{
    if (st != PAWL_OK && c->status == PAWL_OK) {
        c->status = st;
        ctl_error(c->ctl, "the %s store: %s", s->label, pawl_error(s->pawl));
    }
    return st == PAWL_OK;
}

__attribute__((format(printf, 4, 5))) static void
report(struct comparison *c, const char *noun, struct pawl_bytes name,
       const char *format, ...)
{
    FILE *out = c->ctl->out;
    va_list ap;

    c->n_differences++;
    c->n_of_kind++;
    if (c->n_of_kind > SHOWN_MAX) {
        return;
    }
    fprintf(out, "%s%s", noun, name.size > 0 ? " " : "");
    ctl_print_escaped(out, name);
    fputs(": ", out);
    va_start(ap, format);
    vfprintf(out, format, ap);
    va_end(ap);
    fputc('\n', out);
    fflush(out);
}

static void end_kind(struct comparison *c, const char *noun)
{
    if (c->n_of_kind > SHOWN_MAX) {
        fprintf(c->ctl->out, "... and %" PRId64 " more differences in %ss\n",
                c->n_of_kind - SHOWN_MAX, noun);
    }
    c->n_of_kind = 0;
}

static void show_progress(struct comparison *c, const char *noun, size_t done,
                          size_t all)
{
    if (clock_ms() - c->progress_ms >= PROGRESS_MS) {
        c->progress_ms = clock_ms();
        ctl_say(c->ctl->err, "compared %zu of %zu %ss", done, all, noun);
    }
}

static int compare_bytes(struct pawl_bytes a, struct pawl_bytes b)
{
    return slice_compare((struct slice){a.data, a.size},
                         (struct slice){b.data, b.size});
}

/* ---- summaries ----------------------------------------------------------- */

static enum pawl_status list_leases(struct arena *arena, struct pawl *p,
                                    struct names *to)
{
    struct pawl_lease_list_result *r;
    enum pawl_status st = pawl_lease_list(p, &r);

    to->n = st == PAWL_OK ? r->n_leases : 0;
    to->sorted = arena_alloc(arena, (to->n + 1) * sizeof(char *));
    for (size_t i = 0; i < to->n; i++) {
        to->sorted[i] =
            arena_printf(arena, "%016" PRIx64, (uint64_t)r->leases[i]);
    }
    qsort(to->sorted, to->n, sizeof(char *), text_compare);
    pawl_free(r);
    return st;
}

/* Lists the users or the roles: field is that list in the response of method.
 */
static enum pawl_status list_names(struct arena *arena, struct pawl *p,
                                   const char *method, const char *field,
                                   struct names *to)
{
    ProtobufCMessage *r;
    enum pawl_status st = ctl_call(p, method, nullptr, &r);
    struct ctl_field list =
        st == PAWL_OK ? ctl_field_of(r, field) : (struct ctl_field){};

    to->n = list.n;
    to->sorted = arena_alloc(arena, (to->n + 1) * sizeof(char *));
    for (size_t i = 0; i < list.n; i++) {
        to->sorted[i] =
            arena_printf(arena, "%s", ((char *const *)list.items)[i]);
    }
    qsort(to->sorted, to->n, sizeof(char *), text_compare);
    pawl_free(r);
    return st;
}

/* The keys are counted first, with a linearizable read, because etcd does not
 * list leases linearizably. */
static bool read_summary(struct comparison *c, const struct store *s,
                         struct summary *to)
{
    const struct pawl_get_options all = {.prefix = true, .count_only = true};
    enum pawl_status st;

    if (!succeeded(c, s, pawl_get(s->pawl, pawl_text(""), &all, &to->keys))) {
        return false;
    }
    st = ctl_call(s->pawl, "Auth/AuthStatus", nullptr, &to->auth);
    ctl_defer(c->ctl, pawl_free, to->keys);
    ctl_defer(c->ctl, pawl_free, to->auth);
    return (st == PAWL_UNSUPPORTED || succeeded(c, s, st)) &&
           succeeded(c, s,
                     list_leases(&c->arena, s->pawl, &to->names[LEASES])) &&
           succeeded(c, s,
                     list_names(&c->arena, s->pawl, "Auth/UserList", "users",
                                &to->names[USERS])) &&
           succeeded(c, s,
                     list_names(&c->arena, s->pawl, "Auth/RoleList", "roles",
                                &to->names[ROLES]));
}

static bool has_same_names(const struct summary *a, const struct summary *b,
                           enum kind k)
{
    bool is_same = a->names[k].n == b->names[k].n;

    for (size_t i = 0; is_same && i < a->names[k].n; i++) {
        is_same = strcmp(a->names[k].sorted[i], b->names[k].sorted[i]) == 0;
    }
    return is_same;
}

/* Describes what differs between two summaries of one store. Returns NULL if
 * nothing differs. */
static const char *what_changed(const struct summary *a,
                                const struct summary *b)
{
    if (a->keys->header.revision != b->keys->header.revision) {
        return "keys";
    }
    if (!has_same_names(a, b, LEASES)) {
        return "leases";
    }
    if (!has_same_names(a, b, USERS) || !has_same_names(a, b, ROLES) ||
        (a->auth != nullptr && b->auth != nullptr &&
         (a->auth->authrevision != b->auth->authrevision ||
          a->auth->enabled != b->auth->enabled))) {
        return "users or roles";
    }
    return nullptr;
}

static bool has_changed(struct comparison *c, const struct store *s)
{
    struct summary after = {};
    const char *what =
        read_summary(c, s, &after) ? what_changed(&s->before, &after) : nullptr;

    if (what != nullptr) {
        ctl_error(c->ctl,
                  "the %s of the %s store changed during the comparison, so "
                  "the result is inconclusive. Run 'pawlctl freeze' to stop "
                  "writes to that store.",
                  what, s->label);
    }
    return what != nullptr;
}

static void compare_summaries(struct comparison *c)
{
    const struct summary *a = &c->stores[0].before, *b = &c->stores[1].before;

    if (a->keys->header.cluster_id == b->keys->header.cluster_id) {
        fprintf(c->ctl->err, "Warning: the stores have the same cluster ID; "
                             "check that they are different clusters.\n");
    }
    if (a->keys->header.revision != b->keys->header.revision) {
        report(c, "revision", pawl_text(""),
               "%" PRId64 " in the first store, %" PRId64 " in the second",
               a->keys->header.revision, b->keys->header.revision);
    }
    if (a->auth == nullptr || b->auth == nullptr) {
        fprintf(c->ctl->err, "The authentication status was not compared, "
                             "because etcd 3.4 does not report it.\n");
    } else if (a->auth->enabled != b->auth->enabled) {
        report(c, "authentication", pawl_text(""),
               "enabled only in the %s store",
               c->stores[a->auth->enabled ? 0 : 1].label);
    }
    c->n_of_kind = 0;
}

/* ---- keys ---------------------------------------------------------------- */

static void compare_pairs(struct comparison *c, const struct pawl_kv *a,
                          const struct pawl_kv *b)
{
    const struct {
        const char *name;
        int64_t a, b;
    } numbers[] = {
        {"create revision", a->create_revision, b->create_revision},
        {"mod revision", a->mod_revision, b->mod_revision},
        {"version", a->version, b->version},
    };

    if (compare_bytes(a->value, b->value) != 0) {
        report(c, "key", a->key, "the values differ");
        return;
    }
    if (a->lease != b->lease) {
        report(c, "key", a->key,
               "lease %" PRIx64 " in the first store, %" PRIx64
               " in the second",
               (uint64_t)a->lease, (uint64_t)b->lease);
        return;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(numbers); i++) {
        if (numbers[i].a != numbers[i].b) {
            report(c, "key", a->key,
                   "%s %" PRId64 " in the first store, %" PRId64
                   " in the second",
                   numbers[i].name, numbers[i].a, numbers[i].b);
            return;
        }
    }
}

/* Returns pair i of a page, or NULL if it does not exist or is not before end.
 * An empty end means no limit. */
static const struct pawl_kv *pair_before(const struct pawl_get_result *page,
                                         size_t i, struct pawl_bytes end)
{
    return i < page->n_kvs &&
                   (end.size == 0 || compare_bytes(page->kvs[i].key, end) < 0)
               ? &page->kvs[i]
               : nullptr;
}

/* Compares the keys before end. Returns how many the first store has. */
static size_t compare_pages(struct comparison *c,
                            struct pawl_get_result *const pages[2],
                            struct pawl_bytes end)
{
    size_t i = 0, j = 0;

    while (true) {
        const struct pawl_kv *a = pair_before(pages[0], i, end);
        const struct pawl_kv *b = pair_before(pages[1], j, end);
        int order;

        if (a == nullptr && b == nullptr) {
            return i;
        }
        order = a == nullptr   ? 1
                : b == nullptr ? -1
                               : compare_bytes(a->key, b->key);
        if (order < 0) {
            report(c, "key", a->key, "only in the first store");
        } else if (order > 0) {
            report(c, "key", b->key, "only in the second store");
        } else {
            compare_pairs(c, a, b);
        }
        i += order <= 0;
        j += order >= 0;
    }
}

/* Returns the limit with which the next page has about PAGE_BYTES. */
static int64_t next_limit(const struct pawl_get_result *page, int64_t limit)
{
    size_t bytes = 0;

    for (size_t i = 0; i < page->n_kvs; i++) {
        bytes += page->kvs[i].key.size + page->kvs[i].value.size;
    }
    if (bytes > PAGE_BYTES) {
        return (int64_t)(page->n_kvs * PAGE_BYTES / bytes) + 1;
    }
    return bytes < PAGE_BYTES / 2 && limit < PAGE_KEYS_MAX ? 2 * limit : limit;
}

/*
 * Reads up to *limit keys of the range [from, *end); an empty end means no
 * limit. If the range has more keys, *end is set to the end of the keys that
 * were read, and points into the page. Returns NULL on failure.
 */
static struct pawl_get_result *read_page(struct comparison *c,
                                         const struct store *s,
                                         struct pawl_bytes from,
                                         struct pawl_bytes *end, int64_t *limit)
{
    struct pawl_get_options o = {.end = *end,
                                 .from_key = end->size == 0,
                                 .revision = s->before.keys->header.revision,
                                 .limit = *limit};
    struct pawl_get_result *page;
    enum pawl_status st;

    while ((st = pawl_get(s->pawl, from, &o, &page)) == PAWL_LIMIT_EXCEEDED &&
           o.limit > 1) {
        o.limit /= 2;
    }
    *limit = o.limit;
    if (succeeded(c, s, st) && page->more && page->n_kvs > 0) {
        *end = page->kvs[page->n_kvs - 1].key;
        /*
         * The key with the zero byte that follows it is the next possible key.
         */
        end->size++;
    }
    return page;
}

static bool is_pawl(struct pawl *p)
{
    return ctl_call_endpoint(p, 0, "Maintenance/Stats", nullptr, nullptr) !=
           PAWL_UNSUPPORTED;
}

/*
 * etcd visits all keys of a range to count them, whatever the limit. With
 * ranges that have no end, the total time would grow with the square of the
 * number of keys. So pawl's page is read first, and etcd gets a range that ends
 * where this page ends.
 */
static void compare_keys(struct comparison *c)
{
    size_t lead = is_pawl(c->stores[1].pawl) ? 1 : 0, other = 1 - lead;
    struct buffer next = {}; /* the first key that is not compared yet */
    int64_t limit = PAGE_KEYS_FIRST;
    size_t done = 0;

    buffer_append(&next, "", 1); /* the lowest key: one zero byte */
    do {
        struct pawl_bytes from = {next.data, next.size}, end = {};
        struct pawl_get_result *pages[2] = {nullptr, nullptr};

        pages[lead] = read_page(c, &c->stores[lead], from, &end, &limit);
        if (pages[lead] != nullptr) {
            pages[other] = read_page(c, &c->stores[other], from, &end, &limit);
        }
        next.size = 0;
        if (pages[other] != nullptr) {
            done += compare_pages(c, pages, end);
            show_progress(c, "key", done,
                          (size_t)c->stores[0].before.keys->count);
            limit = next_limit(pages[pages[other]->more ? other : lead], limit);
            buffer_append(&next, end.data, end.size);
        }
        pawl_free(pages[0]);
        pawl_free(pages[1]);
    } while (next.size > 0);
    buffer_release(&next);
    end_kind(c, "key");
}

/* ---- leases, users and roles --------------------------------------------- */

/* Prints everything about a lease, user or role that must be equal in both
 * stores, in an order that does not depend on the server. */
typedef enum pawl_status describe_item(struct pawl *p, char *name, FILE *out);

static int by_bytes(const void *a, const void *b)
{
    return compare_bytes(*(const struct pawl_bytes *)a,
                         *(const struct pawl_bytes *)b);
}

static enum pawl_status describe_lease(struct pawl *p, char *name, FILE *out)
{
    struct pawl_lease_info *r;
    int64_t id = 0;
    enum pawl_status st;

    /* This cannot fail, because list_leases() has printed the id. */
    (void)ctl_parse_id(name, &id);
    st = pawl_lease_time_to_live(p, id, true, &r);
    if (st != PAWL_OK) {
        return st;
    }
    /* This function owns the result, so its keys may be sorted in place. */
    qsort((void *)(uintptr_t)r->keys, r->n_keys, sizeof(*r->keys), by_bytes);
    fprintf(out, "TTL %" PRId64 " s, %zu keys", r->granted_ttl_s, r->n_keys);
    for (size_t i = 0; i < r->n_keys; i++) {
        fputc(' ', out);
        ctl_print_escaped(out, r->keys[i]);
    }
    pawl_free(r);
    return PAWL_OK;
}

/* All servers return the roles of a user in sorted order. */
static enum pawl_status describe_user(struct pawl *p, char *name, FILE *out)
{
    Etcdserverpb__AuthUserGetResponse *r;
    enum pawl_status st =
        ctl_call_words(p, "Auth/UserGet", (char *[]){name, nullptr}, &r);

    if (st != PAWL_OK) {
        return st;
    }
    fprintf(out, "%zu roles", r->n_roles);
    for (size_t i = 0; i < r->n_roles; i++) {
        fputc(' ', out);
        ctl_print_escaped(out, pawl_text(r->roles[i]));
    }
    pawl_free(r);
    return PAWL_OK;
}

static int by_range(const void *a, const void *b)
{
    const Authpb__Permission *x = *(Authpb__Permission *const *)a;
    const Authpb__Permission *y = *(Authpb__Permission *const *)b;
    int order = compare_bytes(ctl_bytes_of(x->key), ctl_bytes_of(y->key));

    return order != 0 ? order
                      : compare_bytes(ctl_bytes_of(x->range_end),
                                      ctl_bytes_of(y->range_end));
}

static enum pawl_status describe_role(struct pawl *p, char *name, FILE *out)
{
    Etcdserverpb__AuthRoleGetResponse *r;
    enum pawl_status st;

    /* This role permits everything, and versions of etcd show that differently.
     */
    if (strcmp(name, "root") == 0) {
        return PAWL_OK;
    }
    st = ctl_call_words(p, "Auth/RoleGet", (char *[]){name, nullptr}, &r);
    if (st != PAWL_OK) {
        return st;
    }
    if (r->n_perm > 0) {
        qsort(r->perm, r->n_perm, sizeof(Authpb__Permission *), by_range);
    }
    fprintf(out, "%zu permissions", r->n_perm);
    for (size_t i = 0; i < r->n_perm; i++) {
        const Authpb__Permission *one = r->perm[i];

        fprintf(out, " %s%s[",
                one->permtype != AUTHPB__PERMISSION__TYPE__WRITE ? "read" : "",
                one->permtype != AUTHPB__PERMISSION__TYPE__READ ? "write" : "");
        ctl_print_escaped(out, ctl_bytes_of(one->key));
        fputs(", ", out);
        ctl_print_escaped(out, ctl_bytes_of(one->range_end));
        fputc(')', out);
    }
    pawl_free(r);
    return PAWL_OK;
}

static const struct {
    const char *noun;
    describe_item *describe;
} kinds[KINDS] = {
    [LEASES] = {"lease", describe_lease},
    [USERS] = {"user", describe_user},
    [ROLES] = {"role", describe_role},
};

static void compare_item(struct comparison *c, enum kind k, char *name)
{
    char *texts[2];
    size_t sizes[2];

    for (size_t i = 0; i < 2; i++) {
        const struct store *s = &c->stores[i];
        FILE *f = ctl_memstream(&texts[i], &sizes[i]);

        /* A failure is stored in c->status, which is checked below. */
        (void)succeeded(c, s, kinds[k].describe(s->pawl, name, f));
        fclose(f);
    }
    if (c->status == PAWL_OK && strcmp(texts[0], texts[1]) != 0) {
        report(c, kinds[k].noun, pawl_text(name),
               "%.*s in the first store; %.*s in the second", DESCRIBED_MAX,
               texts[0], DESCRIBED_MAX, texts[1]);
    }
    free(texts[0]);
    free(texts[1]);
}

static void compare_items(struct comparison *c, enum kind k)
{
    const struct summary *first = &c->stores[0].before;
    char *const *a = first->names[k].sorted;
    char *const *b = c->stores[1].before.names[k].sorted;

    while (c->status == PAWL_OK && (*a != nullptr || *b != nullptr)) {
        int order = *a == nullptr ? 1 : *b == nullptr ? -1 : strcmp(*a, *b);

        if (order < 0) {
            report(c, kinds[k].noun, pawl_text(*a), "only in the first store");
        } else if (order > 0) {
            report(c, kinds[k].noun, pawl_text(*b), "only in the second store");
        } else {
            compare_item(c, k, *a);
        }
        a += order <= 0;
        b += order >= 0;
        show_progress(c, kinds[k].noun, (size_t)(a - first->names[k].sorted),
                      first->names[k].n);
    }
    end_kind(c, kinds[k].noun);
}

/* ---- the subcommand ------------------------------------------------------ */

static int print_result(const struct comparison *c)
{
    const struct summary *s = &c->stores[0].before;

    if (c->n_differences > 0) {
        fprintf(c->ctl->out, "The stores differ: %" PRId64 " difference%s\n",
                c->n_differences, c->n_differences > 1 ? "s" : "");
        return CTL_DIFFERENT;
    }
    fprintf(c->ctl->out,
            "The stores are the same: revision %" PRId64 ", %" PRId64
            " keys, %zu leases, %zu users, %zu roles\n",
            s->keys->header.revision, s->keys->count, s->names[LEASES].n,
            s->names[USERS].n, s->names[ROLES].n);
    return CTL_OK;
}

static int compare_stores(struct comparison *c)
{
    struct store *a = &c->stores[0], *b = &c->stores[1];

    if (!read_summary(c, a, &a->before) || !read_summary(c, b, &b->before)) {
        return ctl_exit_of(c->status);
    }
    compare_summaries(c);
    compare_keys(c);
    for (enum kind k = 0; k < KINDS; k++) {
        compare_items(c, k);
    }
    /* Changes are checked even after an error, because a compaction or a
     * deleted user may have caused that error. */
    if (has_changed(c, a) || has_changed(c, b)) {
        return CTL_FAILED;
    }
    return c->status == PAWL_OK ? print_result(c) : ctl_exit_of(c->status);
}

static int run_compare(struct ctl *ctl)
{
    struct comparison c = {.ctl = ctl,
                           .stores = {{.label = "first"}, {.label = "second"}},
                           .progress_ms = clock_ms()};
    struct pawl_options o;
    char error[PAWL_ERROR_BYTES];
    int code;

    ctl->options.endpoints = ctl->arguments[0];
    ctl->options.discovery_srv = nullptr;
    code = ctl_open(ctl);
    if (code != CTL_OK) {
        return code;
    }
    o = ctl_pawl_options(ctl, ctl->arguments[1]);
    c.stores[0].pawl = ctl->pawl;
    c.stores[1].pawl = pawl_open(&o, error);
    if (c.stores[1].pawl == nullptr) {
        return ctl_usage(ctl, nullptr, "%s", error);
    }
    arena_init(&c.arena);
    code = compare_stores(&c);
    arena_release(&c.arena);
    pawl_close(c.stores[1].pawl);
    return code;
}

const struct ctl_subcommand ctl_compare_subcommands[] = {
    {"compare", nullptr, "ENDPOINTS ENDPOINTS",
     "check that two stores are equal",
     "Each store can be pawl or etcd. Compares the revision; all keys with\n"
     "their values, revisions, versions and leases; leases with their\n"
     "granted TTLs and keys; and users and roles. Old revisions and\n"
     "passwords are not compared. Prints the first ten differences of each\n"
     "kind. The command is read-only, and uses the same user and\n"
     "certificates for both stores. That user needs the root role.\n\n"
     "Exits with 0 if the stores are equal, 4 if they differ, and 1 if the\n"
     "comparison is inconclusive, for example because a store changed while\n"
     "it ran (see 'freeze').\n",
     .min = 2, .max = 2, .expected = "the endpoints of two stores",
     .is_local = true, .run = run_compare},
    {},
};
