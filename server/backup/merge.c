/*
 * merge.c - finds the rows whose checksums add up to the sum that the base has
 * recorded. That sum proves the result, so no source needs to be trusted.
 *
 * A union of all rows would be wrong. Members stop at different entries, and
 * remove compacted rows at different times, and a damaged page has old rows
 * among the current ones. So a union could bring back a deleted key.
 */
#include "server/backup/merge.h"

#include "proto/base/array.h"

/* The number of sums that are tried. The chance that one of them is right by
 * accident is 2^-44. */
#define TRIES_BITS 20
#define TRIES_MAX (1 << TRIES_BITS)

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static const struct row_key *key_of(const struct row_group *g)
{
    return &g->copies[0]->key;
}

/* Returns 0 for a row that belongs to no revision. */
static int64_t revision_of(const struct row_key *key)
{
    return key->kind == CHANGESET_KV || key->kind == CHANGESET_STAMP
               ? key->numbers[0]
               : 0;
}

/*
 * The rule "shared history": the base had each revision after its last
 * compaction, so any file may supply it. For example, the base is at revision
 * 90 and was compacted at 50. Then it had revision 60 of member 2.
 */
static bool is_shared_history(const struct merge *m, const struct row_key *key)
{
    return key->kind == CHANGESET_KV && revision_of(key) > m->state.compacted;
}

/* ---- the groups ---------------------------------------------------------- */

static int compare_copies(const void *a, const void *b)
{
    const struct remnant *x = *(const struct remnant *const *)a;
    const struct remnant *y = *(const struct remnant *const *)b;
    int order = row_key_compare(&x->key, &y->key);

    if (order != 0) {
        return order;
    }
    return x->found_by != y->found_by ? COMPARE(x->found_by, y->found_by)
                                      : COMPARE(y->file->position.state.index,
                                                x->file->position.state.index);
}

static int compare_by_changed_key(const void *a, const void *b)
{
    const struct row_group *x = *(struct row_group *const *)a;
    const struct row_group *y = *(struct row_group *const *)b;
    int order = COMPARE(x->copies[0]->key_hash, y->copies[0]->key_hash);

    return order != 0 ? order : COMPARE(x, y);
}

/* A put becomes obsolete with the next change of its key, and a delete with the
 * next revision. */
static void find_obsolete_rows(struct merge *m)
{
    struct row_group **list = mem_alloc(m->n_groups + 1, sizeof(list[0]));
    size_t n = 0;

    for (size_t i = 0; i < m->n_groups; i++) {
        if (key_of(&m->groups[i])->kind == CHANGESET_KV) {
            list[n++] = &m->groups[i];
        }
    }
    qsort(list, n, sizeof(list[0]), compare_by_changed_key);
    for (size_t i = 0; i < n; i++) {
        const struct remnant *r = list[i]->copies[0];

        if (r->is_delete) {
            list[i]->obsolete_at = MIN(revision_of(&r->key), INT64_MAX - 1) + 1;
        } else if (i + 1 < n &&
                   list[i + 1]->copies[0]->key_hash == r->key_hash) {
            list[i]->obsolete_at = revision_of(key_of(list[i + 1]));
        }
    }
    free(list);
}

void merge_init(struct merge *m, struct remains *const *files, size_t n)
{
    size_t n_rows = 0, capacity = 0;

    *m = (struct merge){.files = files, .n_files = n};
    for (size_t i = 0; i < n; i++) {
        for (size_t k = 0; k < files[i]->n_rows; k++) {
            ARRAY_PUSH(m->sorted, n_rows, capacity, &files[i]->rows[k]);
        }
    }
    if (n_rows > 0) {
        qsort(m->sorted, n_rows, sizeof(m->sorted[0]), compare_copies);
    }
    capacity = 0;
    for (size_t i = 0; i < n_rows; i++) {
        if (i == 0 ||
            row_key_compare(&m->sorted[i - 1]->key, &m->sorted[i]->key) != 0) {
            ARRAY_PUSH(m->groups, m->n_groups, capacity,
                       (struct row_group){.copies = &m->sorted[i],
                                          .obsolete_at = INT64_MAX});
        }
        m->groups[m->n_groups - 1].n_copies++;
    }
    find_obsolete_rows(m);
}

