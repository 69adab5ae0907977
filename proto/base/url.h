/*
 * url.h - parses URLs of etcd's flags: http://host:port, unix://path, and lists
 * of them.
 * Thread-safe.
 */
#ifndef PAWL_URL_H
#define PAWL_URL_H

#include <stddef.h>

/* The longest path of a Unix socket that Linux allows. */
#define URL_PATH_BYTES_MAX 107
/* For error messages: what url_client_address() requires of a Unix socket. */
#define URL_PATH_RULE                                                          \
    "a path of 1 to 107 ASCII characters without spaces, '%', '?' or '#'"

/*
 * Convert "http://127.0.0.1:2379" or "https://..." to "127.0.0.1:2379"; the
 * caller frees it. Returns NULL if text has another scheme, no host, no port in
 * 0..65535, or a path other than "/".
 */
char *url_address(const char *text);
/* The same for a client URL, which may also name a Unix socket. The address of
 * a Unix socket is its whole URL. */
char *url_client_address(const char *text);
/* Is the scheme https or unixs? */
bool url_uses_tls(const char *text);
/*
 * The file of a Unix socket, as a pointer into text; NULL if text does not name
 * one. The forms are unix:///absolute, unix://relative and unix:either, also
 * with the scheme unixs. A port is a part of the file name: "unix://a:1" is the
 * file "a:1". But "unix:2379" is a host and a port.
 */
const char *url_socket_path(const char *text);
/*
 * Convert "[::1]:2379" to "::1". As in etcd, the host of a Unix socket is its
 * file name without a port: the server's certificate must have that name. The
 * caller frees it.
 */
char *url_host(const char *address);

/*
 * Split at commas and remove white space and empty parts. Returns an array of
 * *n strings, for url_list_free().
 */
char **url_list(const char *text, size_t *n);
void url_list_free(char **list, size_t n);

/* Whether host is an IPv4 or IPv6 address without brackets, and not a name. */
bool url_is_ip_address(const char *host);

#endif
