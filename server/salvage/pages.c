/*
 * pages.c - SQLite's file format, as far as a salvage needs it.
 *
 * A table is a b-tree of pages. A page has a header, the offsets of its cells,
 * and the cells. In a table WITHOUT ROWID the interior pages have rows too.
 *
 *     page   | header | offsets |  unused  | cell | free block | cell |
 *     cell   | child page | size | rowid | record ... | first overflow page |
 *
 * A record that is too long for its page continues in a chain of overflow
 * pages.
 *
 * SQLite does not erase what it deletes. So free pages, free blocks and unused
 * space have old rows, whose checksums are right. The pointer map tells which
 * pages are free, and has the parent of each other page.
 *
 * Any number in the file may be wrong. So the assertions here are only about
 * what this code has checked or computed itself.
 */
#include "server/salvage/pages.h"

#include <stdlib.h>
#include <string.h>

#define PAGE_NUMBER_BYTES 4

/* The header of a page in a tree begins with its type. Each name that ends with
 * _AT is the offset of a field, in bytes. */
#define TREE_FREE_BLOCK_AT 1 /* the offset of the first free block, or 0 */
#define TREE_N_CELLS_AT 3
#define TREE_CELLS_START_AT 5
#define TREE_FRAGMENTS_AT 7  /* bytes in holes too small for a free block */
#define TREE_LAST_CHILD_AT 8 /* only in an interior page */
#define LEAF_HEADER_BYTES 8
#define INTERIOR_HEADER_BYTES 12
#define OFFSET_BYTES 2
/* This is also the smallest size of a free block. */
#define CELL_BYTES_MIN 4

/*
 * An entry of the pointer map has the type of a page (enum page_use), followed
 * by its parent.
 */
#define MAP_ENTRY_BYTES 5
#define MAP_FIRST_PAGE 2
/* A page of the pointer map describes the pages up to the next such page. */
#define MAP_DISTANCE (PAGE_BYTES / MAP_ENTRY_BYTES + 1)

#define OVERFLOW_BYTES (PAGE_BYTES - PAGE_NUMBER_BYTES)

/* These limits are far above what pawl writes. They bound the work and the
 * memory that a wrong number can cause. */
#define PAGE_NUMBER_MAX (UINT32_C(1) << 26)
#define RECORD_BYTES_MAX (UINT64_C(1) << 30)
#define DEPTH_MAX 20

enum page_type {
    TYPE_INDEX_INTERIOR = 2,
    TYPE_TABLE_INTERIOR = 5,
    TYPE_INDEX_LEAF = 10,
    TYPE_TABLE_LEAF = 13,
};

/* The header of a record has a "serial type" for each column. The types 1 to 6
 * are integers. pawl does not use the other types that are not named here. */
enum serial_type {
    SERIAL_NULL = 0,
    SERIAL_ZERO = 8,
    SERIAL_ONE = 9,
    SERIAL_FIRST_STRING = 12, /* from here on, the type also has the size */
};

/* The use of a page, as the pointer map encodes it. */
enum page_use {
    USE_UNKNOWN, /* the entry of the map is corrupt */
    USE_ROOT,
    USE_FREE,
    USE_FIRST_OVERFLOW,
    USE_LATER_OVERFLOW,
    USE_CHILD,
};

struct page_info {
    uint32_t frame;  /* the newest frame with this page, from 1; 0: none */
    uint32_t parent; /* according to the pointer map */
    uint32_t chain;  /* the last chain that has used this page */
    uint8_t use;     /* enum page_use */
    bool is_reached; /* a walk through a B-tree has visited this page */
};

struct pages {
    int fd, wal_fd;
    uint32_t n_pages;
    struct page_info *info; /* by page number, which counts from 1 */
    uint32_t chain;         /* counts the overflow chains that were read */
    uint32_t cached;        /* the page in cache; 0: none */
    uint8_t cache[PAGE_BYTES];
};

