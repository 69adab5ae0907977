/*
 * resolver.c - intercepts the C library's getaddrinfo() for host names that end
 * with ".test". The file that RESOLVER_ENV names decides each result. It holds
 * an address, "fail", or "hang", which blocks lookups until the file changes.
 * A number after an address is the duration of each lookup, in ms.
 */
#include <dlfcn.h>
#include <netdb.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define RESOLVER_ENV "PAWL_TEST_RESOLVER"

typedef int resolve(const char *node, const char *service,
                    const struct addrinfo *hints, struct addrinfo **result);

static void look(char *answer, int size)
{
    const char *path = getenv(RESOLVER_ENV);
    FILE *f = path != nullptr ? fopen(path, "r") : nullptr;

    if (f == nullptr || fgets(answer, size, f) == nullptr) {
        abort();
    }
    fclose(f);
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

int getaddrinfo(const char *node, const char *service,
                const struct addrinfo *hints, struct addrinfo **result)
{
    resolve *real = (resolve *)(uintptr_t)dlsym(RTLD_NEXT, "getaddrinfo");
    size_t size = node != nullptr ? strlen(node) : 0;
    char answer[64], *delay_ms = answer;

    if (size < 5 || strcmp(node + size - 5, ".test") != 0 ||
        (hints->ai_flags & AI_NUMERICHOST) != 0) {
        return real(node, service, hints, result);
    }
    for (look(answer, sizeof(answer)); strcmp(answer, "hang") == 0;
         look(answer, sizeof(answer))) {
        usleep(10000);
    }
    (void)strsep(&delay_ms, " ");
    if (delay_ms != nullptr) {
        usleep((useconds_t)strtoul(delay_ms, nullptr, 10) * 1000);
    }
    return strcmp(answer, "fail") == 0 ? EAI_AGAIN
                                       : real(answer, service, hints, result);
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
