/*
 * site.h - the end of each program's help, with the address of the
 * documentation site. It is empty until packaging/set-names inserts a line.
 */
#ifndef PAWL_SITE_H
#define PAWL_SITE_H

/* clang-format off */
#define SITE_HELP \
    ""
/* clang-format on */

#endif
