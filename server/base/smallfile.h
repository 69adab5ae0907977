/*
 * smallfile.h - a few numbers in a file of their own. The file is replaced as a
 * whole: after a crash it has the old numbers or the new ones. Any thread; the
 * functions block.
 */
#ifndef PAWL_SMALLFILE_H
#define PAWL_SMALLFILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum smallfile_status {
    SMALLFILE_OK,
    SMALLFILE_NONE,    /* there is no such file */
    SMALLFILE_DAMAGED, /* wrong checksum, or another kind */
    SMALLFILE_FAILED,  /* it cannot be read; see errno */
};

/* kind: one word that says what the numbers mean. n: as many as were
 * written. */
enum smallfile_status smallfile_read(const char *path, const char *kind,
                                     uint64_t *numbers, size_t n);
/* Durable when it returns 0. After an errno it is unknown whether the file is
 * the old or the new one. */
int smallfile_write(const char *path, const char *kind, const uint64_t *numbers,
                    size_t n);
/* Before the first write: remove the temporary file of an interrupted one. */
void smallfile_remove_temporary(const char *path);

#endif
