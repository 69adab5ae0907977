/*
 * fuzz_pages.c - the WAL, pages, cells and records of a corrupt SQLite file.
 * The input is as for fuzz_salvage.c, which is slower.
 */
#include <sys/mman.h>
#include <unistd.h>

#include "server/salvage/pages.h"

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

static bool read_cell(void *context, struct cell cell, enum found_by found_by)
{
    struct reading *r = context;

    (void)found_by;
    return pages_read(r->pages, cell, &r->record);
}

static void ignore_gap(void *context)
{
    (void)context;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reading r = {};
    const struct pages_visitor v = {read_cell, ignore_gap, &r};
    size_t file_size;
    int fd, wal_fd;

    if (size == 0) {
        return 0;
    }
    file_size = MIN((size_t)data[0] * PAGE_BYTES, size - 1);
    fd = file_with(data + 1, file_size);
    wal_fd = file_with(data + 1 + file_size, size - 1 - file_size);
    r.pages = pages_open(fd, wal_fd, disk_summarize_wal(wal_fd).n_committed);
    /* These are the first three roots of a file with auto-vacuum. */
    for (uint32_t root = 3; root <= 5; root++) {
        pages_walk(r.pages, root, &v);
    }
    pages_scan(r.pages, &v);
    buffer_release(&r.record.bytes);
    pages_close(r.pages);
    close(fd);
    close(wal_fd);
    return 0;
}
