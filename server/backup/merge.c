/*
 * merge.c - finds the rows whose checksums add up to the sum that the base has
 * recorded. That sum proves the result, so no source needs to be trusted.
 *
 * A union of all rows would be wrong. Members stop at different entries, and
 * remove compacted rows at different times, and a damaged page has old rows
 * among the current ones. So a union could bring back a deleted key.
 *
 * merge_choose(), at the end of this file, has the steps:
 *
 *     1. take the rows that the base certainly had     take_certain_rows()
 *     2. search for rows that complete the sum         fill_to_sum()
 *     3. if there are none, take all plausible rows    fill_without_proof()
 *     4. search for rows that step 3 took wrongly      drop_to_sum()
 */
#include "server/backup/merge.h"

#include "proto/base/array.h"

/* A search tries at most TRIES_MAX sums of 64 bits. So the chance that one of
 * them is right by accident is 2^-44. */
#define TRIES_BITS 20
#define TRIES_MAX (1 << TRIES_BITS)

/* The result is -1, 0 or 1, for qsort(). */
#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static const struct row_key *key_of(const struct row_group *g)
{
    ASSERT(g->n_copies > 0);
    return &g->copies[0]->key;
}

/* Does the row belong to a revision that is higher than this one? */
static bool is_after_revision(const struct row_key *key, int64_t revision)
{
    bool has_revision =
        key->kind == CHANGESET_KV || key->kind == CHANGESET_STAMP;

    return has_revision && key->numbers[0] > revision;
}

static int64_t revision_of(const struct row_key *key)
{
    ASSERT(key->kind == CHANGESET_KV || key->kind == CHANGESET_STAMP);
    return key->numbers[0];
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

/* Orders by key. Among the copies of one row, the most certain way of finding
 * comes first, and then the file that has applied the most entries. */
static int compare_copies(const void *a, const void *b)
{
    const struct remnant *x = *(const struct remnant *const *)a;
    const struct remnant *y = *(const struct remnant *const *)b;
    int order = row_key_compare(&x->key, &y->key);

    if (order != 0) {
        return order;
    }
    if (x->found_by != y->found_by) {
        return COMPARE(x->found_by, y->found_by);
    }
    return COMPARE(y->file->position.state.index,
                   x->file->position.state.index);
}

/* Puts the changes of one client key next to each other, the oldest first. */
static int compare_by_changed_key(const void *a, const void *b)
{
    const struct row_group *x = *(struct row_group *const *)a;
    const struct row_group *y = *(struct row_group *const *)b;
    int order = COMPARE(x->copies[0]->key_hash, y->copies[0]->key_hash);

    return order != 0 ? order : row_key_compare(key_of(x), key_of(y));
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
        bool is_changed_again =
            i + 1 < n && list[i + 1]->copies[0]->key_hash == r->key_hash;

        if (r->is_delete) {
            /* A false row may have any revision, so this must not overflow. */
            list[i]->obsolete_at = MIN(revision_of(&r->key), INT64_MAX - 1) + 1;
        } else if (is_changed_again) {
            list[i]->obsolete_at = revision_of(key_of(list[i + 1]));
        }
    }
    free(list);
}

/* Fill m->sorted with the rows of all files. Returns their number. */
static size_t sort_rows(struct merge *m)
{
    size_t n_rows = 0, capacity = 0;

    for (size_t i = 0; i < m->n_files; i++) {
        const struct remains *file = m->files[i];

        for (size_t k = 0; k < file->n_rows; k++) {
            ARRAY_PUSH(m->sorted, n_rows, capacity, &file->rows[k]);
        }
    }
    if (n_rows > 0) {
        qsort(m->sorted, n_rows, sizeof(m->sorted[0]), compare_copies);
    }
    return n_rows;
}

