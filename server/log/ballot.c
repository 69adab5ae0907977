/*
 * ballot.c - the second copy of term and vote.
 */
#include "server/log/ballot.h"

#include <errno.h>
#include <stdlib.h>

#include "proto/base/base.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"

#define KIND "pawl-ballot-1"

int ballot_load(struct ballot *b, const char *data_dir, uint64_t cluster_id,
                raft_id member_id)
{
    uint64_t numbers[4];

    *b = (struct ballot){.path = mem_printf("%s/ballot", data_dir),
                         .cluster_id = cluster_id,
                         .member_id = member_id};
    switch (smallfile_read(b->path, KIND, numbers, 4)) {
    case SMALLFILE_OK:
        if (numbers[0] == cluster_id && numbers[1] == member_id) {
            b->term = numbers[2];
            b->voted_for = numbers[3];
        }
        break;
    case SMALLFILE_NONE:
        break;
    case SMALLFILE_DAMAGED:
        log_line(LOG_WARN, "%s is damaged; replacing it", b->path);
        break;
    case SMALLFILE_FAILED:
        return errno;
    }
    return 0;
}

int ballot_read_ids(const char *data_dir, uint64_t *cluster_id,
                    raft_id *member_id)
{
    char *path = mem_printf("%s/ballot", data_dir);
    uint64_t numbers[4];
    enum smallfile_status st = smallfile_read(path, KIND, numbers, 4);
    int error = st == SMALLFILE_FAILED ? errno : 0;

    if (st == SMALLFILE_OK) {
        *cluster_id = numbers[0];
        *member_id = numbers[1];
    }
    free(path);
    return error;
}

int ballot_save(struct ballot *b, const struct raft_hard_state *hs)
{
    const uint64_t numbers[] = {b->cluster_id, b->member_id, hs->term,
                                hs->voted_for};
    int error;

    if (hs->term == b->term && hs->voted_for == b->voted_for) {
        return 0;
    }
    error = smallfile_write(b->path, KIND, numbers, 4);
    if (error == 0) {
        b->term = hs->term;
        b->voted_for = hs->voted_for;
    }
    return error;
}

bool ballot_is_newer(const struct ballot *b, const struct raft_hard_state *hs)
{
    return b->term > hs->term || (b->term == hs->term && b->voted_for != 0 &&
                                  b->voted_for != hs->voted_for);
}

void ballot_release(struct ballot *b)
{
    free(b->path);
    *b = (struct ballot){0};
}
