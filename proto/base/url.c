/*
 * url.c - parses URLs.
 */
#include "proto/base/url.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/base.h"

/* DNS has no longer names. The URLs of all members are in each configuration
 * entry, and in the first message of a snapshot, which must be small. */
#define HOST_BYTES_MAX 255

static bool is_port(const char *text, size_t size)
{
    long port = 0;

    if (size == 0 || size > 5) {
        return false;
    }
    for (size_t i = 0; i < size; i++) {
        if (!isdigit((unsigned char)text[i])) {
            return false;
        }
        port = port * 10 + (text[i] - '0');
    }
    return port <= 65535;
}

/* The characters of host names and addresses. Other scripts are encoded as
 * xn--; % starts an IPv6 zone. */
static bool is_host(const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        if (text[i] <= ' ' || text[i] > '~') {
            return false;
        }
    }
    return size > 0 && size <= HOST_BYTES_MAX;
}

char *url_client_address(const char *text, bool *is_https)
{
    const char *host, *colon;
    size_t size;

    *is_https = strncasecmp(text, "https://", 8) == 0;
    if (!*is_https && strncasecmp(text, "http://", 7) != 0) {
        return NULL;
    }
    host = text + (*is_https ? 8 : 7);
    size = strcspn(host, "/");
    if (host[size] == '/' && host[size + 1] != '\0') {
        return NULL;
    }
    colon = memrchr(host, ':', size);
    if (colon == NULL || !is_host(host, (size_t)(colon - host)) ||
        !is_port(colon + 1, (size_t)(host + size - colon - 1))) {
        return NULL;
    }
    return mem_printf("%.*s", (int)size, host);
}

char *url_address(const char *text)
{
    bool is_https;

    return url_client_address(text, &is_https);
}

char *url_host(const char *address)
{
    const char *colon = strrchr(address, ':');
    bool brackets = address[0] == '[';
    int size = colon != NULL ? (int)(colon - address) : (int)strlen(address);

    if (brackets && size >= 2) {
        return mem_printf("%.*s", size - 2, address + 1);
    }
    return mem_printf("%.*s", size, address);
}

char **url_list(const char *text, size_t *n)
{
    char **list = NULL;

    *n = 0;
    while (*text != '\0') {
        size_t size, end;

        text += strspn(text, " \t\r\n");
        end = size = strcspn(text, ",");
        while (size > 0 && isspace((unsigned char)text[size - 1])) {
            size--;
        }
        if (size > 0) {
            ARRAY_APPEND(list, *n, mem_printf("%.*s", (int)size, text));
        }
        text += end + (text[end] == ',');
    }
    return list;
}

void url_list_free(char **list, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        free(list[i]);
    }
    free(list);
}
