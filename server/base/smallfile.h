/*
 * smallfile.h - a small file that stores a few numbers. The file is replaced as
 * a whole: after a crash it has the old numbers or the new ones. Any thread;
 * the functions block.
 */
#ifndef PAWL_SMALLFILE_H
#define PAWL_SMALLFILE_H

#include <stddef.h>
#include <stdint.h>

enum [[nodiscard]] smallfile_status {
    SMALLFILE_OK,
    SMALLFILE_NONE,    /* there is no such file */
    SMALLFILE_CORRUPT, /* wrong checksum, or the file has another `kind` */
    SMALLFILE_FAILED,  /* it cannot be read; see errno */
};

#define SMALLFILE_LINE_BYTES 512

/*
 * Formats the content of such a file as a string: one line with a checksum.
 * kind is one word that names what the numbers mean. line has space for
 * SMALLFILE_LINE_BYTES. Returns the length of the string.
 */
size_t smallfile_format(char *line, const char *kind, const uint64_t *numbers,
                        size_t n);
/* Returns false unless line is the result of smallfile_format() for this kind
 * and n numbers. */
bool smallfile_parse(const char *line, const char *kind, uint64_t *numbers,
                     size_t n);

/* n must be the number of values that were written. */
enum smallfile_status smallfile_read(const char *path, const char *kind,
                                     uint64_t *numbers, size_t n);
/*
 * Returns 0 when the file is synced. After an errno it is unknown whether the
 * file is the old or the new one.
 */
int smallfile_write(const char *path, const char *kind, const uint64_t *numbers,
                    size_t n);

#endif
