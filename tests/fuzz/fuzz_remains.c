/*
 * fuzz_remains.c - a damaged state.db that is given to --salvage: its pages,
 * its WAL, its rows and the choice among them.
 *
 * The first byte of the input is the number of pages of the file. These pages
 * follow, and the rest is the WAL.
 */
#include <sys/mman.h>
#include <unistd.h>

#include "server/backup/merge.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int file_with(const uint8_t *data, size_t size)
{
    int fd = memfd_create("fuzz", 0);
    ssize_t written = write(fd, data, size);

    ASSERT(written == (ssize_t)size);
    return fd;
}

/* A row that was found can be read again, since the file does not change. */
static void read_chosen_rows(const struct merge *m)
{
    for (size_t i = 0; i < m->n_groups; i++) {
        const struct remnant *r = m->groups[i].chosen;
        struct changeset_row row;

        if (r != NULL) {
            enum remains_result result = remains_read(&r, 1, &row);

            ASSERT(result != REMAINS_UNREADABLE);
            ASSERT(row.kind == r->key.kind);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    size_t file_size;
    struct remains *views[2];
    struct merge m;
    int fd, wal_fd;

    if (size == 0) {
        return 0;
    }
    file_size = MIN((size_t)data[0] * PAGES_BYTES, size - 1);
    fd = file_with(data + 1, file_size);
    wal_fd = file_with(data + 1 + file_size, size - 1 - file_size);
    views[0] = remains_open(fd, wal_fd, pages_survey_wal(wal_fd).n_committed);
    views[1] = remains_open(fd, wal_fd, 0);
    remains_find_position(views[0], views, 2, 1, 1);
    merge_init(&m, views, 2);
    (void)merge_choose(&m, views[0]); /* the rows are read in both cases */
    read_chosen_rows(&m);
    merge_release(&m);
    remains_close(views[0]);
    remains_close(views[1]);
    close(fd);
    close(wal_fd);
    return 0;
}
