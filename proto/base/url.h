/*
 * url.h - parses URLs of etcd's flags: http://host:port, and lists of them.
 * Thread-safe.
 */
#ifndef PAWL_URL_H
#define PAWL_URL_H

#include <stdbool.h>
#include <stddef.h>

/*
 * "http://127.0.0.1:2379" or "https://..." to "127.0.0.1:2379"; the caller
 * frees it. NULL if text has another scheme, no host, no port in 0..65535, or a
 * path other than
 * "/".
 */
char *url_address(const char *text);
/* The same for a URL that may begin with https:// as well. */
char *url_client_address(const char *text, bool *is_https);
/* "[::1]:2379" to "::1". The caller frees it. */
char *url_host(const char *address);

/*
 * Split at commas and remove white space and empty parts. Returns an array of
 * *n strings, for url_list_free().
 */
char **url_list(const char *text, size_t *n);
void url_list_free(char **list, size_t n);

#endif