/* Read one of SQLite's varints, and advance *at. Returns false if the varint
 * does not end within s. */
static bool take_varint(struct slice s, size_t *at, uint64_t *value)
{
    *value = 0;
    for (int n = 1; *at < s.size; n++) {
        uint8_t byte = s.data[(*at)++];

        if (n == 9) { /* this byte is always the last one, and has 8 bits */
            *value = *value << 8 | byte;
            return true;
        }
        *value = *value << 7 | (byte & 0x7f);
        if (byte < 0x80) {
            return true;
        }
    }
    return false;
}

static bool exists(const struct pages *p, uint32_t page)
{
    return page >= 1 && page <= p->n_pages;
}

static void read_page(const struct pages *p, uint32_t page, uint8_t *bytes)
{
    ASSERT(exists(p, page));
    if (p->info[page].frame != 0) {
        disk_read_frame(p->wal_fd, p->info[page].frame, bytes);
    } else {
        disk_read(p->fd, bytes, PAGE_BYTES, (uint64_t)(page - 1) * PAGE_BYTES);
    }
}

/*
 * Random bytes are hardly ever a valid entry, because its parent must be
 * consistent with its type.
 */
static void take_map_entry(struct pages *p, uint32_t page, const uint8_t *entry)
{
    uint8_t use = entry[0];
    uint32_t parent = disk_load32(entry + 1);
    bool is_valid = use == USE_ROOT || use == USE_FREE
                        ? parent == 0
                        : use <= USE_CHILD && exists(p, parent);

    if (is_valid) {
        p->info[page].use = use;
        p->info[page].parent = parent;
    }
}

static void read_pointer_map(struct pages *p)
{
    uint8_t map[PAGE_BYTES];

    for (uint32_t page = MAP_FIRST_PAGE; page <= p->n_pages; page++) {
        size_t slot = (page - MAP_FIRST_PAGE) % MAP_DISTANCE;

        if (slot == 0) {
            read_page(p, page, map);
            p->info[page].is_reached = true; /* it has no rows */
        } else {
            take_map_entry(p, page, map + (slot - 1) * MAP_ENTRY_BYTES);
        }
    }
}

struct pages *pages_open(int fd, int wal_fd, uint32_t n_frames)
{
    struct pages *p = mem_alloc(1, sizeof(*p));
    uint64_t n_in_file = (disk_file_size(fd) + PAGE_BYTES - 1) / PAGE_BYTES;

    p->fd = fd;
    p->wal_fd = wal_fd;
    /*
     * Each frame may add a page. A higher page number is taken for corruption.
     */
    p->n_pages = (uint32_t)MIN(n_in_file + n_frames, PAGE_NUMBER_MAX);
    p->info = mem_alloc((size_t)p->n_pages + 1, sizeof(p->info[0]));
    for (uint32_t i = 1; i <= n_frames; i++) {
        uint32_t page = disk_frame_page(wal_fd, i);

        if (exists(p, page)) {
            p->info[page].frame = i;
        }
    }
    read_pointer_map(p);
    return p;
}

void pages_close(struct pages *p)
{
    free(p->info);
    free(p);
}

/* ---- cells --------------------------------------------------------------- */

/* The offsets are within the page. */
struct cell_layout {
    uint64_t rowid;
    size_t size;       /* the size of the whole record */
    size_t start;      /* the start of the record */
    size_t local_size; /* the part of the record that is in this page */
    size_t end;        /* the end of the cell */
};

static bool has_overflow(const struct cell_layout *l)
{
    return l->local_size < l->size;
}

/* The number of bytes of a record that stay in its cell. The formula is from
 * "Cell Payload Overflow Pages". */
static size_t local_size(size_t size, bool has_rowid)
{
    const size_t least = (PAGE_BYTES - 12) * 32 / 255 - 23;
    size_t most =
        has_rowid ? PAGE_BYTES - 35 : (PAGE_BYTES - 12) * 64 / 255 - 23;
    size_t fitted;

    if (size <= most) {
        return size;
    }
    fitted = least + (size - least) % OVERFLOW_BYTES;
    return fitted <= most ? fitted : least;
}

