/*
 * musl.h - what `make check-musl` includes first, to use musl's headers on
 * Debian.
 */

/* These replace glibc's <sys/cdefs.h>, which Debian's <crypt.h> includes. */
#define _SYS_CDEFS_H
#define __BEGIN_DECLS
#define __END_DECLS
#define __THROW

/*
 * Before version 1.2.5, musl declares basename() twice, in ways that conflict
 * in C23. This makes the two agree, and makes any call an error.
 */
#define basename(...) musl_basename(void)
