/*
 * endpoints.h - the list of the addresses of servers. Pure.
 */
#ifndef PAWL_CLIENT_CALL_ENDPOINTS_H
#define PAWL_CLIENT_CALL_ENDPOINTS_H

#include <stdbool.h>
#include <stddef.h>

struct endpoints {
    char **addresses; /* as pawl_endpoint() returns them */
    size_t n;
};

/* Parses "host:port,http://host,https://host,...". tls: is it used for those
 * without a scheme? False: *out is empty, and error, of PAWL_ERROR_BYTES, gets
 * the reason. */
bool endpoints_parse(const char *list, bool tls, struct endpoints *out,
                     char *error);
/* "host:port" */
const char *endpoint_address(const char *endpoint);
void endpoints_release(struct endpoints *e);

#endif
