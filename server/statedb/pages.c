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
 * pages are free. It also has the parent of each page, so it is a second copy
 * of each pointer between pages.
 *
 * Any number in the file may be wrong. So the assertions here are only about
 * what this code has checked or computed itself.
 */
#include "server/statedb/pages.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "server/base/diskread.h"

#define SECTOR_BYTES 512

#define PAGE_NUMBER_BYTES 4

/* Each name that ends with _AT is the offset of a field, in bytes. */
#define FILE_USER_VERSION_AT 60
#define FILE_APPLICATION_ID_AT 68

/* The magic number tells the byte order of the checksums. */
#define WAL_MAGIC_LITTLE_ENDIAN 0x377f0682
#define WAL_MAGIC_BIG_ENDIAN 0x377f0683
#define WAL_SALTS_AT 16
#define WAL_CHECKSUM_AT 24
#define WAL_HEADER_BYTES 32
#define SALTS_BYTES 8

/* The header of a frame begins with the number of its page. */
#define FRAME_COMMIT_AT 4 /* not 0 in the last frame of a transaction */
#define FRAME_SALTS_AT 8
#define FRAME_CHECKSUM_AT 16
#define FRAME_HEADER_BYTES 24
#define FRAME_BYTES (FRAME_HEADER_BYTES + PAGES_BYTES)

/* The header of a page in a tree begins with its type. */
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

/* An entry of the pointer map has the use of a page, and then its parent. */
#define MAP_ENTRY_BYTES 5
#define MAP_FIRST_PAGE 2
/* A page of the pointer map describes the pages up to the next such page. */
#define MAP_DISTANCE (PAGES_BYTES / MAP_ENTRY_BYTES + 1)

#define OVERFLOW_BYTES (PAGES_BYTES - PAGE_NUMBER_BYTES)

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
    USE_UNKNOWN, /* the entry of the map is damaged */
    USE_ROOT,
    USE_FREE,
    USE_FIRST_OVERFLOW,
    USE_LATER_OVERFLOW,
    USE_CHILD,
};

struct page_info {
    uint32_t frame;  /* the newest frame with this page, from 1; 0: none */
    uint32_t parent; /* by the pointer map */
    uint32_t next_overflow; /* by the pointer map; 0: none */
    uint32_t chain;         /* the last chain that has used this page */
    uint8_t use;            /* enum page_use */
    bool is_reached;
};

struct pages {
    int fd, wal_fd;
    uint32_t n_pages;
    struct page_info *info; /* by page number, which counts from 1 */
    uint32_t chain;         /* counts the overflow chains that were read */
    uint32_t cached;        /* the page in cache; 0: none */
    uint8_t cache[PAGES_BYTES];
};

static uint32_t load16(const uint8_t *b)
{
    return (uint32_t)b[0] << 8 | b[1];
}

static uint32_t load32(const uint8_t *b)
{
    return load16(b) << 16 | load16(b + 2);
}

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

static uint64_t size_of_file(int fd)
{
    struct stat st;

    return fd >= 0 && fstat(fd, &st) == 0 ? (uint64_t)st.st_size : 0;
}

void pages_read_bytes(int fd, uint8_t *bytes, size_t size, uint64_t offset)
{
    if (diskread_at(fd, bytes, size, (off64_t)offset) == (ssize_t)size) {
        return;
    }
    /* Read each sector on its own, so that a bad one costs no other. */
    memset(bytes, 0, size);
    for (size_t at = 0, n; at < size; at += n) {
        n = MIN(size - at, SECTOR_BYTES - (offset + at) % SECTOR_BYTES);
        if (diskread_at(fd, bytes + at, n, (off64_t)(offset + at)) == 0) {
            return; /* the file ends here */
        }
    }
}

/* ---- the WAL ------------------------------------------------------------- */

/* Frames count from 1. */
static uint64_t frame_offset(uint32_t frame)
{
    ASSERT(frame > 0);
    return WAL_HEADER_BYTES + (uint64_t)(frame - 1) * FRAME_BYTES;
}

