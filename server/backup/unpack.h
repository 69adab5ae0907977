/*
 * unpack.h - provides an uncompressed regular file for a restore if
 * --restore-from names a pipe, standard input ("-") or a gzip file. The copy is
 * needed because neither a backup nor a state.db can be read in one pass. Main
 * thread; it blocks.
 */
#ifndef PAWL_UNPACK_H
#define PAWL_UNPACK_H

/* Returns false if source is a regular file that is not compressed, or if it
 * does not exist. */
bool unpack_is_needed(const char *source);
/*
 * Read source to its end, and write its plain content to path, which is created
 * or overwritten, and is not synced. Returns NULL, or an error message that the
 * caller frees; then path is removed.
 */
char *unpack_to(const char *source, const char *path);

#endif
