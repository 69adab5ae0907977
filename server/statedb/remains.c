/*
 * remains.c - turns the records of pages.h into rows, and checks each of them.
 *
 * remains_open() walks the tree of each table, and then scans the pages that no
 * tree leads to. Last it checks the long values. A long value is not in the row
 * of its revision, but in consecutive "parts" of another table (parts.c).
 */
#include "server/statedb/remains.h"

#include <xxhash.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/statedb/internal.h"
#include "server/statedb/reader.h"

_Static_assert(PAGES_BYTES == STATEDB_PAGE_BYTES, "pages.c has another size");

/* The search for a wrong byte leaves out longer records, because its time grows
 * with the square of the size. */
#define CORRECTED_BYTES_MAX 1024
/* No request has a longer value. */
#define VALUE_BYTES_MAX (INT64_C(1) << 30)

#define PARTS_ROOT 5 /* the root page of the table value_parts */

/*
 * How SQLite stores each table. With auto-vacuum the root pages never move, and
 * follow the order of the schema in open.c. So the stored schema is not needed.
 */
static const struct layout {
    uint32_t root;
    bool has_rowid; /* the first column is NULL, and the rowid has its value */
} layouts[T_COUNT] = {
    [T_REVISIONS] = {4, false}, [T_STAMPS] = {6, true},
    [T_LEASES] = {7, true},     [T_LEASE_TIMES] = {8, true},
    [T_SLOTS] = {9, false},     [T_AUTH] = {10, false},
    [T_MEMBERS] = {11, false},  [T_REMOVED] = {12, false},
    [T_ALARMS] = {13, false},   [T_GUARDS] = {14, false},
    [T_LEVELS] = {15, true},
};

/* The column of each field of a member. In all other tables, the columns have
 * the order of the fields. */
static const int member_columns[] = {0, 1, 5, 6, 2, 3, 4, 7};

/* These columns follow the fields of a row. Only a revision has more than the
 * first one. They are NULL unless its value is long. */
enum {
    AFTER_CHECKSUM,
    AFTER_FIRST_PART,
    AFTER_LAST_PART,
    AFTER_VALUE_SIZE,
    AFTER_HEAD_CHECKSUM,
};
_Static_assert(AFTER_HEAD_CHECKSUM == PART_COLUMNS, "the schema has changed");
_Static_assert(REVISION_COLUMNS + PART_COLUMNS <= PAGES_COLUMNS_MAX,
               "pages.h cannot decode a revision");

/* The columns of value_parts. The id is the rowid, so it is stored as NULL. */
enum { PART_ID, PART_BYTES, PART_N_COLUMNS };

struct part_place {
    int64_t id;
    struct cell cell;
    enum found_by found_by;
};

/* The result is -1, 0 or 1, for qsort(). */
#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

int row_key_compare(const struct row_key *a, const struct row_key *b)
{
    if (a->kind != b->kind) {
        return COMPARE(a->kind, b->kind);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(a->numbers); i++) {
        if (a->numbers[i] != b->numbers[i]) {
            return COMPARE(a->numbers[i], b->numbers[i]);
        }
    }
    return slice_compare(a->name, b->name);
}

/* Returns T_COUNT if no table has rows of this kind. */
static enum table_id table_of(enum changeset_kind kind)
{
    enum table_id t = 0;

    while (t < T_COUNT && statedb_tables[t].kind != kind) {
        t++;
    }
    return t;
}

const char *remains_table_name(enum changeset_kind kind)
{
    enum table_id t = table_of(kind);

    return t < T_COUNT ? statedb_tables[t].name : NULL;
}

/* ---- one row ------------------------------------------------------------- */

/* A record that is read as a row of one table. */
struct stored_row {
    enum table_id table;
    const struct pages_record *record;
    /* The results of is_intact(). */
    struct changeset_row row; /* without a long value */
    uint64_t checksum;
    bool has_parts;
    struct parts parts;
};

uint64_t remains_hex(struct slice text)
{
    char digits[17] = "";

    if (text.size == sizeof(digits) - 1) {
        memcpy(digits, text.data, text.size);
    }
    return strtoull(digits, NULL, 16);
}

