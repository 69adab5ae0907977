/*
 * files.h - certificates, and their temporary files, for tests.
 */
#ifndef PAWL_TESTS_TLS_FILES_H
#define PAWL_TESTS_TLS_FILES_H

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/tls/cert.h"
#include "proto/tls/tls.h"
#include "tests/suite.h"

/* A certificate for a client, of that CA. */
static inline struct cert new_client(const struct cert *ca, const char *name,
                                     const char *host)
{
    const struct cert_request request = {
        .uses = CERT_CLIENT | CERT_SERVER,
        .common_name = name,
        .hosts = &host,
        .n_hosts = 1,
        .valid_s = 3600,
    };
    struct cert c;
    char *error = nullptr;

    ck_assert_msg(cert_create(&request, ca, &c, &error), "%s", error);
    return c;
}

static inline struct tls *new_tls(const struct tls_config *config)
{
    char *error = nullptr;
    struct tls *t = tls_context_new(config, &error);

    ck_assert_msg(t != nullptr, "%s", error);
    return t;
}

/* A file with these bytes. The caller removes and frees its name. */
static inline char *write_bytes(const void *data, size_t size)
{
    const char *tmp = getenv("TMPDIR");
    char *name =
        mem_printf("%s/test-tls-XXXXXX", tmp != nullptr ? tmp : "/tmp");
    int fd = mkstemp(name);

    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(write(fd, data, size), (ssize_t)size);
    close(fd);
    return name;
}

static inline char *write_file(const char *text)
{
    return write_bytes(text, strlen(text));
}

static inline void remove_file(char *name)
{
    unlink(name);
    free(name);
}

#endif