/* Returns false if the cell would not end within the page. */
static bool measure_cell(const uint8_t *page, struct cell cell,
                         struct cell_layout *l)
{
    const struct slice bytes = {page, PAGE_BYTES};
    uint64_t size;

    *l = (struct cell_layout){.start = cell.offset};
    if (!take_varint(bytes, &l->start, &size) || size > RECORD_BYTES_MAX) {
        return false;
    }
    if (cell.has_rowid && !take_varint(bytes, &l->start, &l->rowid)) {
        return false;
    }
    l->size = (size_t)size;
    l->local_size = local_size(l->size, cell.has_rowid);
    ASSERT(l->local_size <= l->size);
    l->end = l->start + l->local_size;
    if (has_overflow(l)) {
        l->end += PAGE_NUMBER_BYTES; /* the number of the first overflow page */
    }
    return l->end <= PAGE_BYTES;
}

/* The size of a column with this serial type, or UINT64_MAX for a type that
 * pawl does not use. */
static uint64_t column_size(uint64_t type)
{
    static const uint64_t sizes[] = {0, 1, 2, 3, 4, 6, 8, UINT64_MAX, 0, 0};

    if (type >= SERIAL_FIRST_STRING) {
        return (type - SERIAL_FIRST_STRING) / 2;
    }
    return type < ARRAY_LENGTH(sizes) ? sizes[type] : UINT64_MAX;
}

/* A record begins with the size of its header, and then has the types. */
struct record_header {
    size_t size; /* the first column begins here */
    size_t n_columns;
    uint64_t types[PAGES_COLUMNS_MAX];
};

/*
 * Read the header from the first bytes of a record. Returns false unless it has
 * a column, and it and its columns have exactly record_size.
 */
static bool read_record_header(struct slice start, size_t record_size,
                               struct record_header *h)
{
    uint64_t header_size, columns_size = 0;
    size_t at = 0;

    if (!take_varint(start, &at, &header_size) || header_size > start.size) {
        return false;
    }
    h->size = (size_t)header_size;
    h->n_columns = 0;
    while (at < h->size && h->n_columns < PAGES_COLUMNS_MAX) {
        uint64_t type;

        /* The limit for each column keeps their sum from overflowing. */
        if (!take_varint((struct slice){start.data, h->size}, &at, &type) ||
            column_size(type) > record_size) {
            return false;
        }
        h->types[h->n_columns++] = type;
        columns_size += column_size(type);
    }
    return h->n_columns > 0 && at == h->size &&
           h->size + columns_size == record_size;
}

/* ---- the structure of a page --------------------------------------------- */

struct tree_page {
    uint32_t number;
    uint8_t bytes[PAGE_BYTES];    /* the first one is the type */
    uint8_t is_taken[PAGE_BYTES]; /* for each byte; see is_consistent() */
};

static bool is_interior(const struct tree_page *t)
{
    return t->bytes[0] == TYPE_INDEX_INTERIOR ||
           t->bytes[0] == TYPE_TABLE_INTERIOR;
}

static bool has_type(const struct tree_page *t)
{
    return is_interior(t) || t->bytes[0] == TYPE_INDEX_LEAF ||
           t->bytes[0] == TYPE_TABLE_LEAF;
}

/* The interior pages of a table with rowids have only children and rowids. */
static bool has_records(const struct tree_page *t)
{
    return t->bytes[0] != TYPE_TABLE_INTERIOR;
}

static size_t header_size(const struct tree_page *t)
{
    return is_interior(t) ? INTERIOR_HEADER_BYTES : LEAF_HEADER_BYTES;
}

/* The result is limited, so that all offsets of cells are within the page. */
static size_t count_cells(const struct tree_page *t)
{
    return MIN(disk_load16(t->bytes + TREE_N_CELLS_AT),
               (PAGE_BYTES - header_size(t)) / OFFSET_BYTES);
}

