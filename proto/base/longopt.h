/*
 * longopt.h - getopt_long() without abbreviations. With them, a typo such as
 * --fr can mean --from-key, and each new flag can break a script.
 */
#ifndef PAWL_LONGOPT_H
#define PAWL_LONGOPT_H

#include <getopt.h>

/*
 * As getopt_long(), and not thread-safe either, but prints nothing. A flag that
 * is only the prefix of a name is unknown: the result is '?', optopt is 0, and
 * the flag is argv[optind - 1]. A flag that is followed by another one lacks
 * its value, as if a script's variable was unset: the result is then ':'.
 */
int longopt_next(int argc, char **argv, const char *letters,
                 const struct option *options);

#endif
