/*
 * pages.c - SQLite's file format, as far as a salvage needs it.
 *
 * A table is a b-tree of pages. A page has a header, the offsets of its cells,
 * and the cells. In a table WITHOUT ROWID the interior pages have rows too.
 *
 *     page   | header | offsets |  unused  | cell | free block | cell |
 *     cell   | child page | size | rowid | record ... | first overflow page |
 *
 * SQLite does not erase what it deletes. So free pages, free blocks and unused
 * space have old rows, whose checksums are right. The pointer map tells which
 * pages are free. It also has the parent of each page, so it is a second copy
 * of each pointer between pages.
 */
#include "server/statedb/pages.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "server/base/diskread.h"

#define SECTOR_BYTES 512

#define WAL_HEADER_BYTES 32
#define WAL_MAGIC 0x377f0682 /* plus 1 if the checksums are big-endian */
#define FRAME_HEADER_BYTES 24
#define FRAME_BYTES (FRAME_HEADER_BYTES + PAGES_BYTES)

#define MAP_ENTRY_BYTES 5
#define MAP_FIRST_PAGE 2
/* A page of the pointer map describes the pages up to the next such page. */
#define MAP_DISTANCE (PAGES_BYTES / MAP_ENTRY_BYTES + 1)

#define OVERFLOW_BYTES (PAGES_BYTES - 4)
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

/* The use of a page, by the pointer map. */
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

