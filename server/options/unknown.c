/*
 * unknown.c - see unknown.h.
 */
#include "server/options/unknown.h"

#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Levenshtein's: row[k] is the distance from the part of a that was read to the
 * first k characters of b. */
size_t unknown_distance(const char *a, const char *b)
{
    size_t size = strlen(b), distance;
    size_t *row = mem_alloc(size + 1, sizeof(*row));

    for (size_t k = 0; k <= size; k++) {
        row[k] = k;
    }
    for (; *a != '\0'; a++) {
        size_t diagonal = row[0]++;

        for (size_t k = 1; k <= size; k++) {
            size_t replaced = diagonal + (*a != b[k - 1]);

            diagonal = row[k];
            row[k] = smaller(replaced, smaller(row[k], row[k - 1]) + 1);
        }
    }
    distance = row[size];
    free(row);
    return distance;
}

bool unknown_is_close(const char *name, const char *flag)
{
    return unknown_distance(name, flag) <= strlen(flag) / 3;
}

bool unknown_is_about_security(const char *name)
{
    static const char *const words[] = {
        "audit",    "auth", "bcrypt",     "ca-file",  "cert",
        "cipher",   "cors", "crl",        "key-file", "secret",
        "security", "ssl",  "transport-", "tls",      "whitelist"};

    for (size_t i = 0; i < ARRAY_LENGTH(words); i++) {
        if (strstr(name, words[i]) != NULL) {
            return true;
        }
    }
    return false;
}

bool unknown_is_of_kubernetes(const char *name, const char *value)
{
    return fnmatch("*service-host", name, 0) == 0 ||
           fnmatch("*service-port*", name, 0) == 0 ||
           fnmatch("*port-[0-9]*-*p*", name, 0) == 0 || /* tcp, udp, sctp */
           (fnmatch("*port", name, 0) == 0 && strstr(value, "://") != NULL);
}
