/* endpoints.h - parses and stores the list of server addresses. */
#ifndef PAWL_CLIENT_CALL_ENDPOINTS_H
#define PAWL_CLIENT_CALL_ENDPOINTS_H

#include <stddef.h>

struct endpoints {
    char **addresses; /* as pawl_endpoint() returns them */
    size_t n;
};

/* Parses "host:port,http://host,https://host,...". tls says whether endpoints
 * without a scheme use TLS. On failure it returns false, leaves *out empty, and
 * writes the reason to error, which has PAWL_ERROR_BYTES. */
bool endpoints_parse(const char *list, bool tls, struct endpoints *out,
                     char *error);
/* Returns the endpoint without "https://". */
const char *endpoint_address(const char *endpoint);
void endpoints_release(struct endpoints *e);

#endif