/* Advance *at past one of SQLite's varints, unless it does not end in time. */
static bool take_varint(struct slice s, size_t *at, uint64_t *value)
{
    *value = 0;
    for (int i = 0; *at < s.size; i++) {
        uint8_t byte = s.data[(*at)++];

        *value = i == 8 ? *value << 8 | byte : *value << 7 | (byte & 0x7f);
        if (i == 8 || byte < 0x80) {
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
    memset(bytes, 0, size);
    for (size_t at = 0, n; at < size; at += n) {
        n = MIN(size - at, SECTOR_BYTES - (offset + at) % SECTOR_BYTES);
        if (diskread_at(fd, bytes + at, n, (off64_t)(offset + at)) == 0) {
            return; /* the file ends here */
        }
    }
}

/* ---- the WAL ------------------------------------------------------------- */

/*
 * The offsets of the fields, in bytes:
 *
 *     header   0 magic ... 16 salts  24 checksum
 *     frame    0 page  4 not 0 in a commit  8 salts  16 checksum  24 the page
 */

static uint64_t frame_offset(uint32_t frame)
{
    ASSERT(frame > 0);
    return WAL_HEADER_BYTES + (uint64_t)(frame - 1) * FRAME_BYTES;
}

struct wal_sum {
    bool is_big_endian;
    uint32_t first, second;
};

static void add_to_sum(struct wal_sum *s, const uint8_t *bytes, size_t size)
{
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

/* The salts tell the frames since the last restart of the WAL from older ones.
 * If the header is damaged, they are taken from frame 2, which is in another
 * sector. */
struct wal_survey pages_survey_wal(int wal_fd)
{
    uint64_t size = size_of_file(wal_fd);
    uint8_t header[WAL_HEADER_BYTES], frame[FRAME_BYTES];
    struct wal_survey w = {0};
    struct wal_sum sum = {0};
    uint8_t *salts = header + 16;
    bool are_all_good;

    if (size < WAL_HEADER_BYTES) {
        return w;
    }
    w.is_truncated = (size - WAL_HEADER_BYTES) % FRAME_BYTES != 0;
    pages_read_bytes(wal_fd, header, sizeof(header), 0);
    sum.is_big_endian = load32(header) == WAL_MAGIC + 1;
    add_to_sum(&sum, header, 24);
    w.has_header =
        check_sum(&sum, header + 24) && (load32(header) | 1) == WAL_MAGIC + 1;
    if (!w.has_header) {
        pages_read_bytes(wal_fd, salts, 8, frame_offset(2) + 8);
    }
    are_all_good = w.has_header;
    for (uint32_t i = 1; frame_offset(i + 1) <= size; i++) {
        pages_read_bytes(wal_fd, frame, sizeof(frame), frame_offset(i));
        add_to_sum(&sum, frame, 8);
        add_to_sum(&sum, frame + FRAME_HEADER_BYTES, PAGES_BYTES);
        are_all_good &= check_sum(&sum, frame + 16);
        if (memcmp(frame + 8, salts, 8) != 0 || load32(frame) == 0) {
            are_all_good = false;
            continue;
        }
        w.n_frames = i;
        w.has_bad_frame = !are_all_good;
        if (load32(frame + 4) != 0) { /* the last frame of a transaction */
            w.n_committed = i;
            w.n_valid = are_all_good ? i : w.n_valid;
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
static void take_map_entry(struct pages *p, uint32_t page, const uint8_t *entry)
{
    uint32_t parent = load32(entry + 1);
    bool is_valid = entry[0] == USE_ROOT || entry[0] == USE_FREE
                        ? parent == 0
                        : entry[0] <= USE_CHILD && exists(p, parent);

    if (is_valid) {
        p->info[page].use = entry[0];
        p->info[page].parent = parent;
    }
    if (is_valid && entry[0] == USE_LATER_OVERFLOW) {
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
        uint8_t page[4];

        pages_read_bytes(wal_fd, page, sizeof(page), frame_offset(i));
        if (exists(p, load32(page))) {
            p->info[load32(page)].frame = i;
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
    return (struct pages_header){.application_id = load32(bytes + 68),
                                 .user_version = load32(bytes + 60)};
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

/* The formula is from "Cell Payload Overflow Pages". */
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
    if (!take_varint(bytes, &l->start, &size) || size > RECORD_BYTES_MAX ||
        (cell.has_rowid && !take_varint(bytes, &l->start, &l->rowid))) {
        return false;
    }
    l->size = (size_t)size;
    l->local_size = local_size(l->size, cell.has_rowid);
    l->end = l->start + l->local_size + (l->local_size < l->size ? 4 : 0);
    return l->end <= PAGES_BYTES;
}

/* The size of a column with this serial type, or UINT64_MAX for a type that
 * pawl does not use. */
static uint64_t column_size(uint64_t type)
{
    static const uint64_t sizes[] = {0, 1, 2, 3, 4, 6, 8, UINT64_MAX, 0, 0};

    return type >= 12                   ? (type - 12) / 2
           : type < ARRAY_LENGTH(sizes) ? sizes[type]
                                        : UINT64_MAX;
}

/*
 * Read the serial types from the header at the start of a record. Returns their
 * number, or 0 unless the header and the columns have exactly record_size.
 */
static size_t read_types(struct slice start, size_t record_size,
                         uint64_t *types, size_t *header_size)
{
    uint64_t total;
    size_t n = 0, at = 0;

    if (!take_varint(start, &at, &total) || total > start.size) {
        return 0;
    }
    start.size = *header_size = (size_t)total;
    for (; at < start.size; n++) {
        if (n == PAGES_COLUMNS_MAX || !take_varint(start, &at, &types[n]) ||
            column_size(types[n]) > record_size) {
            return 0;
        }
        total += column_size(types[n]);
    }
    return total == record_size ? n : 0;
}

static bool has_valid_header(const uint8_t *page, const struct cell_layout *l)
{
    uint64_t types[PAGES_COLUMNS_MAX];

    return read_types((struct slice){page + l->start, l->local_size}, l->size,
                      types, &(size_t){0}) > 0;
}

/* ---- the structure of a page --------------------------------------------- */

/*
 * The offsets in the header of a page, in bytes:
 *
 *     0 type  1 first free block  3 number of cells  5 start of the cells
 *     7 bytes in fragments  8 last child, in an interior page
 */
struct tree_page {
    uint32_t number;
    enum page_type type;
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

static size_t header_size(const struct tree_page *t)
{
    return is_interior(t) ? 12 : 8;
}

static size_t count_cells(const struct tree_page *t)
{
    return MIN(load16(t->bytes + 3), (PAGES_BYTES - header_size(t)) / 2);
}

/* Returns the offset of cell i, or 0 if the cell would be outside the page. */
static size_t cell_start(const struct tree_page *t, size_t i)
{
    size_t start = load16(t->bytes + header_size(t) + 2 * i);

    return start + 4 <= PAGES_BYTES ? start : 0;
}

static struct cell cell_at(const struct tree_page *t, size_t start)
{
    return (struct cell){t->number,
                         (uint16_t)(start + (is_interior(t) ? 4 : 0)),
                         t->type == TYPE_TABLE_LEAF};
}

/* Child i of a sound interior page. i may be the number of cells, because the
 * last child is in the header. */
static uint32_t child_at(const struct tree_page *t, size_t i)
{
    ASSERT(is_interior(t) && i <= count_cells(t));
    return load32(t->bytes + (i < count_cells(t) ? cell_start(t, i) : 8));
}

/* Returns the end of the cell at start, or 0 if it is outside the page. */
static size_t cell_end(const struct tree_page *t, size_t start)
{
    const struct slice bytes = {t->bytes, PAGES_BYTES};
    struct cell_layout l;
    size_t at = start + 4;

    if (t->type == TYPE_TABLE_INTERIOR) { /* a child and a rowid; no record */
        return take_varint(bytes, &at, &l.rowid) ? at : 0;
    }
    return measure_cell(t->bytes, cell_at(t, start), &l) ? l.end : 0;
}

/* Returns false if the range is empty, outside the page, or already taken. */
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

/*
 * A page is sound if each of its bytes has exactly one use. For example, if a
 * wrong bit lowers the number of cells, the bytes of the last cells have none.
 */
static bool is_sound(struct tree_page *t)
{
    size_t first_cell = load16(t->bytes + 5);
    size_t n_taken = t->bytes[7]; /* fragments, too small for a free block */
    bool ok;

    memset(t->is_taken, 0, sizeof(t->is_taken));
    ok = header_size(t) + 2 * count_cells(t) <= first_cell &&
         take_range(t, 0, first_cell, &n_taken);
    for (size_t i = 0; ok && i < count_cells(t); i++) {
        size_t start = cell_start(t, i);

        ok = take_range(t, start, cell_end(t, start), &n_taken);
    }
    /* A free block begins with the offset of the next one, and its own size. */
    for (size_t at = load16(t->bytes + 1); ok && at != 0;) {
        ok = at + 4 <= PAGES_BYTES &&
             take_range(t, at, at + load16(t->bytes + at + 2), &n_taken);
        at = ok ? load16(t->bytes + at) : 0;
    }
    return ok && n_taken == PAGES_BYTES;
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
    t->type = is_type(types[0]) ? (enum page_type)types[0] : TYPE_INDEX_LEAF;
    return false;
}

/* ---- finding cells ------------------------------------------------------- */

/* Returns the end of the cell if the visitor takes it for a row, or else 0. */
static size_t try_cell(const struct tree_page *t, size_t offset, bool has_rowid,
                       const struct pages_visitor *v)
{
    const struct cell cell = {t->number, (uint16_t)offset, has_rowid};
    struct cell_layout l;
    bool is_row = measure_cell(t->bytes, cell, &l) &&
                  has_valid_header(t->bytes, &l) && v->stray(v->context, cell);

    return is_row ? l.end : 0;
}

/* The offsets of a damaged page may be lost, so try each possible offset. */
static void search_page(const struct tree_page *t,
                        const struct pages_visitor *v)
{
    for (size_t offset = 0; offset < PAGES_BYTES;) {
        size_t end = try_cell(t, offset, false, v);

        end = end != 0 ? end : try_cell(t, offset, true, v);
        offset = end != 0 ? end : offset + 1;
    }
}

/* The pointer map cannot show that a wrong pointer leads to a sibling. */
static bool has_child_twice(const struct tree_page *t)
{
    for (size_t i = 1; is_interior(t) && i <= count_cells(t); i++) {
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
    read_page(p, t->number, t->bytes);
    if (p->info[t->number].use != USE_CHILD && !is_type(t->bytes[0])) {
        return false;
    }
    if (!find_type(t)) {
        search_page(t, v);
        return false;
    }
    for (size_t i = 0; t->type != TYPE_TABLE_INTERIOR && i < count_cells(t);
         i++) {
        (void)v->stray(v->context, cell_at(t, cell_start(t, i)));
    }
    return true;
}

/* If a sound page points to a free page, either the pointer or the map is
 * wrong. So the rows there may be current, but pages_scan() would leave them
 * out. */
static void scan_if_free(struct pages *p, uint32_t page, int depth,
                         const struct pages_visitor *v)
{
    struct tree_page t = {.number = page};

    if (depth > DEPTH_MAX || !exists(p, page) || p->info[page].is_reached ||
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
    return exists(p, page) && !p->info[page].is_reached &&
           (p->info[page].use == USE_UNKNOWN || p->info[page].parent == parent);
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

static void walk_page(struct pages *p, uint32_t page, int depth,
                      const struct pages_visitor *v)
{
    struct tree_page t = {.number = page};
    bool sound;

    p->info[page].is_reached = true;
    read_page(p, page, t.bytes);
    sound = find_type(&t);
    /* The children of a damaged page are left to pages_scan(), because their
     * order is not certain. */
    if (!sound) {
        v->gap(v->context);
        search_page(&t, v);
    } else if (has_child_twice(&t)) {
        /* No cell is lost, so a search would find only old rows. */
        v->gap(v->context);
        sound = false;
    }
    for (size_t i = 0; i < count_cells(&t); i++) {
        size_t start = cell_start(&t, i);

        if (sound && is_interior(&t)) {
            walk_child(p, &t, i, depth, v);
        }
        if (start != 0 && t.type != TYPE_TABLE_INTERIOR) {
            v->listed(v->context, cell_at(&t, start), sound);
        }
    }
    if (sound && is_interior(&t)) {
        walk_child(p, &t, count_cells(&t), depth, v);
    }
}

void pages_walk(struct pages *p, uint32_t root, const struct pages_visitor *v)
{
    if (exists(p, root) && !p->info[root].is_reached) {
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

/*
 * Each overflow page begins with the number of the next one. If the pointer map
 * disagrees, the page is doubtful, and the chain continues as the map has it.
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
        uint32_t next, by_map;

        if (!exists(p, page) || p->info[page].chain == p->chain) {
            return false;
        }
        p->info[page].chain = p->chain;
        read_page(p, page, bytes);
        next = load32(bytes);
        by_map = p->info[page].next_overflow;
        append(r, bytes + 4, MIN(left, OVERFLOW_BYTES), next != by_map);
        if (by_map != 0 && !(exists(p, next) && p->info[next].parent == page)) {
            next = by_map;
        }
        page = next;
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
    if (l.local_size < l.size && !has_valid_header(p->cache, &l)) {
        return false;
    }
    r->rowid = (int64_t)l.rowid;
    append(r, p->cache + l.start, l.local_size, false);
    if (l.local_size < l.size &&
        !append_overflow(p, load32(p->cache + l.end - 4), l.size, r)) {
        return false;
    }
    ASSERT(r->bytes.size == l.size && r->doubts.size == l.size);
    return true;
}

static struct pages_column decode_column(uint64_t type, const uint8_t *bytes)
{
    size_t size = (size_t)column_size(type);
    uint64_t number;

    if (type >= 12) {
        return (struct pages_column){.string = {bytes, size}};
    }
    if (size == 0) { /* the types 0, 8 and 9 are NULL, 0 and 1 */
        return (struct pages_column){.is_null = type == 0, .number = type == 9};
    }
    number = bytes[0] >= 0x80 ? UINT64_MAX : 0;
    for (size_t i = 0; i < size; i++) {
        number = number << 8 | bytes[i];
    }
    return (struct pages_column){.number = (int64_t)number};
}

bool pages_decode(struct pages_record *r)
{
    const struct slice bytes = {r->bytes.data, r->bytes.size};
    uint64_t types[PAGES_COLUMNS_MAX];
    size_t at = 0;

    r->n_columns = read_types(bytes, bytes.size, types, &at);
    for (size_t i = 0; i < r->n_columns; i++) {
        r->columns[i] = decode_column(types[i], bytes.data + at);
        at += (size_t)column_size(types[i]);
    }
    ASSERT(r->n_columns == 0 || at == bytes.size);
    return r->n_columns > 0;
}

void pages_record_release(struct pages_record *r)
{
    buffer_release(&r->bytes);
    buffer_release(&r->doubts);
}
