/*
 * longopt.c - see longopt.h.
 */
#include "proto/base/longopt.h"

#include <ctype.h>
#include <string.h>

/* Is word one of these flags, with or without a value after '=', or "--"? */
static bool is_flag(const char *word, const char *letters,
                    const struct option *options)
{
    size_t size = strcspn(word, "=");

    if (word[0] != '-' || size < 2) {
        return false;
    }
    if (word[1] != '-') {
        return size == 2 && isalnum((unsigned char)word[1]) &&
               strchr(letters, word[1]) != nullptr;
    }
    for (; options->name != nullptr; options++) {
        if (strlen(options->name) == size - 2 &&
            strncmp(options->name, word + 2, size - 2) == 0) {
            return true;
        }
    }
    return word[2] == '\0';
}

int longopt_next(int argc, char **argv, const char *letters,
                 const struct option *options)
{
    int found = -1, got, end;

    opterr = 0;
    got = getopt_long(argc, argv, letters, options, &found);
    if (got == -1 || got == '?' || got == ':') {
        return got;
    }
    /* The flag's value may be a separate word. */
    end = optarg == argv[optind - 1] ? optind - 1 : optind;
    if (found >= 0 &&
        strcspn(argv[end - 1] + 2, "=") != strlen(options[found].name)) {
        optind = end;
        optopt = 0;
        return '?';
    }
    if (end < optind && is_flag(optarg, letters, options)) {
        optind = end;
        return ':';
    }
    return got;
}