void merge_release(struct merge *m)
{
    free(m->groups);
    free(m->sorted);
}

/* ---- offers -------------------------------------------------------------- */

/* A choice of rows, for one gap. */
struct offer {
    const struct remains *file; /* the source; NULL: any */
    enum found_by found_by;     /* the least certain way that is accepted */
    bool omits_obsolete;        /* as if the compaction had been finished */
};

/*
 * The rule "value of another member": a revision is the same on all members. So
 * if the base has lost the long value of a revision, another copy is used.
 *
 * Returns r, or a copy of the same row that has its value.
 */
static const struct remnant *with_value(const struct row_group *g,
                                        const struct remnant *r)
{
    if (!r->lacks_value) {
        return r;
    }
    ASSERT(r->key.kind == CHANGESET_KV);
    for (size_t i = 0; i < g->n_copies; i++) {
        const struct remnant *other = g->copies[i];
        /* The damage may be in the checksum of r, and not in its value. So a
         * copy that a tree leads to needs no equal checksum. */
        bool is_same_row =
            other->checksum == r->checksum || other->found_by == FOUND_BY_TREE;

        if (is_same_row && !other->lacks_value) {
            return other;
        }
    }
    return r;
}

/* Returns the row that the offer adds for this group, or NULL. */
static const struct remnant *offered(const struct merge *m,
                                     const struct row_group *g, struct offer o)
{
    /* This also leaves out the unfinished revisions of the base itself. */
    bool is_too_new = revision_of(key_of(g)) > m->state.revision;

    if (g->chosen != NULL || is_too_new ||
        (o.omits_obsolete && g->obsolete_at <= m->state.compacted)) {
        return NULL;
    }
    for (size_t i = 0; i < g->n_copies; i++) {
        const struct remnant *r = g->copies[i];

        if ((o.file == NULL || r->file == o.file) &&
            r->found_by <= o.found_by) {
            return with_value(g, r);
        }
    }
    return NULL;
}

static void accept(struct merge *m, struct row_group *g, struct offer o)
{
    const struct remnant *r = offered(m, g, o);

    if (r != NULL) {
        g->chosen = r;
        m->missing_sum -= r->checksum;
    }
}

/* ---- gaps ---------------------------------------------------------------- */

/* The groups from begin up to end, without end. */
struct span {
    struct row_group *begin, *end;
};

static bool is_before_gap(const struct row_key *key, const struct gap *gap)
{
    return gap->is_at_start ? key->kind < gap->after.kind
                            : row_key_compare(key, &gap->after) <= 0;
}

static bool is_after_gap(const struct row_key *key, const struct gap *gap)
{
    return gap->is_at_end ? key->kind > gap->before.kind
                          : row_key_compare(key, &gap->before) >= 0;
}

static struct span span_of(const struct merge *m, const struct gap *gap)
{
    size_t low = 0, high = m->n_groups;

    if (m->n_groups == 0) {
        return (struct span){0};
    }
    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (is_before_gap(key_of(&m->groups[middle]), gap)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    while (high < m->n_groups && !is_after_gap(key_of(&m->groups[high]), gap)) {
        high++;
    }
    return (struct span){m->groups + low, m->groups + high};
}

size_t merge_whole_tables(struct gap *gaps)
{
    size_t n = 0;

    for (enum changeset_kind k = CHANGESET_KV; k <= MERGE_TABLES_MAX; k++) {
        if (remains_table_name(k) != NULL) {
            gaps[n++] = (struct gap){.after.kind = k,
                                     .before.kind = k,
                                     .is_at_start = true,
                                     .is_at_end = true};
        }
    }
    return n;
}

/* The different ways to fill one gap. The last one adds no row. */
struct fillings {
    struct span span;
    struct filling {
        struct offer offer;
        uint64_t sum;
    } * list;
    size_t n, tried; /* list[tried] is the present guess */
};

static void add_filling(const struct merge *m, struct fillings *f,
                        struct offer o)
{
    uint64_t sum = 0;
    bool is_new;