/* The offset of cell i. It may be impossible, unless the page is sound. */
static size_t cell_start(const struct tree_page *t, size_t i)
{
    ASSERT(i < count_cells(t));
    return disk_load16(t->bytes + header_size(t) + OFFSET_BYTES * i);
}

static bool is_possible_start(size_t start)
{
    return start > 0 && start + CELL_BYTES_MIN <= PAGE_BYTES;
}

/* In an interior page, a cell begins with the number of its child. */
static struct cell cell_at(const struct tree_page *t, size_t start)
{
    size_t offset = is_interior(t) ? start + PAGE_NUMBER_BYTES : start;

    ASSERT(has_records(t) && is_possible_start(start));
    return (struct cell){.page = t->number,
                         .offset = (uint16_t)offset,
                         .has_rowid = t->bytes[0] == TYPE_TABLE_LEAF};
}

/* Child i of a sound interior page. i may be the number of cells, because the
 * last child is in the header. */
static uint32_t child_at(const struct tree_page *t, size_t i)
{
    size_t at = i == count_cells(t) ? TREE_LAST_CHILD_AT : cell_start(t, i);

    ASSERT(is_interior(t) && is_possible_start(at));
    return disk_load32(t->bytes + at);
}

/* Returns false if no cell can begin at start, or if it would not end within
 * the page. */
static bool find_cell_end(const struct tree_page *t, size_t start, size_t *end)
{
    struct cell_layout l;

    if (!is_possible_start(start)) {
        return false;
    }
    if (!has_records(t)) {
        uint64_t rowid = 0; /* only its length matters */

        *end = start + PAGE_NUMBER_BYTES;
        return take_varint((struct slice){t->bytes, PAGE_BYTES}, end, &rowid);
    }
    if (!measure_cell(t->bytes, cell_at(t, start), &l)) {
        return false;
    }
    *end = l.end;
    return true;
}

/* Mark the bytes from start up to end as used, and add them to *n_taken.
 * Returns false if the range is empty, outside the page, or already taken. */
static bool take_range(struct tree_page *t, size_t start, size_t end,
                       size_t *n_taken)
{
    if (start >= end || end > PAGE_BYTES ||
        memchr(t->is_taken + start, 1, end - start) != nullptr) {
        return false;
    }
    memset(t->is_taken + start, 1, end - start);
    *n_taken += end - start;
    return true;
}

static bool take_cells(struct tree_page *t, size_t *n_taken)
{
    for (size_t i = 0; i < count_cells(t); i++) {
        size_t start = cell_start(t, i), end;

        if (!find_cell_end(t, start, &end) ||
            !take_range(t, start, end, n_taken)) {
            return false;
        }
    }
    return true;
}

/* A free block begins with the offset of the next one, and its own size. A loop
 * in this list fails at the block that is taken twice. */
static bool take_free_blocks(struct tree_page *t, size_t *n_taken)
{
    for (size_t at = disk_load16(t->bytes + TREE_FREE_BLOCK_AT); at != 0;
         at = disk_load16(t->bytes + at)) {
        if (!is_possible_start(at) ||
            !take_range(t, at, at + disk_load16(t->bytes + at + OFFSET_BYTES),
                        n_taken)) {
            return false;
        }
    }
    return true;
}

/*
 * A page is consistent if each of its bytes has exactly one use. For example,
 * if a wrong bit lowers the number of cells, the bytes of the last cells are
 * unaccounted for.
 */
static bool is_consistent(struct tree_page *t)
{
    size_t offsets_end = header_size(t) + OFFSET_BYTES * count_cells(t);
    size_t cells_start = disk_load16(t->bytes + TREE_CELLS_START_AT);
    size_t n_taken = t->bytes[TREE_FRAGMENTS_AT];

    memset(t->is_taken, 0, sizeof(t->is_taken));
    return has_type(t) && offsets_end <= cells_start &&
           take_range(t, 0, cells_start, &n_taken) && take_cells(t, &n_taken) &&
           take_free_blocks(t, &n_taken) && n_taken == PAGE_BYTES;
}

