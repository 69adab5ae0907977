/*
 * logfile.h - reads the entries of a raft.db that is not in use, one by one. A
 * row may hold several entries (raft/store/row.h).
 */
#ifndef E2E_LOGFILE_H
#define E2E_LOGFILE_H

#include <stddef.h>
#include <stdint.h>

struct logfile_entry {
    uint64_t index, term, checksum;
    int type;
    size_t size;
    const uint8_t *data;
};

/* Call each() for every entry, in order. The entry is borrowed for the call. */
void logfile_read(const char *path,
                  void (*each)(void *context, const struct logfile_entry *e),
                  void *context);
/* Give each entry its own row. The log stays valid. */
void logfile_unfold(const char *path);

#endif