/* SQLite's running checksum of a WAL: see "Checksum Algorithm". */
struct wal_sum {
    bool is_big_endian;
    uint32_t first, second;
};

static void add_to_sum(struct wal_sum *s, const uint8_t *bytes, size_t size)
{
    ASSERT(size % 8 == 0);
    for (size_t at = 0; at < size; at += 8) {
        uint32_t w[2];

        memcpy(w, bytes + at, sizeof(w));
        s->first +=
            (s->is_big_endian ? be32toh(w[0]) : le32toh(w[0])) + s->second;
        s->second +=
            (s->is_big_endian ? be32toh(w[1]) : le32toh(w[1])) + s->first;
    }
}

/* Compare the sum with the stored one, and continue with the stored one. So a
 * bad frame does not make the frames after it bad. */
static bool check_sum(struct wal_sum *s, const uint8_t *stored)
{
    bool ok = s->first == load32(stored) && s->second == load32(stored + 4);

    s->first = load32(stored);
    s->second = load32(stored + 4);
    return ok;
}

/* Start the sum with the header of the WAL. Returns false if it is damaged. */
static bool check_wal_header(struct wal_sum *s, const uint8_t *header)
{
    uint32_t magic = load32(header);
    bool has_magic =
        magic == WAL_MAGIC_LITTLE_ENDIAN || magic == WAL_MAGIC_BIG_ENDIAN;

    *s = (struct wal_sum){.is_big_endian = magic == WAL_MAGIC_BIG_ENDIAN};
    add_to_sum(s, header, WAL_CHECKSUM_AT);
    return check_sum(s, header + WAL_CHECKSUM_AT) && has_magic;
}

/* Continue the sum with a frame. Returns false if its checksum is wrong. */
static bool check_frame(struct wal_sum *s, const uint8_t *frame)
{
    add_to_sum(s, frame, FRAME_SALTS_AT);
    add_to_sum(s, frame + FRAME_HEADER_BYTES, PAGES_BYTES);
    return check_sum(s, frame + FRAME_CHECKSUM_AT);
}

/* The salts are two numbers that change with each restart of the WAL. A frame
 * with other salts than the header is left over from before the restart. */
static bool is_current_frame(const uint8_t *frame, const uint8_t *salts)
{
    bool has_page = load32(frame) != 0;

    return has_page && memcmp(frame + FRAME_SALTS_AT, salts, SALTS_BYTES) == 0;
}

struct wal_survey pages_survey_wal(int wal_fd)
{
    uint64_t size = size_of_file(wal_fd);
    uint8_t header[WAL_HEADER_BYTES], frame[FRAME_BYTES];
    uint8_t *salts = header + WAL_SALTS_AT;
    struct wal_survey w = {0};
    struct wal_sum sum;
    bool are_all_good;

    if (size < WAL_HEADER_BYTES) {
        return w;
    }
    w.is_truncated = (size - WAL_HEADER_BYTES) % FRAME_BYTES != 0;
    pages_read_bytes(wal_fd, header, sizeof(header), 0);
    w.has_header = check_wal_header(&sum, header);
    if (!w.has_header) {
        /* Frame 2 has the salts too, and is in another sector. */
        pages_read_bytes(wal_fd, salts, SALTS_BYTES,
                         frame_offset(2) + FRAME_SALTS_AT);
    }
    are_all_good = w.has_header;
    for (uint32_t i = 1; frame_offset(i) + FRAME_BYTES <= size; i++) {
        pages_read_bytes(wal_fd, frame, sizeof(frame), frame_offset(i));
        are_all_good &= check_frame(&sum, frame);
        if (!is_current_frame(frame, salts)) {
            are_all_good = false; /* it is damage if a current frame follows */
            continue;
        }
        w.n_frames = i;
        w.has_bad_frame = !are_all_good;
        if (load32(frame + FRAME_COMMIT_AT) != 0) {
            w.n_committed = i;
            if (are_all_good) {
                w.n_valid = i;
            }
        }
    }
    ASSERT(w.n_valid <= w.n_committed && w.n_committed <= w.n_frames);
    return w;
}

