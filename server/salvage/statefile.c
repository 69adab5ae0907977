/*
 * statefile.c - turns the records of pages.h into rows, and checks each row.
 *
 * statefile_open() walks the tree of each table, and then scans the pages that
 * no tree leads to. Last it checks the large values, which are not in the rows
 * of their revisions, but in consecutive "parts" (statedb/largevalue.c).
 */
#include "server/salvage/statefile.h"

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/base/logger.h"
#include "server/state/level.h"

static_assert(PAGE_BYTES == STATEDB_PAGE_BYTES, "pages.c has another size");

/* The table value_parts is walked like the others, but has no enum table_id. */
#define T_PARTS T_COUNT

/* With auto-vacuum the root pages never move, and follow the order of the
 * schema in statedb/open.c. So the stored schema is not needed. */
static const struct {
    uint32_t root;
    bool has_rowid; /* the first column is NULL, and the rowid has its value */
} layouts[T_PARTS + 1] = {
    [T_REVISIONS] = {4, false},  [T_PARTS] = {5, true},
    [T_REVMETA] = {6, true},     [T_LEASES] = {7, true},
    [T_LEASE_TIMES] = {8, true}, [T_SLOTS] = {9, false},
    [T_AUTH] = {10, false},      [T_MEMBERS] = {11, false},
    [T_REMOVED] = {12, false},   [T_ALARMS] = {13, false},
    [T_GUARDS] = {14, false},    [T_LEVELS] = {15, true},
    [T_RETENTION] = {18, false},
};

/* The column of each field of a member. In all other tables, the columns have
 * the order of the fields. */
static const int member_columns[] = {0, 1, 5, 6, 2, 3, 4, 7};

/* These columns follow the fields of a row. Only a revision has more than the
 * first one. They are NULL unless its value is large. */
enum {
    AFTER_CHECKSUM,
    AFTER_FIRST_PART,
    AFTER_LAST_PART,
    AFTER_VALUE_SIZE,
    AFTER_HEAD_CHECKSUM,
};
static_assert(AFTER_HEAD_CHECKSUM == PART_COLUMNS, "the schema has changed");
static_assert(REVISION_COLUMNS + PART_COLUMNS <= PAGES_COLUMNS_MAX,
              "pages.h cannot decode a revision");

/* The columns of value_parts. The id is the rowid, so it is stored as NULL. */
enum { PART_ID, PART_BYTES, PART_N_COLUMNS };

struct part {
    int64_t id;
    struct cell cell;
    enum found_by found_by;
};

/* A row with all of its columns, but without a large value. */
struct decoded {
    struct changeset_row row;
    uint64_t checksum;
    /*
     * The row has a large value, which is stored in the rows that `parts`
     * identifies.
     */
    bool has_parts;
    struct parts parts;
};

int row_compare(const struct row *a, const struct row *b)
{
    if (a->table != b->table) {
        return a->table < b->table ? -1 : 1;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(a->numbers); i++) {
        if (a->numbers[i] != b->numbers[i]) {
            return a->numbers[i] < b->numbers[i] ? -1 : 1;
        }
    }
    return slice_compare(a->name, b->name);
}

/* ---- one row ------------------------------------------------------------- */

static void set_fields(const struct pages_record *r, enum table_id t,
                       struct changeset_row *row)
{
    const struct table *table = &statedb_tables[t];
    const struct changeset_field *fields = changeset_fields(table->kind);
    struct changeset_value values[CHANGESET_FIELDS_MAX] = {};

    for (int i = 0; i < table->n_columns; i++) {
        const struct pages_column *c =
            &r->columns[t == T_MEMBERS ? member_columns[i] : i];

        values[i].number = fields[i].type == FIELD_ID
                               ? (int64_t)position_parse_id(c->string)
                               : c->number;
        values[i].string = c->string;
    }
    if (layouts[t].has_rowid) {
        values[0].number = r->rowid;
    }
    changeset_set_values(row, table->kind, values);
    if (t == T_ALARMS) {
        row->alarm.is_active = true; /* only active alarms are stored */
    }
}

/* Returns true if the cell is a row of this table, with a valid checksum. A
 * large value is not checked here. */
static bool read_row(struct statefile *f, struct cell cell, enum table_id t,
                     struct decoded *d)
{
    int n_fields = statedb_tables[t].n_columns;
    int n_columns = n_fields + 1 + (t == T_REVISIONS ? PART_COLUMNS : 0);
    const struct pages_column *after = &f->record.columns[n_fields];

