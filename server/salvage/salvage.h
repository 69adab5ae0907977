/*
 * salvage.h - one run of pawl-salvage. README.md has the rules.
 */
#ifndef PAWL_SALVAGE_H
#define PAWL_SALVAGE_H

#include <stddef.h>

/* The names of the results, in the output directory. */
#define SALVAGE_BACKUP "backup.db"
#define SALVAGE_KEYS "possibly-outdated-keys.json"

struct salvage_options {
    /* Each is a data directory, or a directory with the files of a member. */
    char *const *sources;
    size_t n_sources;
    const char *output; /* a directory that is empty or does not exist */
    bool accepts_loss;  /* --accept-loss: write a backup even if data is lost */
};

/* These are the exit statuses of the program. */
enum [[nodiscard]] salvage_status {
    SALVAGE_OK = 0,     /* the backup is written */
    SALVAGE_FAILED = 1, /* log_die() has terminated the process */
    SALVAGE_USAGE = 2,
    SALVAGE_NEEDS_CONFIRMATION =
        3,                  /* nothing is written without accepts_loss */
    SALVAGE_UNVERIFIED = 4, /* only the keys are written */
};

/* The report goes to standard output. The sources are never changed. */
enum salvage_status salvage_run(const struct salvage_options *o);

#endif
