/*
 * fuzz_pages.c - the pages, cells and records of a damaged SQLite file. The
 * input is as for fuzz_remains.c, which is much slower: it tries to correct
 * each damaged row.
 */
#include <sys/mman.h>
#include <unistd.h>

#include "server/statedb/pages.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct reading {
    struct pages *pages;
    struct pages_record record;
};

static int file_with(const uint8_t *data, size_t size)
{
    int fd = memfd_create("fuzz", 0);
    ssize_t written = write(fd, data, size);

    ASSERT(written == (ssize_t)size);
    return fd;
}

static bool read_stray(void *context, struct cell cell)
{
    struct reading *r = context;

    return pages_read(r->pages, cell, &r->record) && pages_decode(&r->record);
}

static void read_listed(void *context, struct cell cell, bool is_page_sound)
{
    (void)is_page_sound;
    (void)read_stray(context, cell); /* the cell may be damaged */
}

static void ignore_gap(void *context)
{
    (void)context;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reading r = {0};
    const struct pages_visitor v = {read_listed, read_stray, ignore_gap, &r};
    size_t file_size;
    int fd, wal_fd;

    if (size == 0) {
        return 0;
    }
    file_size = MIN((size_t)data[0] * PAGES_BYTES, size - 1);
    fd = file_with(data + 1, file_size);
    wal_fd = file_with(data + 1 + file_size, size - 1 - file_size);
    r.pages = pages_open(fd, wal_fd, pages_survey_wal(wal_fd).n_committed);
    pages_walk(r.pages, 3, &v); /* the first root of a file with auto-vacuum */
    pages_scan(r.pages, &v);
    pages_record_release(&r.record);
    pages_close(r.pages);
    close(fd);
    close(wal_fd);
    return 0;
}