    if (cell.has_rowid != layouts[t].has_rowid ||
        !pages_read(f->pages, cell, &f->record) ||
        f->record.n_columns != (size_t)n_columns) {
        return false;
    }
    *d = (struct decoded){.checksum = (uint64_t)after[AFTER_CHECKSUM].number,
                          .has_parts = t == T_REVISIONS &&
                                       !after[AFTER_FIRST_PART].is_null};
    set_fields(&f->record, t, &d->row);
    if (!d->has_parts) {
        return d->checksum == (uint64_t)statedb_row_checksum(t, &d->row);
    }
    d->parts = (struct parts){.first = after[AFTER_FIRST_PART].number,
                              .last = after[AFTER_LAST_PART].number,
                              .size = after[AFTER_VALUE_SIZE].number};
    return after[AFTER_HEAD_CHECKSUM].number ==
           statedb_head_checksum(&d->row, d->parts);
}

/* ---- large values -------------------------------------------------------- */

/* Read a cell into f->part_record. Returns false unless it has the shape of a
 * part. A part has no checksum of its own. */
static bool read_part(struct statefile *f, struct cell cell)
{
    struct pages_record *r = &f->part_record;

    return cell.has_rowid && pages_read(f->pages, cell, r) &&
           r->n_columns == PART_N_COLUMNS && r->columns[PART_ID].is_null &&
           r->columns[PART_BYTES].string.size > 0;
}

static int compare_parts(const void *a, const void *b)
{
    const struct part *x = a, *y = b;

    if (x->id != y->id) {
        return x->id < y->id ? -1 : 1;
    }
    return (int)x->found_by - (int)y->found_by;
}