/* ---- finding cells ------------------------------------------------------- */

/* Offer the bytes at offset as a cell. If the visitor accepts them as a row,
 * the result is true, and *end is the end of the cell. */
static bool try_cell(const struct tree_page *t, size_t offset, bool has_rowid,
                     const struct pages_visitor *v, size_t *end)
{
    const struct cell cell = {t->number, (uint16_t)offset, has_rowid};
    struct cell_layout l;

    if (!measure_cell(t->bytes, cell, &l) ||
        !v->cell(v->context, cell, FOUND_BY_SEARCH)) {
        return false;
    }
    ASSERT(l.end > offset); /* so the search advances */
    *end = l.end;
    return true;
}

/* The offsets of a corrupt page may be lost, so try each possible offset. */
static void search_page(const struct tree_page *t,
                        const struct pages_visitor *v)
{
    for (size_t offset = 0; offset < PAGE_BYTES;) {
        size_t end;
        bool is_row = try_cell(t, offset, false, v, &end) ||
                      try_cell(t, offset, true, v, &end);

        offset = is_row ? end : offset + 1;
    }
}

static void visit_cell(const struct tree_page *t, size_t i,
                       enum found_by found_by, const struct pages_visitor *v)
{
    size_t start = cell_start(t, i);

    if (has_records(t) && is_possible_start(start)) {
        /* Only a search needs the result. */
        (void)v->cell(v->context, cell_at(t, start), found_by);
    }
}

/*
 * Visit the cells of a page that is corrupt, or whose position in its tree is
 * unknown. Its children are left to pages_scan().
 */
static void visit_orphan_page(struct tree_page *t,
                              const struct pages_visitor *v)
{
    for (size_t i = 0; i < count_cells(t); i++) {
        visit_cell(t, i, FOUND_BY_OFFSET, v);
    }
    if (!is_consistent(t)) {
        search_page(t, v);
    }
}

static bool is_unreached(const struct pages *p, uint32_t page)
{
    return exists(p, page) && !p->info[page].is_reached;
}

static void walk_page(struct pages *p, uint32_t page, int depth,
                      enum found_by found_by, const struct pages_visitor *v);

/* If the pointer map disagrees with the pointer, either may be wrong. A page of
 * another parent is left to that parent, or to pages_scan(). A page that is
 * marked as free is visited here, because pages_scan() would skip it. */
static void walk_child(struct pages *p, uint32_t parent, uint32_t child,
                       int depth, enum found_by found_by,
                       const struct pages_visitor *v)
{
    if (depth > DEPTH_MAX || !is_unreached(p, child)) {
        v->gap(v->context);
    } else if (p->info[child].use == USE_UNKNOWN ||
               p->info[child].parent == parent) {
        walk_page(p, child, depth, found_by, v);
    } else {
        v->gap(v->context);
        if (p->info[child].use == USE_FREE) {
            walk_page(p, child, depth, FOUND_BY_OFFSET, v);
        }
    }
}

static void walk_page(struct pages *p, uint32_t page, int depth,
                      enum found_by found_by, const struct pages_visitor *v)
{
    struct tree_page t = {.number = page};

    ASSERT(is_unreached(p, page) && depth <= DEPTH_MAX);
    p->info[page].is_reached = true;
    read_page(p, page, t.bytes);
    if (!is_consistent(&t)) {
        v->gap(v->context);
        visit_orphan_page(&t, v);
        return;
    }
    /* The keys of child i come before the key of cell i. */
    for (size_t i = 0; i <= count_cells(&t); i++) {
        if (is_interior(&t)) {
            walk_child(p, page, child_at(&t, i), depth + 1, found_by, v);
        }
        if (i < count_cells(&t)) {
            visit_cell(&t, i, found_by, v);
        }
    }
}

