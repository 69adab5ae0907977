/*
 * metadata.c - the second copy of ids, term and vote.
 *
 * The file has two slots, each in its own disk block. A slot contains a record
 * in the format of smallfile.h, followed by zeros. A write overwrites the older
 * record, so a torn write leaves the previous one valid. Terms only increase,
 * and a vote follows its term, so the records need no sequence number.
 */
#include "server/log/metadata.h"

#include <errno.h>
#include <stdlib.h>

#include "proto/base/base.h"
#include "server/base/files.h"

#define KIND "pawl-metadata-1"
#define SLOT_BYTES ((size_t)4096)

static bool is_before(const struct metadata *a, const struct metadata *b)
{
    return metadata_is_newer(
        b,
        &(struct raft_hard_state){.term = a->term, .voted_for = a->voted_for});
}

/* The record of an invalid slot is zero. */
static bool parse_slot(char *slot, struct metadata *m)
{
    uint64_t n[4];
    bool is_valid;

    slot[SLOT_BYTES - 1] = '\0';
    is_valid = smallfile_parse(slot, KIND, n, ARRAY_LENGTH(n));
    *m = is_valid ? (struct metadata){n[0], n[1], n[2], n[3]}
                  : (struct metadata){};
    return is_valid;
}

static void format_slot(char *slot, const struct metadata *m)
{
    const uint64_t n[] = {m->cluster_id, m->member_id, m->term, m->voted_for};

    (void)smallfile_format(slot, KIND, n, ARRAY_LENGTH(n));
}

/* Sets *m to the newest valid record, and *slot to its number. */
static enum smallfile_status read_newest(const char *path, struct metadata *m,
                                         size_t *slot)
{
    char bytes[2 * SLOT_BYTES] = {};
    struct metadata records[2];
    size_t size;
    int error = files_read(path, bytes, sizeof(bytes), &size);
    bool has_first, has_second;

    *m = (struct metadata){};
    if (error != 0) {
        errno = error;
        return error == ENOENT ? SMALLFILE_NONE : SMALLFILE_FAILED;
    }
    has_first = parse_slot(bytes, &records[0]);
    has_second = parse_slot(bytes + SLOT_BYTES, &records[1]);
    *slot = !has_first || is_before(&records[0], &records[1]) ? 1 : 0;
    *m = records[*slot];
    return has_first && has_second ? SMALLFILE_OK : SMALLFILE_CORRUPT;
}

enum smallfile_status metadata_read(const char *member_dir, struct metadata *m)
{
    char *path = mem_printf("%s/" METADATA_FILE, member_dir);
    size_t slot;
    enum smallfile_status st = read_newest(path, m, &slot);
    int error = errno;

    free(path);
    errno = error;
    return st;
}

/* Returns true if m can follow the record old in the same file. */
static bool continues(const struct metadata *old, const struct metadata *m)
{
    return m->cluster_id == old->cluster_id && m->member_id == old->member_id &&
           !is_before(m, old);
}

int metadata_write(const char *member_dir, const struct metadata *m)
{
    char *path = mem_printf("%s/" METADATA_FILE, member_dir);
    char bytes[2 * SLOT_BYTES] = {};
    struct metadata old;
    size_t slot = 0;
    int error;

    format_slot(bytes, m);
    if (read_newest(path, &old, &slot) == SMALLFILE_OK && continues(&old, m)) {
        /* An equal record is rewritten where it is. It may not be synced yet,
         * and the other slot then has the only durable record. */
        slot = is_before(&old, m) ? 1 - slot : slot;
        error = files_overwrite(path, slot * SLOT_BYTES, bytes, SLOT_BYTES);
    } else {
        format_slot(bytes + SLOT_BYTES, m);
        error = files_replace(path, bytes, sizeof(bytes));
    }
    free(path);
    return error;
}

bool metadata_is_newer(const struct metadata *m,
                       const struct raft_hard_state *hs)
{
    return m->term > hs->term || (m->term == hs->term && m->voted_for != 0 &&
                                  m->voted_for != hs->voted_for);
}