    for (const struct row_group *g = f->span.begin; g != f->span.end; g++) {
        const struct remnant *r = offered(m, g, o);

        sum += r != NULL ? r->checksum : 0;
    }
    is_new = sum != 0;
    for (size_t i = 0; i < f->n; i++) {
        is_new &= f->list[i].sum != sum;
    }
    if (is_new) {
        ARRAY_APPEND(f->list, f->n, (struct filling){o, sum});
    }
}

/* The most likely filling is the first. */
static struct fillings fillings_of(const struct merge *m, const struct gap *gap)
{
    struct fillings f = {.span = span_of(m, gap)};

    for (enum found_by by = FOUND_BY_TREE; by <= FOUND_BY_SEARCH; by++) {
        for (size_t i = 0; i <= m->n_files; i++) {
            const struct remains *file = i == 0 ? NULL : m->files[i - 1];

            add_filling(m, &f, (struct offer){file, by, true});
            add_filling(m, &f, (struct offer){file, by, false});
        }
    }
    ARRAY_APPEND(f.list, f.n, (struct filling){.sum = 0});
    return f;
}

/* Step to the next combination of fillings, as an odometer does, and keep *sum
 * up to date. Returns false after the last one. */
static bool next_guess(struct fillings *gaps, size_t n, uint64_t *sum)
{
    for (struct fillings *f = gaps; f < gaps + n; f++) {
        *sum -= f->list[f->tried].sum;
        f->tried = (f->tried + 1) % f->n;
        *sum += f->list[f->tried].sum;
        if (f->tried != 0) {
            return true;
        }
    }
    return false;
}

/* Returns true if a combination has the wanted sum. Each `tried` then shows its
 * filling. */
static bool find_guess(struct fillings *gaps, size_t n, uint64_t wanted)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < n; i++) {
        ASSERT(gaps[i].tried == 0);
        sum += gaps[i].list[0].sum;
    }
    for (int tries = 1; sum != wanted; tries++) {
        if (tries == TRIES_MAX || !next_guess(gaps, n, &sum)) {
            return false;
        }
    }
    return true;
}

static void accept_guess(struct merge *m, const struct fillings *f)
{
    bool adds_no_row = f->tried == f->n - 1;

    if (adds_no_row) {
        return;
    }
    for (struct row_group *g = f->span.begin; g != f->span.end; g++) {
        accept(m, g, f->list[f->tried].offer);
    }
}

/*
 * The rule "filled gap": each gap is filled with the rows that one file has
 * there, or all files, or none, until the sum is right. For example, the base
 * has lost the page with the users, and a page of revisions. Member 2 has the
 * same users. Member 3 has those revisions, and also some that the base had
 * removed in a compaction.
 *
 * Returns false, and changes nothing, if no combination has the right sum.
 */
static bool fill_to_sum(struct merge *m, const struct gap *gaps, size_t n_gaps)
{
    struct fillings *open = mem_alloc(n_gaps + 1, sizeof(open[0]));
    size_t n = 0;
    bool is_found;

    for (size_t i = 0; i < n_gaps; i++) {
        struct fillings f = fillings_of(m, &gaps[i]);

        if (f.n > 1) {
            open[n++] = f;
        } else {
            free(f.list); /* no file has a row for this gap */
        }
    }
    is_found = find_guess(open, n, m->missing_sum);
    if (is_found) {
        for (size_t i = 0; i < n; i++) {
            accept_guess(m, &open[i]);
        }
        ASSERT(m->missing_sum == 0); /* no row is in two gaps */
    }
    for (size_t i = 0; i < n; i++) {
        free(open[i].list);
    }
    free(open);
    return is_found;
}