static void group_rows(struct merge *m, size_t n_rows)
{
    size_t capacity = 0;

    for (size_t i = 0; i < n_rows; i++) {
        bool begins_group = i == 0 || row_key_compare(&m->sorted[i - 1]->key,
                                                      &m->sorted[i]->key) != 0;

        if (begins_group) {
            ARRAY_PUSH(m->groups, m->n_groups, capacity,
                       (struct row_group){.copies = &m->sorted[i],
                                          .obsolete_at = INT64_MAX});
        }
        m->groups[m->n_groups - 1].n_copies++;
    }
}

void merge_init(struct merge *m, struct remains *const *files, size_t n)
{
    size_t n_rows;

    *m = (struct merge){.files = files, .n_files = n};
    n_rows = sort_rows(m);
    group_rows(m, n_rows);
    find_obsolete_rows(m);
}

void merge_release(struct merge *m)
{
    free(m->groups);
    free(m->sorted);
}

/* ---- offers -------------------------------------------------------------- */

#define ANY_FILE NULL

/* An offer is a filter that selects at most one copy from each group. */
struct offer {
    const struct remains *file; /* the source, or ANY_FILE */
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
    bool is_too_new = is_after_revision(key_of(g), m->state.revision);
    bool is_omitted = o.omits_obsolete && g->obsolete_at <= m->state.compacted;

    if (g->chosen != NULL || is_too_new || is_omitted) {
        return NULL;
    }
    for (size_t i = 0; i < g->n_copies; i++) {
        const struct remnant *r = g->copies[i];
        bool is_from_source = o.file == ANY_FILE || r->file == o.file;
        bool is_certain_enough = r->found_by <= o.found_by;

        if (is_from_source && is_certain_enough) {
            return with_value(g, r);
        }
    }
    return NULL;
}