/* Fill s->row from the columns of the record. */
static void set_fields(struct stored_row *s)
{
    const struct table *t = &statedb_tables[s->table];
    const struct changeset_field *fields = changeset_fields(t->kind);
    struct changeset_value values[CHANGESET_FIELDS_MAX] = {0};

    ASSERT((size_t)t->n_columns < s->record->n_columns); /* see is_intact() */
    for (int i = 0; i < t->n_columns; i++) {
        int column = s->table == T_MEMBERS ? member_columns[i] : i;
        const struct pages_column *c = &s->record->columns[column];

        values[i].number = fields[i].type == FIELD_ID
                               ? (int64_t)remains_hex(c->string)
                               : c->number;
        values[i].string = c->string;
    }
    if (layouts[s->table].has_rowid) {
        values[0].number = s->record->rowid;
    }
    changeset_set_values(&s->row, t->kind, values);
    if (s->table == T_ALARMS) {
        s->row.alarm.is_active = true; /* only active alarms are stored */
    }
}

/* Is the decoded record a row of s->table, with the right checksum? A long
 * value is not checked here. */
static bool is_intact(void *stored_row)
{
    struct stored_row *s = stored_row;
    bool is_revision = s->table == T_REVISIONS;
    int n_fields = statedb_tables[s->table].n_columns;
    int n_stored = n_fields + 1 + (is_revision ? PART_COLUMNS : 0);
    const struct pages_column *after = &s->record->columns[n_fields];
    bool has_possible_size;

    if (s->record->n_columns != (size_t)n_stored) {
        return false;
    }
    set_fields(s);
    s->checksum = (uint64_t)after[AFTER_CHECKSUM].number;
    s->has_parts = is_revision && !after[AFTER_FIRST_PART].is_null;
    if (!s->has_parts) {
        return s->checksum == (uint64_t)statedb_row_checksum(s->table, &s->row);
    }
    s->parts = (struct parts){.first = after[AFTER_FIRST_PART].number,
                              .last = after[AFTER_LAST_PART].number,
                              .size = after[AFTER_VALUE_SIZE].number};
    has_possible_size = s->parts.size > 0 && s->parts.size <= VALUE_BYTES_MAX;
    return has_possible_size && after[AFTER_HEAD_CHECKSUM].number ==
                                    statedb_head_checksum(&s->row, s->parts);
}

/* A false match among 255 * CORRECTED_BYTES_MAX tries has a chance of 2^-46. */
bool remains_correct_one_byte(struct pages_record *record,
                              bool (*is_right)(void *context), void *context)
{
    if (record->bytes.size > CORRECTED_BYTES_MAX) {
        return false;
    }
    for (size_t i = 0; i < record->bytes.size; i++) {
        const uint8_t stored = record->bytes.data[i];

        for (int step = 1; step <= UINT8_MAX; step++) {
            record->bytes.data[i] = (uint8_t)(stored + step);
            if (pages_decode(record) && is_right(context)) {
                return true;
            }
        }
        record->bytes.data[i] = stored;
    }
    (void)pages_decode(record); /* the columns become as before too */
    return false;
}

/*
 * The rule "one wrong byte": a row that the tree leads to is corrected if one
 * other byte makes its checksum right. For example, one bit turns the user
 * "alice" into "alicd". Without the rule she would be lost.
 */
static bool read_row(struct remains_reader *reader, struct cell cell,
                     enum found_by found_by, struct stored_row *s)
{
    s->record = &reader->record;
    if (!pages_read(reader->pages, cell, &reader->record)) {
        return false;
    }
    if (pages_decode(&reader->record) && is_intact(s)) {
        return true;
    }
    return found_by == FOUND_BY_TREE &&
           remains_correct_one_byte(&reader->record, is_intact, s);
}

/* Returns false only if the disk returns other bytes than before. */
static bool read_again(const struct remnant *r, struct stored_row *s)
{
    s->table = table_of(r->key.kind);
    ASSERT(s->table < T_COUNT); /* the row was found as a row of this table */
    return read_row(r->file->reader, r->cell, r->found_by, s);
}

/* ---- long values --------------------------------------------------------- */

/* Read a cell into reader->part. Returns false unless it has the shape of a
 * part. A part has no checksum of its own. */