/*
 * The rule "best guess": without a proof, each gap gets all rows that may have
 * been there. The report then names the gaps. For example, the only member has
 * lost a sector, and the rows in the rest of that page are kept.
 *
 * The rows that a damaged page of the base still lists come first, because
 * another file may be much older.
 *
 * A put that is known to be obsolete is left out. A delete is not, because the
 * base may still have the put before it.
 */
static void fill_without_proof(struct merge *m)
{
    for (size_t i = 0; i < m->base->n_gaps; i++) {
        struct span s = span_of(m, &m->base->gaps[i]);

        for (struct row_group *g = s.begin; g != s.end; g++) {
            bool omits_obsolete = !g->copies[0]->is_delete;

            accept(
                m, g,
                (struct offer){m->base, FOUND_BY_DAMAGED_PAGE, omits_obsolete});
            accept(m, g, (struct offer){NULL, FOUND_BY_SEARCH, omits_obsolete});
        }
    }
}

/*
 * The rule "old copies": a search of a damaged page also finds rows that were
 * deleted. So each subset of the searched rows is left out in turn, until the
 * sum is right. For example, a root page has lost its header, and its unused
 * space has rows from the time when it was a leaf.
 *
 * Returns false, and changes nothing, if no subset gives the right sum.
 */
static bool drop_to_sum(struct merge *m)
{
    struct row_group *doubtful[TRIES_BITS];
    uint64_t missing_sum = m->missing_sum;
    unsigned n = 0, dropped = 0; /* a set of bits */

    for (size_t i = 0; i < m->n_groups && n < TRIES_BITS; i++) {
        const struct remnant *r = m->groups[i].chosen;

        if (r != NULL && r->found_by == FOUND_BY_SEARCH &&
            !is_shared_history(m, &r->key)) {
            doubtful[n++] = &m->groups[i];
        }
    }
    /* The subsets are in the order of a Gray code: each step changes one row.
     */
    for (unsigned step = 1; missing_sum != 0 && step < 1u << n; step++) {
        unsigned i = (unsigned)__builtin_ctz(step);
        uint64_t checksum = doubtful[i]->chosen->checksum;

        dropped ^= 1u << i;
        missing_sum += (dropped & 1u << i) != 0 ? checksum : -checksum;
    }
    if (missing_sum != 0) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        doubtful[i]->chosen =
            (dropped & 1u << i) != 0 ? NULL : doubtful[i]->chosen;
    }
    m->missing_sum = 0;
    return true;
}

/* ---- the choice ---------------------------------------------------------- */

static struct changeset guess_state(const struct remains *base)
{
    struct changeset state = {.revision = 1};

    for (size_t i = 0; i < base->n_rows; i++) {
        state.revision = MAX(state.revision, revision_of(&base->rows[i].key));
    }
    state.compacted = state.revision;
    return state;
}

static void take_certain_rows(struct merge *m)
{
    for (size_t i = 0; i < m->n_groups; i++) {
        struct row_group *g = &m->groups[i];

        g->chosen = NULL;
        accept(m, g, (struct offer){m->base, FOUND_BY_TREE, false});
        if (is_shared_history(m, key_of(g))) {
            accept(m, g, (struct offer){NULL, FOUND_BY_TREE, false});
        }
    }
}

bool merge_choose(struct merge *m, const struct remains *base)
{
    struct gap tables[MERGE_TABLES_MAX];
    bool is_proven;

    m->base = base;
    m->state = base->has_position ? base->position.state : guess_state(base);
    m->missing_sum = base->position.rows_sum;
    take_certain_rows(m);
    /* A lost write leaves no visible gap, so whole tables are tried too. */
    is_proven =
        base->has_position &&
        (m->missing_sum == 0 || fill_to_sum(m, base->gaps, base->n_gaps) ||
         fill_to_sum(m, tables, merge_whole_tables(tables)));
    if (!is_proven) {
        fill_without_proof(m);
        is_proven = base->has_position && drop_to_sum(m);
    }
    return is_proven;
}
