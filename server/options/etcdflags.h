/*
 * etcdflags.h - etcd's flags that have no effect in pawld, or that it rejects.
 * This module does no I/O.
 *
 * A command line for etcd 3.4 to 3.7 works without changes: flags for what
 * pawld does differently are accepted with a warning. A flag for a discovery
 * service or the proxy mode is rejected, because ignoring it would start the
 * wrong kind of server.
 */
#ifndef PAWL_ETCDFLAGS_H
#define PAWL_ETCDFLAGS_H

#include <stddef.h>

enum etcd_flag_kind {
    ETCD_FLAG_IGNORED,
    ETCD_FLAG_REJECTED, /* pawld does not start with this flag */
};

struct etcd_flag {
    const char *name;
    enum etcd_flag_kind kind;
    bool is_switch; /* a boolean; needs no value on the command line */
    /* Values with which pawld behaves like etcd, separated by '|': accepted
     * without a warning. NULL: none. */
    const char *same;
    const char *instead; /* what pawld does instead, for the message */
};

/*
 * Find a flag by name, with or without "experimental-" in front. Returns NULL
 * if etcd has no such flag, or if pawld has it too.
 */
const struct etcd_flag *etcd_flag_find(const char *name);

/* The name of flag number i, counted from 0; NULL after the last one. */
const char *etcd_flag_name(size_t i);

/* Returns true if value is listed in flag->same. */
bool etcd_flag_is_same(const struct etcd_flag *flag, const char *value);

#endif
