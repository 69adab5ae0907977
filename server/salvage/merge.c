/*
 * merge.c - searches for the rows that complete the sum of a base.
 *
 * A union of all rows would be wrong. Members stop at different entries, and
 * remove compacted rows at different times, and a corrupt page has deleted rows
 * among the current ones. So each table gets a few alternative "fillings"
 * (candidate sets of rows for its gaps), and the sum decides which combination
 * is right.
 */
#include "server/salvage/merge.h"

#include "proto/base/array.h"
#include "proto/base/bytes.h"

/* A search tries at most this many sums of 64 bits. So the chance that one of
 * them matches by accident is 2^-44. */
#define TRIES_MAX (1 << 20)

/* ---- the groups ---------------------------------------------------------- */

/*
 * Among the copies of one row, the most reliable enum found_by comes first, and
 * then the file that has applied the most entries.
 */
static int compare_copies(const void *a, const void *b)
{
    const struct row *x = *(const struct row *const *)a;
    const struct row *y = *(const struct row *const *)b;
    raft_index x_index = x->file->position.state.index;
    raft_index y_index = y->file->position.state.index;
    int order = row_compare(x, y);

    if (order != 0) {
        return order;
    }
    if (x->found_by != y->found_by) {
        return (int)x->found_by - (int)y->found_by;
    }
    return (x_index < y_index) - (x_index > y_index);
}

static void group_rows(struct merge *m)
{
    size_t n_rows = 0, rows_capacity = 0, capacity = 0;

    for (size_t i = 0; i < m->n_files; i++) {
        for (size_t k = 0; k < m->files[i]->n_rows; k++) {
            ARRAY_PUSH(m->sorted, n_rows, rows_capacity, &m->files[i]->rows[k]);
        }
    }
    if (n_rows > 0) {
        qsort(m->sorted, n_rows, sizeof(m->sorted[0]), compare_copies);
    }
    for (size_t i = 0; i < n_rows; i++) {
        if (i == 0 || row_compare(m->sorted[i - 1], m->sorted[i]) != 0) {
            ARRAY_PUSH(m->groups, m->n_groups, capacity,
                       (struct group){.copies = &m->sorted[i],
                                      .obsolete_at = INT64_MAX});
            m->table_start[m->sorted[i]->table + 1] = m->n_groups;
        }
        m->groups[m->n_groups - 1].n_copies++;
    }
    for (enum table_id t = 0; t < T_COUNT; t++) { /* a table may be empty */
        m->table_start[t + 1] = MAX(m->table_start[t + 1], m->table_start[t]);
    }
}

/*
 * A revision is the same on all members. So if r does not have its large value,
 * this returns a copy that has it, if there is one.
 */
static const struct row *with_value(const struct group *g, const struct row *r)
{
    for (size_t i = 0; r->lacks_value && i < g->n_copies; i++) {
        if (!g->copies[i]->lacks_value) {
            return g->copies[i];
        }
    }
    return r;
}

/* Puts the revisions of one key next to each other, the oldest first. */
static int compare_by_key(const void *a, const void *b)
{
    const struct row *x = (*(struct group *const *)a)->copies[0];
    const struct row *y = (*(struct group *const *)b)->copies[0];
    int order = slice_compare(x->name, y->name);

    return order != 0 ? order : row_compare(x, y);
}

/* Set m->newest, and obsolete_at. A put becomes obsolete with the next change
 * of its key, and a delete with the next revision. */
static void follow_keys(struct merge *m)
{
    size_t first = m->table_start[T_REVISIONS];
    size_t n = m->table_start[T_REVISIONS + 1] - first, capacity = 0;
    struct group **list = mem_alloc(n + 1, sizeof(list[0]));

    for (size_t i = 0; i < n; i++) {
        list[i] = &m->groups[first + i];
    }
    qsort(list, n, sizeof(list[0]), compare_by_key);
    for (size_t i = 0; i < n; i++) {
        const struct row *r = list[i]->copies[0];

        if (i + 1 < n && slice_equal(list[i + 1]->copies[0]->name, r->name)) {
            list[i]->obsolete_at = list[i + 1]->copies[0]->numbers[0];
        } else {
            ARRAY_PUSH(m->newest, m->n_newest, capacity,
                       with_value(list[i], r));
        }
        /* A forged row may have any revision, so this must not overflow. */
        if (r->is_delete) {
            list[i]->obsolete_at = MIN(r->numbers[0], INT64_MAX - 1) + 1;
        }
    }
    free(list);
}

void merge_init(struct merge *m, struct statefile *const *files, size_t n)
{
    *m = (struct merge){.files = files, .n_files = n};
    group_rows(m);
    follow_keys(m);
}

void merge_release(struct merge *m)
{
    free(m->groups);
    free(m->newest);
    free(m->sorted);
}

/* ---- fillings ------------------------------------------------------------ */

/* A filling selects at most one copy from each group that has no chosen row. */
struct filling {
    const struct statefile *donor; /* NULL: any file */
    enum found_by found_by; /* the least reliable method that is accepted */
    bool omits_obsolete;    /* the base has finished its compaction */
    bool is_only_for_gaps;  /* select rows only for groups with is_in_gap */
    uint64_t sum;           /* the sum of the checksums of the selected rows */
};

struct search {
    struct merge *merge;
    const struct changeset *state; /* the position of the base */
    /* For each table, the fillings that select a row. Their sums differ. */
    struct filling *fillings[T_COUNT];
    size_t n_fillings[T_COUNT];
    /* The combinations of fillings that were tried, up to TRIES_MAX. */
    int n_tries;
};

/* Returns true if the base has removed this revision, provided that it has
 * finished its compaction. A prefix that the base has lost is taken from
 * another file. */
