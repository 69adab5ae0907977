/*
 * markers.h - marker files: small files in the data directory in which one
 * process leaves a fact for the next start. A start reads them without opening
 * a database, which would change the files of that database. Any thread; the
 * functions wait for the disk.
 */
#ifndef PAWL_MARKERS_H
#define PAWL_MARKERS_H

#include "server/log/space.h"

/*
 * Faults that a running member has found, and that the next start could not
 * find by itself. A file must be rewritten if it has a corrupt page that is not
 * read at startup.
 */
enum marker {
    MARKER_REWRITE_LOG,   /* copy the content of raft.db to a new file */
    MARKER_REWRITE_STATE, /* copy the content of state.db to a new file */
    MARKER_DIVERGED,      /* state.db differs from that of the majority */
    MARKER_REJECTED,      /* do not start: see server/join/splitbrain.h */
};

/*
 * Write the marker, or log why that failed. If the disk is full, the disk
 * reserve (space.h) is released for the marker. space may be NULL.
 */
void markers_write(const char *member_dir, enum marker marker,
                   struct space *space);
bool markers_have(const char *member_dir, enum marker marker);
/*
 * Returns NULL, also if the marker does not exist, or an error message that the
 * caller frees.
 */
char *markers_remove(const char *member_dir, enum marker marker);

/*
 * The files "level-2", "level-3" and so on record that the directory may have
 * data of that feature level (server/state/level.h). markers_write_level()
 * writes all of them up to level, and returns 0 or an errno.
 */
int markers_write_level(const char *member_dir, unsigned level);
bool markers_have_level(const char *member_dir, unsigned level);

/*
 * The file "init" is the request of `pawld --init` for a new cluster. It is in
 * the data directory, so a request never outlives the data that it has led to.
 * Another process may write it while the member waits. markers_write_init() and
 * markers_remove_init() return NULL, or an error message that the caller frees.
 */
char *markers_write_init(const char *member_dir);
bool markers_have_init(const char *member_dir);
char *markers_remove_init(const char *member_dir);

/* The file "bootstrap" records an unfinished first start, restore or
 * --force-new-cluster. server/join/bootstrap.h has the order of the steps. */
#define BOOTSTRAP_MARKER "bootstrap"

enum bootstrap_step {
    BOOTSTRAP_NONE,        /* the file does not exist */
    BOOTSTRAP_FIRST_START, /* the member has never run */
    BOOTSTRAP_FORCING,     /* --force-new-cluster has written the new log */
    BOOTSTRAP_FORCED,      /* the new log is also in place */
};

/* How the first start after a restore raises the revision. These numbers are
 * stored. */
enum bootstrap_skip {
    BOOTSTRAP_SKIP_TO_CLOCK,
    BOOTSTRAP_SKIP_NONE, /* --keep-revisions */
    BOOTSTRAP_SKIP_ONE,  /* --exact-bump: the restore has added the rest */
};

struct bootstrap_marker {
    enum bootstrap_step step;
    uint64_t cluster_id; /* the new id from --force-new-cluster */
    /* The other fields are zero, unless a restore has written the marker. */
    int64_t revision;     /* the newest revision in the restored state.db */
    uint64_t backup_hash; /* the hash of the restored rows */
    enum bootstrap_skip skip;
};

/* These functions return NULL, or an error message that the caller frees. */
char *markers_write_bootstrap(const char *member_dir,
                              struct bootstrap_marker marker);
char *markers_read_bootstrap(const char *member_dir,
                             struct bootstrap_marker *marker);
char *markers_remove_bootstrap(const char *member_dir);

#endif
