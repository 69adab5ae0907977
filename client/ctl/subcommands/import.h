/*
 * import.h - the keys that an import reads before it contacts a server.
 */
#ifndef PAWL_CTL_IMPORT_H
#define PAWL_CTL_IMPORT_H

#include "client/ctl/base/ctl.h"
#include "proto/base/arena.h"

struct ctl_import {
    struct arena arena; /* has the bytes of all keys and values */
    struct pawl_kv *kvs;
    size_t n, capacity;
};

/* Reads a file into ctl->input, in place of the previous file. */
int ctl_import_read_file(struct ctl *ctl, const char *name);
/* Adds the files below the first argument to ctl->import, with the second
 * argument as their prefix. */
int ctl_import_directory(struct ctl *ctl);

#endif