static void accept(struct merge *m, struct row_group *g, struct offer o)
{
    const struct remnant *r = offered(m, g, o);

    if (r != NULL) {
        ASSERT(g->chosen == NULL); /* or else the sum would count it twice */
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

/* The groups whose keys lie in the gap. */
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
    ASSERT(low <= high && high <= m->n_groups);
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

/* One way to fill a gap. */
struct filling {
    struct offer offer;
    uint64_t sum; /* of the checksums of the rows that the offer adds */
};

/* All ways to fill one gap. Their sums differ. The last one adds no row. */
struct fillings {
    struct span span;
    struct filling *list;
    size_t n, tried; /* list[tried] is the present guess */
};

/* Add the offer, unless it has no rows, or the rows of an earlier offer. */
static void add_filling(const struct merge *m, struct fillings *f,
                        struct offer o)
{
    uint64_t sum = 0;

    for (const struct row_group *g = f->span.begin; g != f->span.end; g++) {
        const struct remnant *r = offered(m, g, o);

        if (r != NULL) {
            sum += r->checksum;
        }
    }
    if (sum == 0) {
        return;
    }
    for (size_t i = 0; i < f->n; i++) {
        if (f->list[i].sum == sum) {
            return;
        }
    }
    ARRAY_APPEND(f->list, f->n, (struct filling){o, sum});
}

/* The base may or may not have finished its compaction within this gap. */
static void add_fillings_from(const struct merge *m, struct fillings *f,
                              const struct remains *file, enum found_by by)
{
    add_filling(m, f, (struct offer){file, by, .omits_obsolete = true});
    add_filling(m, f, (struct offer){file, by, .omits_obsolete = false});
}

/* The most likely filling is the first. */
static struct fillings fillings_of(const struct merge *m, const struct gap *gap)
{
    struct fillings f = {.span = span_of(m, gap)};

    for (enum found_by by = FOUND_BY_TREE; by <= FOUND_BY_SEARCH; by++) {
        add_fillings_from(m, &f, ANY_FILE, by);
        for (size_t i = 0; i < m->n_files; i++) {
            add_fillings_from(m, &f, m->files[i], by);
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
        ASSERT(f->tried < f->n);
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
        bool has_rows = f.n > 1; /* besides the filling that adds no row */

        if (has_rows) {
            open[n++] = f;
        } else {
            free(f.list);
        }
    }
    is_found = find_guess(open, n, m->missing_sum);
    if (is_found) {
        for (size_t i = 0; i < n; i++) {
            accept_guess(m, &open[i]);
        }
        /* No row is in two gaps, whatever the damage: see walk_table() in
         * remains.c. So each accepted filling has the sum that was tried. */
        ASSERT(m->missing_sum == 0);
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
            const struct offer own = {m->base, FOUND_BY_DAMAGED_PAGE,
                                      omits_obsolete};
            const struct offer any = {ANY_FILE, FOUND_BY_SEARCH,
                                      omits_obsolete};

            accept(m, g, own);
            accept(m, g, any);
        }
    }
}

/*
 * Drop the chosen rows of some of the n groups, so that missing_sum becomes 0.
 * The first group is tried with and without its row, and so are all others.
 *
 * Returns false, and changes nothing, if no subset fits.
 */
static bool drop_subset(struct row_group *const *groups, size_t n,
                        uint64_t missing_sum)
{
    if (missing_sum == 0) {
        return true;
    }
    if (n == 0) {
        return false;
    }
    if (drop_subset(groups + 1, n - 1, missing_sum)) {
        return true;
    }
    if (drop_subset(groups + 1, n - 1,
                    missing_sum + groups[0]->chosen->checksum)) {
        groups[0]->chosen = NULL;
        return true;
    }
    return false;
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
    struct row_group *doubtful[TRIES_BITS]; /* they have TRIES_MAX subsets */
    size_t n = 0;

    ASSERT(m->base->has_position);
    for (size_t i = 0; i < m->n_groups && n < ARRAY_LENGTH(doubtful); i++) {
        const struct remnant *r = m->groups[i].chosen;
        bool may_be_old = r != NULL && r->found_by == FOUND_BY_SEARCH &&
                          !is_shared_history(m, &r->key);

        if (may_be_old) {
            doubtful[n++] = &m->groups[i];
        }
    }
    if (!drop_subset(doubtful, n, m->missing_sum)) {
        return false;
    }
    m->missing_sum = 0;
    return true;
}

/* ---- the choice ---------------------------------------------------------- */

/* The state of a base that has lost its position. All of its history counts as
 * compacted, so that the rule "shared history" adds nothing. */
static struct changeset guess_state(const struct remains *base)
{
    struct changeset state = {.revision = 1};

    for (size_t i = 0; i < base->n_rows; i++) {
        if (is_after_revision(&base->rows[i].key, state.revision)) {
            state.revision = revision_of(&base->rows[i].key);
        }
    }
    state.compacted = state.revision;
    return state;
}

/* This replaces the choice for an earlier base. */
static void take_certain_rows(struct merge *m)
{
    const struct offer own = {.file = m->base, .found_by = FOUND_BY_TREE};
    const struct offer any = {.file = ANY_FILE, .found_by = FOUND_BY_TREE};

    for (size_t i = 0; i < m->n_groups; i++) {
        struct row_group *g = &m->groups[i];

        g->chosen = NULL;
        accept(m, g, own);
        if (is_shared_history(m, key_of(g))) {
            accept(m, g, any);
        }
    }
}

/* Returns false, and changes nothing, if no added rows give the right sum. */
static bool complete_with_proof(struct merge *m)
{
    struct gap tables[MERGE_TABLES_MAX];
    size_t n_tables = merge_whole_tables(tables);

    ASSERT(m->base->has_position);
    if (m->missing_sum == 0) {
        return true;
    }
    /* A lost write leaves no visible gap, so whole tables are tried too. */
    return fill_to_sum(m, m->base->gaps, m->base->n_gaps) ||
           fill_to_sum(m, tables, n_tables);
}

bool merge_choose(struct merge *m, const struct remains *base)
{
    /* The recorded sum is part of the position. */
    bool can_be_proven = base->has_position;

    m->base = base;
    m->state = base->has_position ? base->position.state : guess_state(base);
    m->missing_sum = base->position.rows_sum;
    take_certain_rows(m);
    if (can_be_proven && complete_with_proof(m)) {
        return true;
    }
    fill_without_proof(m);
    return can_be_proven && drop_to_sum(m);
}
