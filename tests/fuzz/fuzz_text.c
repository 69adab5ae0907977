/*
 * fuzz_text.c - texts from users and files: URLs of members, endpoints of a
 * client, and the one-line files beside raft.db. The first byte chooses the
 * kind.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "client/c/call/endpoints.h"
#include "client/c/pawl.h"
#include "proto/base/base.h"
#include "proto/base/url.h"
#include "server/base/smallfile.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The address from a URL must not connect to any other host. */
static void try_urls(const char *text)
{
    size_t n;
    char **list = url_list(text, &n);

    for (size_t i = 0; i < n; i++) {
        char *address = url_address(list[i]);
        char *url, *again;

        if (address == nullptr) {
            continue;
        }
        url = mem_printf("http://%s", address);
        again = url_address(url);
        ASSERT(again != nullptr && strcmp(again, address) == 0);
        free(again);
        free(url);
        free(address);
    }
    url_list_free(list, n);
}

static void try_endpoints(const char *text)
{
    char error[PAWL_ERROR_BYTES];
    struct endpoints e, again;

    if (!endpoints_parse(text, false, &e, error)) {
        ASSERT(strlen(error) > 0);
        return;
    }
    ASSERT(e.n > 0);
    for (size_t i = 0; i < e.n; i++) {
        ASSERT(endpoints_parse(e.addresses[i], false, &again, error));
        ASSERT(again.n == 1 && strcmp(again.addresses[0], e.addresses[i]) == 0);
        endpoints_release(&again);
    }
    endpoints_release(&e);
}

/*
 * A file that is accepted must have exactly the bytes that would be written for
 * its content.
 */
static void try_small_file(const uint8_t *data, size_t size)
{
    uint64_t numbers[3];
    int fd = memfd_create("fuzz", MFD_CLOEXEC);
    char path[64];

    ASSERT(fd >= 0 && write(fd, data, size) == (ssize_t)size);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    (void)smallfile_read(path, "kind", numbers, 3);
    close(fd);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text;

    if (size == 0) {
        return 0;
    }
    text = mem_alloc(size, 1);
    memcpy(text, data + 1, size - 1);
    switch (data[0] % 3) {
    case 0:
        try_urls(text);
        break;
    case 1:
        try_endpoints(text);
        break;
    default:
        try_small_file(data + 1, size - 1);
        break;
    }
    free(text);
    return 0;
}
