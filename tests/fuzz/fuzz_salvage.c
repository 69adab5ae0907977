/*
 * fuzz_salvage.c - a corrupt state.db that is given to pawl-salvage: its pages,
 * its WAL, its rows and the choice among them.
 *
 * The first byte of the input is the number of pages of the file. These pages
 * follow, and the rest is the WAL.
 */
#include <sys/mman.h>
#include <unistd.h>

#include "server/salvage/merge.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int file_with(const uint8_t *data, size_t size)
{
    int fd = memfd_create("fuzz", 0);
    ssize_t written = write(fd, data, size);

    ASSERT(written == (ssize_t)size);
    return fd;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    size_t file_size;
    struct statefile *views[2];
    struct merge m;
    int fd, wal_fd;

    if (size == 0) {
        return 0;
    }
    file_size = MIN((size_t)data[0] * PAGE_BYTES, size - 1);
    fd = file_with(data + 1, file_size);
    wal_fd = file_with(data + 1 + file_size, size - 1 - file_size);
    views[0] =
        statefile_open(fd, wal_fd, disk_summarize_wal(wal_fd).n_committed);
    views[1] = statefile_open(fd, wal_fd, 0);
    position_verify(&views[0]->position, &views[1]->position, 1, 1);
    merge_init(&m, views, 2);
    (void)merge_prove(&m, views[0]); /* the rows are read in both cases */
    /* Each row can be read again, since the file does not change. */
    for (size_t i = 0; i < m.n_groups; i++) {
        const struct row *r = m.groups[i].copies[0];
        struct changeset_row row = statefile_read(r);

        ASSERT(row.kind == statedb_tables[r->table].kind);
    }
    merge_release(&m);
    statefile_close(views[0]);
    statefile_close(views[1]);
    close(fd);
    close(wal_fd);
    return 0;
}
