/*
 * flags.h - the table of pawld's flags, and the text of --help. The table is
 * constant, so any thread may read it.
 */
#ifndef PAWL_FLAGS_H
#define PAWL_FLAGS_H

#include <stddef.h>

/* The sections of --help, in the order in which it prints them. */
enum flag_group {
    FLAGS_COMMON,
    FLAGS_CLUSTER,
    FLAGS_HTTP,
    FLAGS_CLIENT_TLS,
    FLAGS_PEER_TLS,
    FLAGS_AUTH,
    FLAGS_STORAGE,
    FLAGS_LIMITS,
    FLAGS_RECOVERY,
    FLAGS_LOGGING,
};

struct flag {
    enum flag_group group;
    const char *name; /* without the leading dashes */
    size_t offset;    /* the offset of the flag's char * in struct options */
    /* The placeholder for the value in --help; NULL for a boolean flag. */
    const char *value;
    /* NULL if there is no default, or if it is derived from other flags. */
    const char *default_value;
    const char *help;
};

/* Returns flag number i of the table, or NULL if i is past its end. */
const struct flag *flags_at(size_t i);

/*
 * Returns the flag with this name, or NULL. The prefix "experimental-" is
 * ignored, because some etcd flags had it before 3.6.
 */
const struct flag *flags_find(const char *name);
/* Is this a flag of pawld, or one of etcd's (etcdflags.h)? */
bool flags_is_known(const char *name);

/* Print the text of --help to standard output. scripts/reference generates the
 * man page and docs/reference/pawld.md from it. */
void flags_print_help(void);

#endif