void pages_walk(struct pages *p, uint32_t root, const struct pages_visitor *v)
{
    if (is_unreached(p, root)) {
        walk_page(p, root, 0, FOUND_BY_TREE, v);
    } else {
        v->gap(v->context);
    }
}

/* An overflow page is never searched, because a client chooses its bytes. It
 * cannot begin with the type of a page, since it begins with a page number. */
void pages_scan(struct pages *p, const struct pages_visitor *v)
{
    for (uint32_t page = MAP_FIRST_PAGE; page <= p->n_pages; page++) {
        if (is_unreached(p, page) && p->info[page].use != USE_FREE) {
            struct tree_page t = {.number = page};

            read_page(p, page, t.bytes);
            if (p->info[page].use == USE_CHILD || has_type(&t)) {
                visit_orphan_page(&t, v);
            }
        }
    }
}

/* ---- records ------------------------------------------------------------- */

/*
 * Continue a record until it has this size, with the chain that begins at page.
 * Each overflow page begins with the number of the next one.
 *
 * Returns false if the chain ends too early, or has a loop. So the memory
 * depends on pages that exist, and not on a size that a client may have chosen.
 */
static bool append_overflow(struct pages *p, uint32_t page, size_t size,
                            struct buffer *record)
{
    uint8_t bytes[PAGE_BYTES];

    p->chain++;
    while (record->size < size) {
        if (!exists(p, page) || p->info[page].chain == p->chain) {
            return false;
        }
        p->info[page].chain = p->chain;
        read_page(p, page, bytes);
        buffer_append(record, bytes + PAGE_NUMBER_BYTES,
                      MIN(size - record->size, OVERFLOW_BYTES));
        page = disk_load32(bytes);
    }
    return true;
}

static struct pages_column decode_column(uint64_t type, const uint8_t *bytes)
{
    size_t size = (size_t)column_size(type);
    uint64_t number;

    if (type >= SERIAL_FIRST_STRING) {
        return (struct pages_column){.string = {bytes, size}};
    }
    if (type == SERIAL_NULL) {
        return (struct pages_column){.is_null = true};
    }
    if (type == SERIAL_ZERO || type == SERIAL_ONE) {
        return (struct pages_column){.number = type == SERIAL_ONE ? 1 : 0};
    }
    /* read_record_header() has rejected all other types but the integers. They
     * are signed and big-endian. */
    ASSERT(size >= 1 && size <= sizeof(number));
    number = bytes[0] >= 0x80 ? UINT64_MAX : 0;
    for (size_t i = 0; i < size; i++) {
        number = number << 8 | bytes[i];
    }
    return (struct pages_column){.number = (int64_t)number};
}

bool pages_read(struct pages *p, struct cell cell, struct pages_record *r)
{
    struct record_header h;
    struct cell_layout l;
    size_t at;

    if (p->cached != cell.page) {
        read_page(p, cell.page, p->cache);
        p->cached = cell.page;
    }
    r->bytes.size = r->n_columns = 0;
    if (!measure_cell(p->cache, cell, &l) ||
        !read_record_header((struct slice){p->cache + l.start, l.local_size},
                            l.size, &h)) {
        return false;
    }
    buffer_append(&r->bytes, p->cache + l.start, l.local_size);
    if (has_overflow(&l) &&
        !append_overflow(p, disk_load32(p->cache + l.end - PAGE_NUMBER_BYTES),
                         l.size, &r->bytes)) {
        return false;
    }
    r->rowid = (int64_t)l.rowid;
    r->n_columns = h.n_columns;
    at = h.size;
    for (size_t i = 0; i < h.n_columns; i++) {
        r->columns[i] = decode_column(h.types[i], r->bytes.data + at);
        at += (size_t)column_size(h.types[i]);
    }
    ASSERT(at == r->bytes.size); /* read_record_header() has checked the sum */
    return true;
}
