/*
 * metadata.c - the second copy of ids, term and vote.
 */
#include "server/log/metadata.h"

#include <errno.h>
#include <stdlib.h>

#include "proto/base/base.h"

#define KIND "pawl-metadata-1"

enum smallfile_status metadata_read(const char *member_dir, struct metadata *m)
{
    char *path = mem_printf("%s/" METADATA_FILE, member_dir);
    uint64_t n[4];
    enum smallfile_status st = smallfile_read(path, KIND, n, ARRAY_LENGTH(n));
    int error = errno;

    *m = (struct metadata){0};
    if (st == SMALLFILE_OK) {
        *m = (struct metadata){n[0], n[1], n[2], n[3]};
    }
    free(path);
    errno = error;
    return st;
}

int metadata_write(const char *member_dir, const struct metadata *m)
{
    const uint64_t n[] = {m->cluster_id, m->member_id, m->term, m->voted_for};
    char *path = mem_printf("%s/" METADATA_FILE, member_dir);
    int error = smallfile_write(path, KIND, n, ARRAY_LENGTH(n));

    free(path);
    return error;
}

bool metadata_is_newer(const struct metadata *m,
                       const struct raft_hard_state *hs)
{
    return m->term > hs->term || (m->term == hs->term && m->voted_for != 0 &&
                                  m->voted_for != hs->voted_for);
}
