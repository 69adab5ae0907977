/*
 * longopt.c - see longopt.h.
 */
#include "proto/base/longopt.h"

#include <string.h>

int longopt_next(int argc, char **argv, const char *letters,
                 const struct option *options)
{
    int found = -1, got, end;

    opterr = 0;
    got = getopt_long(argc, argv, letters, options, &found);
    if (found < 0) {
        return got;
    }
    /* The flag's value may be a separate word. */
    end = optarg == argv[optind - 1] ? optind - 1 : optind;
    if (strcspn(argv[end - 1] + 2, "=") == strlen(options[found].name)) {
        return got;
    }
    optind = end;
    optopt = 0;
    return '?';
}
