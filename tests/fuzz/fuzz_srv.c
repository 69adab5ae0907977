/*
 * fuzz_srv.c - a response of DNS with SRV records. Each record gives at most
 * one URL, which is valid and has the scheme of the query.
 */
#include "proto/base/srv.c" /* NOLINT(bugprone-suspicious-include) */
#include "proto/base/url.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer urls = {};

    if (add_urls(data, (int)size, "https", &urls) && urls.size > 0) {
        char **list;
        size_t n;

        buffer_append(&urls, "", 1);
        list = url_list((char *)urls.data, &n);
        ASSERT(n <= ns_get16(data + 6)); /* the number of answers */
        for (size_t i = 0; i < n; i++) {
            char *address = url_address(list[i]);

            ASSERT(address != nullptr && strncmp(list[i], "https://", 8) == 0);
            free(address);
        }
        url_list_free(list, n);
    }
    buffer_release(&urls);
    return 0;
}