/* ---- pages --------------------------------------------------------------- */

static bool exists(const struct pages *p, uint32_t page)
{
    return page >= 1 && page <= p->n_pages;
}

static void read_page(const struct pages *p, uint32_t page, uint8_t *bytes)
{
    if (!exists(p, page)) {
        memset(bytes, 0, PAGES_BYTES);
    } else if (p->info[page].frame != 0) {
        pages_read_bytes(p->wal_fd, bytes, PAGES_BYTES,
                         frame_offset(p->info[page].frame) +
                             FRAME_HEADER_BYTES);
    } else {
        pages_read_bytes(p->fd, bytes, PAGES_BYTES,
                         (uint64_t)(page - 1) * PAGES_BYTES);
    }
}

/* Random bytes are hardly ever a valid entry, because its parent must fit. */
static bool is_valid_map_entry(const struct pages *p, uint8_t use,
                               uint32_t parent)
{
    if (use == USE_ROOT || use == USE_FREE) {
        return parent == 0;
    }
    return use <= USE_CHILD && exists(p, parent);
}

static void take_map_entry(struct pages *p, uint32_t page, const uint8_t *entry)
{
    uint8_t use = entry[0];
    uint32_t parent = load32(entry + 1);

    ASSERT(exists(p, page));
    if (!is_valid_map_entry(p, use, parent)) {
        return;
    }
    p->info[page].use = use;
    p->info[page].parent = parent;
    if (use == USE_LATER_OVERFLOW) { /* its parent is the page before it */
        p->info[parent].next_overflow = page;
    }
}

static void read_pointer_map(struct pages *p)
{
    uint8_t map[PAGES_BYTES];

    for (uint32_t page = MAP_FIRST_PAGE; page <= p->n_pages; page++) {
        size_t place = (page - MAP_FIRST_PAGE) % MAP_DISTANCE;

        if (place == 0) {
            read_page(p, page, map);
            p->info[page].is_reached = true; /* it has no rows */
        } else {
            take_map_entry(p, page, map + (place - 1) * MAP_ENTRY_BYTES);
        }
    }
}

struct pages *pages_open(int fd, int wal_fd, uint32_t n_frames)
{
    struct pages *p = mem_alloc(1, sizeof(*p));
    uint64_t n_in_file = (size_of_file(fd) + PAGES_BYTES - 1) / PAGES_BYTES;