/* Returns the index of the first part that has at least this id. */
static size_t find_part(const struct statefile *f, int64_t id)
{
    size_t low = 0, high = f->n_parts;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (f->parts[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Join the parts in f->value. Where several parts have the same id, the first
 * n_skipped are passed over. Returns true if any id has a further part. */
static bool join_parts(struct statefile *f, struct parts parts,
                       size_t n_skipped)
{
    size_t i = find_part(f, parts.first);
    bool has_further = false;

    f->value.size = 0;
    while (i < f->n_parts && f->parts[i].id <= parts.last) {
        size_t n = 1;

        while (i + n < f->n_parts && f->parts[i + n].id == f->parts[i].id) {
            n++;
        }
        if (read_part(f, f->parts[i + MIN(n_skipped, n - 1)].cell)) {
            struct slice bytes = f->part_record.columns[PART_BYTES].string;

            buffer_append(&f->value, bytes.data, bytes.size);
        }
        has_further |= n_skipped + 1 < n;
        i += n;
    }
    return has_further;
}

/* Set the large value of d. Returns false if it is corrupt. An id may have
 * several parts, because corruption can change the id of an unrelated part. */
static bool read_value(struct statefile *f, struct decoded *d)
{
    bool has_further = true;

    for (size_t n_skipped = 0; has_further; n_skipped++) {
        has_further = join_parts(f, d->parts, n_skipped);
        d->row.kv.value = slice_of_buffer(&f->value);
        if (d->checksum ==
            (uint64_t)statedb_row_checksum(T_REVISIONS, &d->row)) {
            return true;
        }
    }
    return false;
}

/* ---- finding the rows ---------------------------------------------------- */

/* The context of the visitors below. */
struct walk {
    struct statefile *file;
    enum table_id table;
    bool is_in_gap; /* corruption was seen since the last row of the tree */
    bool is_corrupt[T_PARTS + 1];
    bool has_retention; /* a level was found that has the table retention */
};

static void set_primary_key(struct row *r, const struct changeset_row *row)
{
    const struct changeset_field *fields = changeset_fields(row->kind);
    struct changeset_value values[CHANGESET_FIELDS_MAX];
    struct slice name = {};

    ASSERT((size_t)statedb_tables[r->table].n_key <= ARRAY_LENGTH(r->numbers));
    (void)changeset_get_values(row, values);
    for (int i = 0; i < statedb_tables[r->table].n_key; i++) {
        if (fields[i].type == FIELD_NUMBER) {
            r->numbers[i] = values[i].number;
        } else if (fields[i].type == FIELD_ID) {
            /* Ids are stored as text, so SQLite orders them as unsigned
             * numbers. With the sign bit inverted, signed numbers have that
             * order. */
            r->numbers[i] = values[i].number ^ INT64_MIN;
        } else {
            name = values[i].string;
        }
    }
    r->name = arena_copy_slice(&r->file->names,
                               r->table == T_REVISIONS ? row->kv.key : name);
}

/* Add the cell as a row or part of w->table. Returns false if it is not one. */
static bool add_cell(struct walk *w, struct cell cell, enum found_by found_by)
{
    struct statefile *f = w->file;
    struct row r = {.table = w->table,
                    .file = f,
                    .cell = cell,
                    .found_by = found_by,
                    .follows_gap = w->is_in_gap};
    struct decoded d;

    if (w->table == T_PARTS) {
        if (!read_part(f, cell)) {
            return false;
        }
        ARRAY_PUSH(f->parts, f->n_parts, f->parts_capacity,
                   (struct part){f->part_record.rowid, cell, found_by});
        return true;
    }
    if (!read_row(f, cell, w->table, &d)) {
        return false;
    }
    set_primary_key(&r, &d.row);
    r.checksum = d.checksum;
    r.is_delete = w->table == T_REVISIONS && d.row.kv.deleted;
    r.retained_from = w->table == T_RETENTION ? d.row.retention.high : 0;
    w->has_retention |= w->table == T_LEVELS && d.row.level >= LEVEL_RETENTION;
    r.lacks_value = d.has_parts; /* until check_values() has read it */
    ARRAY_PUSH(f->rows, f->n_rows, f->rows_capacity, r);
    return true;
}

static void begin_gap(void *context)
{
    struct walk *w = context;

    w->is_in_gap = w->is_corrupt[w->table] = true;
}

static bool take_walked(void *context, struct cell cell, enum found_by found_by)
{
    struct walk *w = context;
    bool is_row = add_cell(w, cell, found_by);

    if (!is_row) {
        begin_gap(w);
    } else if (found_by == FOUND_BY_TREE) {
        w->is_in_gap = false;
    }
    return is_row;
}

/* The table of this cell is unknown, but a checksum includes the name of the
 * table. A table without corruption has all of its rows already, so any further
 * row of it was deleted. */
static bool take_scanned(void *context, struct cell cell,
                         enum found_by found_by)
{
    struct walk *w = context;

    for (w->table = 0; w->table <= T_PARTS; w->table++) {
        if (w->is_corrupt[w->table] && add_cell(w, cell, found_by)) {
            return true;
        }
    }
    return false;
}

static void find_rows(struct statefile *f)
{
    struct walk w = {.file = f};

    for (w.table = 0; w.table <= T_PARTS; w.table++) {
        w.is_in_gap = false;
        if (w.table != T_RETENTION || w.has_retention) {
            pages_walk(f->pages, layouts[w.table].root,
                       &(struct pages_visitor){take_walked, begin_gap, &w});
        } else if (w.is_corrupt[T_LEVELS]) {
            /* The root page may belong to another table, so only the scan
             * looks for these rows. */
            begin_gap(&w);
        }
        if (w.table != T_PARTS) {
            f->ends_with_gap[w.table] = w.is_in_gap;
        }
    }
    pages_scan(f->pages, &(struct pages_visitor){take_scanned, nullptr, &w});
}

static void check_values(struct statefile *f)
{
    if (f->n_parts > 0) {
        qsort(f->parts, f->n_parts, sizeof(f->parts[0]), compare_parts);
    }
    for (size_t i = 0; i < f->n_rows; i++) {
        struct row *r = &f->rows[i];
        struct decoded d;

        if (r->lacks_value && read_row(f, r->cell, r->table, &d)) {
            r->lacks_value = !read_value(f, &d);
        }
    }
}

struct statefile *statefile_open(int fd, int wal_fd, uint32_t n_frames)
{
    struct statefile *f = mem_alloc(1, sizeof(*f));

    f->pages = pages_open(fd, wal_fd, n_frames);
    arena_init(&f->names);
    position_read(&f->position, f->pages);
    find_rows(f);
    check_values(f);
    return f;
}

void statefile_close(struct statefile *f)
{
    position_release(&f->position);
    pages_close(f->pages);
    arena_release(&f->names);
    buffer_release(&f->record.bytes);
    buffer_release(&f->part_record.bytes);
    buffer_release(&f->value);
    free(f->parts);
    free(f->rows);
    free(f);
}

struct changeset_row statefile_read(const struct row *r)
{
    struct decoded d;

    if (!read_row(r->file, r->cell, r->table, &d) ||
        d.checksum != r->checksum ||
        (d.has_parts && !r->lacks_value && !read_value(r->file, &d))) {
        log_die("a row in table %s became corrupt between two reads; copy the "
                "files to a healthy disk, and try again",
                statedb_tables[r->table].name);
    }
    return d.row;
}