static bool is_obsolete(const struct search *s, const struct group *g)
{
    const struct merge *m = s->merge;

    if (g->obsolete_at > s->state->compacted) {
        return false;
    }
    for (size_t i = m->table_start[T_RETENTION];
         i < m->table_start[T_RETENTION + 1]; i++) {
        const struct group *prefix = &m->groups[i];
        const struct row *r = prefix->chosen != nullptr ? prefix->chosen
                              : prefix->is_in_gap       ? prefix->copies[0]
                                                        : nullptr;

        if (r != nullptr && r->name.size > 0 &&
            slice_begins_with(g->copies[0]->name, r->name)) {
            return g->obsolete_at <= r->retained_from;
        }
    }
    return true;
}

/* Returns the row that the filling selects from this group, or NULL. */
static const struct row *select_row(const struct search *s,
                                    const struct group *g,
                                    const struct filling *f)
{
    const struct row *first = g->copies[0];
    /* This also leaves out the unfinished revisions of the base itself. */
    bool is_too_new =
        (first->table == T_REVISIONS || first->table == T_REVMETA) &&
        first->numbers[0] > s->state->revision;

    if (g->chosen != nullptr || is_too_new ||
        (f->is_only_for_gaps && !g->is_in_gap) ||
        (f->omits_obsolete && is_obsolete(s, g))) {
        return nullptr;
    }
    for (size_t i = 0; i < g->n_copies; i++) {
        const struct row *r = g->copies[i];

        if ((f->donor == nullptr || r->file == f->donor) &&
            r->found_by <= f->found_by) {
            return with_value(g, r);
        }
    }
    return nullptr;
}

/* Returns the sum of the rows that f selects from table t, and chooses them if
 * is_final. */
static uint64_t fill_table(struct search *s, enum table_id t,
                           const struct filling *f, bool is_final)
{
    struct merge *m = s->merge;
    uint64_t sum = 0;

    for (size_t i = m->table_start[t]; i < m->table_start[t + 1]; i++) {
        const struct row *r = select_row(s, &m->groups[i], f);

        if (r != nullptr) {
            sum += r->checksum;
            m->groups[i].chosen = is_final ? r : nullptr;
        }
    }
    return sum;
}

static void add_filling(struct search *s, enum table_id t, struct filling f)
{
    bool is_new;

    f.sum = fill_table(s, t, &f, false);
    is_new = f.sum != 0;
    for (size_t i = 0; i < s->n_fillings[t]; i++) {
        is_new &= s->fillings[t][i].sum != f.sum;
    }
    if (is_new) {
        ARRAY_APPEND(s->fillings[t], s->n_fillings[t], f);
    }
}

static void list_fillings(struct search *s, enum table_id t,
                          bool is_only_for_gaps)
{
    const struct merge *m = s->merge;
    struct filling f = {.is_only_for_gaps = is_only_for_gaps};

    for (size_t i = 0; i <= m->n_files; i++) {
        f.donor = i < m->n_files ? m->files[i] : nullptr;
        for (f.found_by = 0; f.found_by <= FOUND_BY_SEARCH; f.found_by++) {
            f.omits_obsolete = true;
            add_filling(s, t, f);
            f.omits_obsolete = false;
            add_filling(s, t, f);
        }
    }
}

/* Try table t and each later table without a filling, and with each of its
 * fillings. If a combination has the missing sum, its rows are chosen. */
static bool try_fillings(struct search *s, enum table_id t, uint64_t missing)
{
    if (s->n_tries == TRIES_MAX) {
        return false;
    }
    if (t == T_COUNT) {
        s->n_tries++;
        return missing == 0;
    }
    if (try_fillings(s, t + 1, missing)) {
        return true;
    }
    for (size_t i = 0; i < s->n_fillings[t]; i++) {
        const struct filling *f = &s->fillings[t][i];

        if (try_fillings(s, t + 1, missing - f->sum)) {
            uint64_t sum = fill_table(s, t, f, true);

            ASSERT(sum == f->sum);
            return true;
        }
    }
    return false;
}

static bool fill(struct search s, uint64_t missing, bool is_only_for_gaps)
{
    bool is_verified;

    for (enum table_id t = 0; t < T_COUNT; t++) {
        list_fillings(&s, t, is_only_for_gaps);
    }
    is_verified = try_fillings(&s, 0, missing);
    for (enum table_id t = 0; t < T_COUNT; t++) {
        free(s.fillings[t]);
    }
    return is_verified;
}

/* Forget the choice for an earlier base, and set is_in_gap in table t. */
static void mark_gaps(struct merge *m, enum table_id t,
                      const struct statefile *base)
{
    bool is_in_gap = base->ends_with_gap[t];

    for (size_t i = m->table_start[t + 1]; i > m->table_start[t]; i--) {
        struct group *g = &m->groups[i - 1];

        g->chosen = nullptr;
        g->is_in_gap = is_in_gap;
        for (size_t k = 0; k < g->n_copies; k++) {
            const struct row *r = g->copies[k];

            if (r->file == base && r->found_by == FOUND_BY_TREE) {
                is_in_gap = r->follows_gap;
            }
        }
    }
}

bool merge_prove(struct merge *m, const struct statefile *base)
{
    const struct filling own_rows = {.donor = base, .found_by = FOUND_BY_TREE};
    struct search s = {.merge = m, .state = &base->position.state};
    uint64_t missing = base->position.rows_sum;

    if (!base->position.is_known) {
        return false;
    }
    for (enum table_id t = 0; t < T_COUNT; t++) {
        mark_gaps(m, t, base);
        missing -= fill_table(&s, t, &own_rows, true);
    }
    /* A lost write leaves no visible gap, so whole tables are tried too. */
    return missing == 0 || fill(s, missing, true) || fill(s, missing, false);
}