    p->fd = fd;
    p->wal_fd = wal_fd;
    /* Each frame may add a page. A higher page number is taken for damage. */
    p->n_pages = (uint32_t)MIN(n_in_file + n_frames, PAGE_NUMBER_MAX);
    p->info = mem_alloc((size_t)p->n_pages + 1, sizeof(p->info[0]));
    for (uint32_t i = 1; i <= n_frames; i++) {
        uint8_t number[PAGE_NUMBER_BYTES];
        uint32_t page;

        pages_read_bytes(wal_fd, number, sizeof(number), frame_offset(i));
        page = load32(number);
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

struct pages_header pages_read_header(const struct pages *p)
{
    uint8_t bytes[PAGES_BYTES];

    read_page(p, 1, bytes);
    return (struct pages_header){
        .application_id = load32(bytes + FILE_APPLICATION_ID_AT),
        .user_version = load32(bytes + FILE_USER_VERSION_AT)};
}

/* ---- cells --------------------------------------------------------------- */

/* The offsets are within the page. */
struct cell_layout {
    uint64_t rowid;
    size_t size;       /* of the whole record */
    size_t start;      /* of the record */
    size_t local_size; /* the part of the record that is in this page */
    size_t end;        /* of the cell */
};

static bool has_overflow(const struct cell_layout *l)
{
    return l->local_size < l->size;
}

/* The number of bytes of a record that stay in its cell. The formula is from
 * "Cell Payload Overflow Pages". */
static size_t local_size(size_t size, bool has_rowid)
{
    const size_t least = (PAGES_BYTES - 12) * 32 / 255 - 23;
    size_t most =
        has_rowid ? PAGES_BYTES - 35 : (PAGES_BYTES - 12) * 64 / 255 - 23;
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
    const struct slice bytes = {page, PAGES_BYTES};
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
        l->end += PAGE_NUMBER_BYTES; /* of the first overflow page */
    }
    return l->end <= PAGES_BYTES;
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

static bool has_valid_header(const uint8_t *page, const struct cell_layout *l)
{
    struct record_header h;

    ASSERT(l->start + l->local_size <= PAGES_BYTES); /* see measure_cell() */
    return read_record_header((struct slice){page + l->start, l->local_size},
                              l->size, &h);
}

/* ---- the structure of a page --------------------------------------------- */

struct tree_page {
    uint32_t number;
    enum page_type type; /* see find_type(); it may differ from bytes[0] */
    uint8_t bytes[PAGES_BYTES];
    uint8_t is_taken[PAGES_BYTES]; /* for each byte; see is_sound() */
};

static bool is_type(unsigned type)
{
    return type == TYPE_INDEX_INTERIOR || type == TYPE_TABLE_INTERIOR ||
           type == TYPE_INDEX_LEAF || type == TYPE_TABLE_LEAF;
}

static bool is_interior(const struct tree_page *t)
{
    return t->type == TYPE_INDEX_INTERIOR || t->type == TYPE_TABLE_INTERIOR;
}

/* The interior pages of a table with rowids have only children and rowids. */
static bool has_records(const struct tree_page *t)
{
    return t->type != TYPE_TABLE_INTERIOR;
}

static size_t header_size(const struct tree_page *t)
{
    return is_interior(t) ? INTERIOR_HEADER_BYTES : LEAF_HEADER_BYTES;
}

/* The result is limited, so that all offsets of cells are within the page. */
static size_t count_cells(const struct tree_page *t)
{
    return MIN(load16(t->bytes + TREE_N_CELLS_AT),
               (PAGES_BYTES - header_size(t)) / OFFSET_BYTES);
}

/* The offset of cell i. It may be impossible, unless the page is sound. */
static size_t cell_start(const struct tree_page *t, size_t i)
{
    ASSERT(i < count_cells(t));
    return load16(t->bytes + header_size(t) + OFFSET_BYTES * i);
}

static bool is_possible_start(size_t start)
{
    return start > 0 && start + CELL_BYTES_MIN <= PAGES_BYTES;
}

/* In an interior page, a cell begins with the number of its child. */
static struct cell cell_at(const struct tree_page *t, size_t start)
{
    size_t offset = is_interior(t) ? start + PAGE_NUMBER_BYTES : start;

    ASSERT(has_records(t) && is_possible_start(start));
    return (struct cell){.page = t->number,
                         .offset = (uint16_t)offset,
                         .has_rowid = t->type == TYPE_TABLE_LEAF};
}

/* Child i of a sound interior page. i may be the number of cells, because the
 * last child is in the header. */
static uint32_t child_at(const struct tree_page *t, size_t i)
{
    size_t at = i == count_cells(t) ? TREE_LAST_CHILD_AT : cell_start(t, i);

    ASSERT(is_interior(t) && is_possible_start(at));
    return load32(t->bytes + at);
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
        return take_varint((struct slice){t->bytes, PAGES_BYTES}, end, &rowid);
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
    if (start >= end || end > PAGES_BYTES ||
        memchr(t->is_taken + start, 1, end - start) != NULL) {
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
    for (size_t at = load16(t->bytes + TREE_FREE_BLOCK_AT); at != 0;
         at = load16(t->bytes + at)) {
        if (!is_possible_start(at) ||
            !take_range(t, at, at + load16(t->bytes + at + OFFSET_BYTES),
                        n_taken)) {
            return false;
        }
    }
    return true;
}

/*
 * A page is sound if each of its bytes has exactly one use. For example, if a
 * wrong bit lowers the number of cells, the bytes of the last cells have none.
 */
static bool is_sound(struct tree_page *t)
{
    size_t offsets_end = header_size(t) + OFFSET_BYTES * count_cells(t);
    size_t cells_start = load16(t->bytes + TREE_CELLS_START_AT);
    size_t n_taken = t->bytes[TREE_FRAGMENTS_AT];

    memset(t->is_taken, 0, sizeof(t->is_taken));
    if (offsets_end > cells_start || !take_range(t, 0, cells_start, &n_taken)) {
        return false;
    }
    return take_cells(t, &n_taken) && take_free_blocks(t, &n_taken) &&
           n_taken == PAGES_BYTES;
}

/* Set t->type, and return true if the page is sound. The type may be damaged
 * too, so each type is tried. */
static bool find_type(struct tree_page *t)
{
    const unsigned types[] = {t->bytes[0], TYPE_TABLE_LEAF, TYPE_INDEX_LEAF,
                              TYPE_INDEX_INTERIOR, TYPE_TABLE_INTERIOR};

    for (size_t i = 0; i < ARRAY_LENGTH(types); i++) {
        t->type = (enum page_type)types[i];
        if (is_type(types[i]) && is_sound(t)) {
            return true;
        }
    }
    /* If the stored type is garbage, assume a leaf without rowids. */
    t->type = is_type(types[0]) ? (enum page_type)types[0] : TYPE_INDEX_LEAF;
    return false;
}

/* ---- finding cells ------------------------------------------------------- */

/* Offer the bytes at offset as a stray cell. If the visitor takes them for a
 * row, the result is true, and *end is the end of the cell. */
static bool try_cell(const struct tree_page *t, size_t offset, bool has_rowid,
                     const struct pages_visitor *v, size_t *end)
{
    const struct cell cell = {t->number, (uint16_t)offset, has_rowid};
    struct cell_layout l;
    bool looks_like_cell =
        measure_cell(t->bytes, cell, &l) && has_valid_header(t->bytes, &l);

    if (!looks_like_cell || !v->stray(v->context, cell)) {
        return false;
    }
    ASSERT(l.end > offset); /* so the search advances */
    *end = l.end;
    return true;
}

/* The offsets of a damaged page may be lost, so try each possible offset. */
static void search_page(const struct tree_page *t,
                        const struct pages_visitor *v)
{
    for (size_t offset = 0; offset < PAGES_BYTES;) {
        size_t end;
        bool is_row = try_cell(t, offset, false, v, &end) ||
                      try_cell(t, offset, true, v, &end);

        offset = is_row ? end : offset + 1;
    }
}

/* Do two pointers of a sound interior page lead to one child? The pointer map
 * cannot show this damage, because the child does have this parent. */
static bool has_child_twice(const struct tree_page *t)
{
    for (size_t i = 1; i <= count_cells(t); i++) {
        uint32_t child = child_at(t, i);

        for (size_t k = 0; k < i; k++) {
            if (child_at(t, k) == child) {
                return true;
            }
        }
    }
    return false;
}

/*
 * Read the page t->number, and offer its cells as strays. Returns true if it is
 * a sound page of a tree.
 *
 * An overflow page is never searched, because a client chooses its bytes. It
 * cannot begin with the type of a page, since it begins with a page number.
 */
static bool scan_page(struct pages *p, struct tree_page *t,
                      const struct pages_visitor *v)
{
    bool may_be_in_tree;

    ASSERT(exists(p, t->number));
    read_page(p, t->number, t->bytes);
    may_be_in_tree =
        p->info[t->number].use == USE_CHILD || is_type(t->bytes[0]);
    if (!may_be_in_tree) {
        return false;
    }
    if (!find_type(t)) {
        search_page(t, v);
        return false;
    }
    if (has_records(t)) {
        for (size_t i = 0; i < count_cells(t); i++) {
            /* The page is sound, so nothing depends on the answer. */
            (void)v->stray(v->context, cell_at(t, cell_start(t, i)));
        }
    }
    return true;
}

/* Is this a page of the file that no walk has visited yet? */
static bool is_unreached(const struct pages *p, uint32_t page)
{
    return exists(p, page) && !p->info[page].is_reached;
}

/* If a sound page points to a free page, either the pointer or the map is
 * wrong. So the rows there may be current, but pages_scan() would leave them
 * out. */
static void scan_if_free(struct pages *p, uint32_t page, int depth,
                         const struct pages_visitor *v)
{
    struct tree_page t = {.number = page};

    if (depth > DEPTH_MAX || !is_unreached(p, page) ||
        p->info[page].use != USE_FREE) {
        return;
    }
    p->info[page].is_reached = true;
    if (scan_page(p, &t, v) && is_interior(&t)) {
        for (size_t i = 0; i <= count_cells(&t); i++) {
            scan_if_free(p, child_at(&t, i), depth + 1, v);
        }
    }
}

/* A wrong pointer may lead to a free page, or to a page of another parent. The
 * pointer map shows that, unless it is damaged too. */
static bool may_be_child(const struct pages *p, uint32_t page, uint32_t parent)
{
    if (!is_unreached(p, page)) {
        return false;
    }
    return p->info[page].use == USE_UNKNOWN || p->info[page].parent == parent;
}

static void walk_page(struct pages *p, uint32_t page, int depth,
                      const struct pages_visitor *v);

static void walk_child(struct pages *p, const struct tree_page *parent,
                       size_t i, int depth, const struct pages_visitor *v)
{
    uint32_t child = child_at(parent, i);

    if (depth < DEPTH_MAX && may_be_child(p, child, parent->number)) {
        walk_page(p, child, depth + 1, v);
    } else {
        v->gap(v->context);
        scan_if_free(p, child, depth + 1, v);
    }
}

static void list_cell(const struct tree_page *t, size_t i, bool is_page_sound,
                      const struct pages_visitor *v)
{
    size_t start = cell_start(t, i);

    if (has_records(t) && is_possible_start(start)) {
        v->listed(v->context, cell_at(t, start), is_page_sound);
    }
}

/* The children of a damaged page are left to pages_scan(), because their order
 * is not certain. */
static void list_damaged_page(const struct tree_page *t,
                              const struct pages_visitor *v)
{
    for (size_t i = 0; i < count_cells(t); i++) {
        list_cell(t, i, false, v);
    }
}

/* The keys of child i come before the key of cell i. */
static void walk_sound_page(struct pages *p, const struct tree_page *t,
                            int depth, const struct pages_visitor *v)
{
    for (size_t i = 0; i < count_cells(t); i++) {
        if (is_interior(t)) {
            walk_child(p, t, i, depth, v);
        }
        list_cell(t, i, true, v);
    }
    if (is_interior(t)) {
        walk_child(p, t, count_cells(t), depth, v);
    }
}

static void walk_page(struct pages *p, uint32_t page, int depth,
                      const struct pages_visitor *v)
{
    struct tree_page t = {.number = page};

    ASSERT(is_unreached(p, page) && depth <= DEPTH_MAX);
    p->info[page].is_reached = true;
    read_page(p, page, t.bytes);
    if (!find_type(&t)) {
        v->gap(v->context);
        search_page(&t, v);
        list_damaged_page(&t, v);
    } else if (is_interior(&t) && has_child_twice(&t)) {
        /* No cell is lost, so a search would find only old rows. */
        v->gap(v->context);
        list_damaged_page(&t, v);
    } else {
        walk_sound_page(p, &t, depth, v);
    }
}

void pages_walk(struct pages *p, uint32_t root, const struct pages_visitor *v)
{
    if (is_unreached(p, root)) {
        walk_page(p, root, 0, v);
    } else {
        v->gap(v->context);
    }
}

void pages_scan(struct pages *p, const struct pages_visitor *v)
{
    for (uint32_t page = MAP_FIRST_PAGE; page <= p->n_pages; page++) {
        if (!p->info[page].is_reached && p->info[page].use != USE_FREE) {
            (void)scan_page(p, &(struct tree_page){.number = page}, v);
        }
    }
}

/* ---- records ------------------------------------------------------------- */

static void append(struct pages_record *r, const uint8_t *bytes, size_t size,
                   bool is_doubtful)
{
    if (size > 0) {
        buffer_append(&r->bytes, bytes, size);
        buffer_reserve(&r->doubts, size);
        memset(r->doubts.data + r->doubts.size, is_doubtful, size);
        r->doubts.size += size;
    }
}

/* The page that follows an overflow page, which itself names stored_next. If
 * the pointer map does not confirm that, and has another page, the map wins. */
static uint32_t next_in_chain(const struct pages *p, uint32_t page,
                              uint32_t stored_next)
{
    uint32_t by_map = p->info[page].next_overflow;
    bool is_confirmed =
        exists(p, stored_next) && p->info[stored_next].parent == page;

    return is_confirmed || by_map == 0 ? stored_next : by_map;
}

/*
 * Continue r until it has this size, with the chain that begins at page. Each
 * overflow page begins with the number of the next one. If the pointer map
 * disagrees with that number, the bytes of the page are doubtful.
 *
 * Returns false if the chain ends too early, or has a loop. So the memory
 * depends on pages that exist, and not on a size that a client may have chosen.
 */
static bool append_overflow(struct pages *p, uint32_t page, size_t size,
                            struct pages_record *r)
{
    uint8_t bytes[PAGES_BYTES];

    p->chain++;
    while (r->bytes.size < size) {
        size_t left = size - r->bytes.size;
        bool is_loop = exists(p, page) && p->info[page].chain == p->chain;
        uint32_t next;

        if (!exists(p, page) || is_loop) {
            return false;
        }
        p->info[page].chain = p->chain;
        read_page(p, page, bytes);
        next = load32(bytes);
        append(r, bytes + PAGE_NUMBER_BYTES, MIN(left, OVERFLOW_BYTES),
               next != p->info[page].next_overflow);
        page = next_in_chain(p, page, next);
    }
    return true;
}

bool pages_read(struct pages *p, struct cell cell, struct pages_record *r)
{
    struct cell_layout l;

    if (p->cached != cell.page) {
        read_page(p, cell.page, p->cache);
        p->cached = cell.page;
    }
    r->bytes.size = r->doubts.size = r->n_columns = 0;
    if (!measure_cell(p->cache, cell, &l)) {
        return false;
    }
    /* Random bytes often look like a huge record, which is not worth a read. */
    if (has_overflow(&l) && !has_valid_header(p->cache, &l)) {
        return false;
    }
    r->rowid = (int64_t)l.rowid;
    append(r, p->cache + l.start, l.local_size, false);
    if (has_overflow(&l)) {
        uint32_t first = load32(p->cache + l.end - PAGE_NUMBER_BYTES);

        if (!append_overflow(p, first, l.size, r)) {
            return false;
        }
    }
    ASSERT(r->bytes.size == l.size && r->doubts.size == l.size);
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
    /* read_record_header() has refused all other types but the integers. They
     * are signed and big-endian. */
    ASSERT(size >= 1 && size <= sizeof(number));
    number = bytes[0] >= 0x80 ? UINT64_MAX : 0;
    for (size_t i = 0; i < size; i++) {
        number = number << 8 | bytes[i];
    }
    return (struct pages_column){.number = (int64_t)number};
}

bool pages_decode(struct pages_record *r)
{
    const struct slice bytes = {r->bytes.data, r->bytes.size};
    struct record_header h;
    size_t at;

    r->n_columns = 0;
    if (!read_record_header(bytes, bytes.size, &h)) {
        return false;
    }
    r->n_columns = h.n_columns;
    at = h.size;
    for (size_t i = 0; i < h.n_columns; i++) {
        r->columns[i] = decode_column(h.types[i], bytes.data + at);
        at += (size_t)column_size(h.types[i]);
    }
    ASSERT(at ==
           bytes.size); /* read_record_header() has added the same sizes */
    return true;
}

void pages_record_release(struct pages_record *r)
{
    buffer_release(&r->bytes);
    buffer_release(&r->doubts);
}