static bool read_part(struct remains_reader *reader, struct cell cell)
{
    struct pages_record *r = &reader->part;
    bool is_record =
        cell.has_rowid && pages_read(reader->pages, cell, r) && pages_decode(r);

    return is_record && r->n_columns == PART_N_COLUMNS &&
           r->columns[PART_ID].is_null &&
           r->columns[PART_BYTES].string.size > 0;
}

static int compare_parts(const void *a, const void *b)
{
    const struct part_place *x = a, *y = b;

    return x->id != y->id ? COMPARE(x->id, y->id)
                          : COMPARE(x->found_by, y->found_by);
}

/* Returns the part with this id that is most likely to be current, or NULL. */
static const struct part_place *find_part(const struct remains_reader *reader,
                                          int64_t id)
{
    size_t low = 0, high = reader->n_parts;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (reader->parts[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low == reader->n_parts || reader->parts[low].id != id) {
        return NULL;
    }
    return &reader->parts[low];
}

static void fill(struct buffer *b, size_t size, uint8_t byte)
{
    b->size = 0;
    buffer_reserve(b, size);
    memset(b->data, byte, size);
    b->size = size;
}

/*
 * Copy the part with this id into reader->value, from the offset `at` on.
 * Returns its size. A missing part stays doubtful zeros. It has the size with
 * which it was written, so that the parts after it keep their places.
 */
static size_t copy_part(struct remains_reader *reader, int64_t id, size_t at)
{
    const struct part_place *place = find_part(reader, id);
    const struct pages_record *r = &reader->part;
    size_t left = reader->value.size - at, size, start;
    struct slice part;

    if (place == NULL || !read_part(reader, place->cell)) {
        return statedb_next_part_bytes(left);
    }
    part = r->columns[PART_BYTES].string;
    start = (size_t)(part.data - r->bytes.data);
    size = MIN(part.size, left);
    memcpy(reader->value.data + at, part.data, size);
    memcpy(reader->doubts.data + at, r->doubts.data + start, size);
    return size;
}

/* Fill reader->value and reader->doubts as well as possible. */
static void read_value(struct remains_reader *reader, struct parts parts)
{
    size_t size = (size_t)parts.size;
    uint64_t id = (uint64_t)parts.first; /* unsigned, so that it may overflow */

    /* is_intact() has refused any other size. */
    ASSERT(parts.size > 0 && parts.size <= VALUE_BYTES_MAX);
    fill(&reader->value, size, 0);
    fill(&reader->doubts, size, true);
    for (size_t at = 0; at < size; id++) {
        size_t part_size = copy_part(reader, (int64_t)id, at);

        ASSERT(part_size > 0);
        at += part_size;
    }
}

static uint64_t checksum_with(struct changeset_row row, struct slice value)
{
    row.kv.value = value;
    return (uint64_t)statedb_row_checksum(T_REVISIONS, &row);
}

/* The rule "one wrong byte", for the checksum that covers a long value. */
static bool differ_in_at_most_one_byte(uint64_t a, uint64_t b)
{
    int n = 0;

    for (uint64_t bits = a ^ b; bits != 0; bits >>= 8) {
        n += (bits & 0xff) != 0;
    }
    return n <= 1;
}

/* Clear r->lacks_value if the file has the whole value. */
static void check_long_value(struct remnant *r)
{
    struct remains_reader *reader = r->file->reader;
    struct stored_row s;
    uint64_t checksum;

    ASSERT(r->key.kind == CHANGESET_KV && r->lacks_value);
    if (!read_again(r, &s) || !s.has_parts) {
        return;
    }
    read_value(reader, s.parts);
    checksum = checksum_with(s.row, slice_of_buffer(&reader->value));
    if (differ_in_at_most_one_byte(checksum, r->checksum)) {
        r->checksum = checksum;
        r->lacks_value = false;
    }
}

/* The number of copies that have this byte at this offset, without doubt. */
static size_t count_votes(struct remains_reader *const *copies, size_t n,
                          size_t at, uint8_t byte)
{
    size_t votes = 0;

    for (size_t i = 0; i < n; i++) {
        if (!copies[i]->doubts.data[at] && copies[i]->value.data[at] == byte) {
            votes++;
        }
    }
    return votes;
}

/* Returns the byte with the most votes. A tie goes to copies[favorite], or else
 * to the next copy after it. */
static uint8_t vote(struct remains_reader *const *copies, size_t n,
                    size_t favorite, size_t at)
{
    uint8_t winner = copies[favorite]->value.data[at];
    size_t most = 0;

    for (size_t i = 0; i < n; i++) {
        const struct remains_reader *copy = copies[(favorite + i) % n];
        uint8_t byte = copy->value.data[at];
        bool is_doubtful = copy->doubts.data[at] != 0;
        size_t votes = is_doubtful ? 0 : count_votes(copies, n, at, byte);

        if (votes > most) {
            winner = byte;
            most = votes;
        }
    }
    return winner;
}

/* Read the long value of r into its reader. Returns false unless it has this
 * size. */
static bool read_value_of_size(const struct remnant *r, int64_t size)
{
    struct stored_row s;

    if (!read_again(r, &s) || !s.has_parts || s.parts.size != size) {
        return false;
    }
    read_value(r->file->reader, s.parts);
    return true;
}

/*
 * The rule "vote on a value": if no member has a long value intact, they vote
 * on each byte, and the checksum decides whether the result is right. For
 * example, each of three members has lost another page of one value of 1 MB.
 * Each copy gets one turn to win the ties.
 *
 * wanted is the row of copies[0]. If the result is true, the reader of that
 * copy has the right value.
 */
static bool piece_together(const struct remnant *const *copies, size_t n,
                           const struct stored_row *wanted)
{
    struct remains_reader *own = copies[0]->file->reader;
    struct remains_reader **voters = mem_alloc(n, sizeof(voters[0]));
    struct buffer result = {0};
    size_t n_voters = 0;
    bool is_right = false;

    ASSERT(wanted->has_parts && wanted->record == &own->record);
    read_value(own, wanted->parts);
    voters[n_voters++] = own;
    for (size_t i = 1; i < n; i++) {
        if (read_value_of_size(copies[i], wanted->parts.size)) {
            voters[n_voters++] = copies[i]->file->reader;
            ASSERT(copies[i]->file->reader->value.size == own->value.size);
        }
    }
    fill(&result, own->value.size, 0);
    for (size_t favorite = 0; favorite < n_voters && !is_right; favorite++) {
        for (size_t at = 0; at < result.size; at++) {
            result.data[at] = vote(voters, n_voters, favorite, at);
        }
        is_right = checksum_with(wanted->row, slice_of_buffer(&result)) ==
                   copies[0]->checksum;
    }
    if (is_right) {
        memcpy(own->value.data, result.data, result.size);
    }
    buffer_release(&result);
    free(voters);
    return is_right;
}

enum remains_result remains_read(const struct remnant *const *copies, size_t n,
                                 struct changeset_row *row)
{
    const struct remnant *r = copies[0];
    struct remains_reader *reader = r->file->reader;
    struct stored_row s;

    ASSERT(n > 0);
    for (size_t i = 1; i < n; i++) {
        ASSERT(copies[i]->file != r->file); /* each needs its own buffers */
    }
    if (!read_again(r, &s)) {
        return REMAINS_UNREADABLE;
    }
    *row = s.row;
    if (!s.has_parts) {
        return s.checksum == r->checksum ? REMAINS_OK : REMAINS_UNREADABLE;
    }
    if (!r->lacks_value) {
        read_value(reader, s.parts);
    } else if (!piece_together(copies, n, &s)) {
        return REMAINS_LOST_VALUE;
    }
    row->kv.value = slice_of_buffer(&reader->value);
    return checksum_with(*row, row->kv.value) == r->checksum
               ? REMAINS_OK
               : REMAINS_UNREADABLE;
}

/* ---- finding the rows ---------------------------------------------------- */

/* The context of the visitors below. */
struct walk {
    struct remains *file;
    enum table_id table;
    /* The gap that would begin here. Its end is not known yet. */
    struct gap gap;
    bool is_in_gap;       /* damage was seen since the last certain row */
    bool is_out_of_order; /* a key was not above the key before it */
    enum found_by stray;  /* the found_by that a stray cell gets */
};

static struct row_key key_of(struct arena *names, const struct stored_row *s)
{
    const struct changeset_field *fields = changeset_fields(s->row.kind);
    struct changeset_value values[CHANGESET_FIELDS_MAX];
    struct row_key key = {.kind = s->row.kind};

    ASSERT((size_t)statedb_tables[s->table].n_key <= ARRAY_LENGTH(key.numbers));
    (void)changeset_get_values(&s->row, values);
    for (int i = 0; i < statedb_tables[s->table].n_key; i++) {
        if (fields[i].type == FIELD_NUMBER) {
            key.numbers[i] = values[i].number;
        } else if (fields[i].type == FIELD_ID) {
            /* Ids are stored as text, so SQLite orders them as unsigned
             * numbers. With the sign bit inverted, signed numbers have that
             * order. */
            key.numbers[i] = values[i].number ^ INT64_MIN;
        } else {
            key.name = arena_copy_slice(names, values[i].string);
        }
    }
    return key;
}

static struct row_key add_row(struct remains *file, const struct stored_row *s,
                              struct cell cell, enum found_by found_by)
{
    struct remnant r = {.key = key_of(&file->reader->names, s),
                        .checksum = s->checksum,
                        .file = file,
                        .cell = cell,
                        .found_by = found_by};

    if (s->table == T_REVISIONS) {
        r.is_delete = s->row.kv.deleted;
        r.lacks_value = s->has_parts; /* until check_long_value() */
        r.key_hash = XXH3_64bits(s->row.kv.key.data, s->row.kv.key.size);
    }
    ARRAY_PUSH(file->rows, file->n_rows, file->reader->rows_capacity, r);
    return r.key;
}

/* Returns false if the cell is not a part. */
static bool add_part(struct remains_reader *reader, struct cell cell,
                     enum found_by found_by)
{
    if (!read_part(reader, cell)) {
        return false;
    }
    ARRAY_PUSH(reader->parts, reader->n_parts, reader->parts_capacity,
               (struct part_place){reader->part.rowid, cell, found_by});
    return true;
}

static void begin_gap(void *context)
{
    struct walk *w = context;

    w->is_in_gap = true;
}

/* If a gap is open, end it before this key. NULL means the end of the table. */
static void end_gap(struct walk *w, const struct row_key *before)
{
    struct remains *file = w->file;

    if (!w->is_in_gap) {
        return;
    }
    if (before != NULL) {
        w->gap.before = *before;
    } else {
        w->gap.before = (struct row_key){.kind = w->gap.after.kind};
        w->gap.is_at_end = true;
    }
    ARRAY_PUSH(file->gaps, file->n_gaps, file->reader->gaps_capacity, w->gap);
    w->is_in_gap = false;
}

/* Only a row of a sound page is certainly in its place, so only such a row can
 * be the bound of a gap. */
static void pass_certain_row(struct walk *w, struct row_key key)
{
    bool is_first = w->gap.is_at_start;

    if (!is_first && row_key_compare(&key, &w->gap.after) <= 0) {
        w->is_out_of_order = true;
    }
    end_gap(w, &key);
    w->gap = (struct gap){.after = key};
}

static void take_listed_row(void *context, struct cell cell, bool is_page_sound)
{
    enum found_by by = is_page_sound ? FOUND_BY_TREE : FOUND_BY_DAMAGED_PAGE;
    struct walk *w = context;
    struct stored_row s = {.table = w->table};
    struct row_key key;

    if (!read_row(w->file->reader, cell, by, &s)) {
        begin_gap(w);
        return;
    }
    key = add_row(w->file, &s, cell, by);
    if (is_page_sound) {
        pass_certain_row(w, key);
    }
}

static void take_listed_part(void *context, struct cell cell,
                             bool is_page_sound)
{
    struct walk *w = context;

    /* A missing part shows in the checksum of its value. */
    (void)add_part(w->file->reader, cell,
                   is_page_sound ? FOUND_BY_TREE : FOUND_BY_DAMAGED_PAGE);
}

static bool take_stray_row(void *context, struct cell cell)
{
    struct walk *w = context;
    struct stored_row s = {.table = w->table};

    /* A stray cell is read as FOUND_BY_SEARCH, so that it is not corrected. */
    if (layouts[w->table].has_rowid != cell.has_rowid ||
        !read_row(w->file->reader, cell, FOUND_BY_SEARCH, &s)) {
        return false;
    }
    (void)add_row(w->file, &s, cell, w->stray);
    return true;
}

static bool take_stray_part(void *context, struct cell cell)
{
    struct walk *w = context;

    return add_part(w->file->reader, cell, w->stray);
}

/* The table of this cell is unknown. But a checksum includes the name of the
 * table, so at most one table fits. */
static bool take_any_stray(void *context, struct cell cell)
{
    struct walk *w = context;

    for (w->table = 0; w->table < T_COUNT; w->table++) {
        if (take_stray_row(w, cell)) {
            return true;
        }
    }
    return take_stray_part(w, cell);
}

/* If the keys are out of order, a pointer has led to a wrong page. Then rows
 * may be missing anywhere, so the whole table is one gap. Otherwise the bounds
 * of the gaps ascend. So gaps never overlap, which merge.c relies on. */
static void walk_table(struct remains *file, enum table_id t)
{
    const struct gap from_start = {.after.kind = statedb_tables[t].kind,
                                   .is_at_start = true};
    const size_t n_gaps_before = file->n_gaps;
    struct walk w = {
        .file = file, .table = t, .stray = FOUND_BY_SEARCH, .gap = from_start};

    pages_walk(file->reader->pages, layouts[t].root,
               &(struct pages_visitor){take_listed_row, take_stray_row,
                                       begin_gap, &w});
    if (w.is_out_of_order) {
        file->n_gaps = n_gaps_before;
        w.gap = from_start;
        begin_gap(&w);
    }
    end_gap(&w, NULL);
}

/* The gaps of this table are not recorded. */
static void walk_parts(struct remains *file)
{
    struct walk w = {.file = file, .stray = FOUND_BY_SEARCH};

    pages_walk(file->reader->pages, PARTS_ROOT,
               &(struct pages_visitor){take_listed_part, take_stray_part,
                                       begin_gap, &w});
}

/* A page in use that no walk has reached is usually below a damaged page. */
static void scan_other_pages(struct remains *file)
{
    struct walk w = {.file = file, .stray = FOUND_BY_DAMAGED_PAGE};

    pages_scan(file->reader->pages,
               &(struct pages_visitor){.stray = take_any_stray, .context = &w});
}

static void find_rows(struct remains *file)
{
    for (enum table_id t = 0; t < T_COUNT; t++) {
        walk_table(file, t);
    }
    walk_parts(file);
    scan_other_pages(file);
}

struct remains *remains_open(int fd, int wal_fd, uint32_t n_frames)
{
    struct remains *file = mem_alloc(1, sizeof(*file));
    struct remains_reader *reader = mem_alloc(1, sizeof(*reader));
    struct pages_header header;

    file->fd = fd;
    file->reader = reader;
    reader->pages = pages_open(fd, wal_fd, n_frames);
    header = pages_read_header(reader->pages);
    file->version = header.user_version;
    file->has_other_version = header.application_id == APPLICATION_ID &&
                              header.user_version != SCHEMA_VERSION;
    arena_init(&reader->names);
    position_collect(reader);
    find_rows(file);
    if (reader->n_parts > 0) {
        qsort(reader->parts, reader->n_parts, sizeof(reader->parts[0]),
              compare_parts);
    }
    for (size_t i = 0; i < file->n_rows; i++) {
        if (file->rows[i].lacks_value) {
            check_long_value(&file->rows[i]);
        }
    }
    return file;
}

void remains_close(struct remains *r)
{
    struct remains_reader *reader = r->reader;

    for (enum single_table t = 0; t < SINGLE_COUNT; t++) {
        for (size_t i = 0; i < reader->singles[t].n; i++) {
            pages_record_release(&reader->singles[t].records[i]);
        }
        free(reader->singles[t].records);
    }
    pages_close(reader->pages);
    arena_release(&reader->names);
    pages_record_release(&reader->record);
    pages_record_release(&reader->part);
    buffer_release(&reader->value);
    buffer_release(&reader->doubts);
    free(reader->parts);
    free(reader);
    free(r->rows);
    free(r->gaps);
    free(r);
}
