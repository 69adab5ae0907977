/*
 * test_failures.c - a client survives OpenSSL's errors, and then accepts no
 * server that it would otherwise reject. OpenSSL's allocator causes the errors.
 */
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>

#include "proto/tls/cert.h"
#include "proto/tls/tls.h"
#include "tests/suite.h"

static bool is_client_running;
/* The allocation that counts this down to zero fails. */
static long countdown;

/*
 * Only the allocations of these source files fail. They create the objects that
 * pawl asks for. Elsewhere, OpenSSL itself crashes after some failures.
 */
static bool may_fail(const char *file)
{
    static const char *const files[] = {"/ssl_lib.c", "/bio_lib.c",
                                        "/bio_meth.c", "/x509_vfy.c",
                                        "/x509_vpm.c"};

    for (size_t i = 0; i < ARRAY_LENGTH(files); i++) {
        if (file != nullptr && strstr(file, files[i]) != nullptr) {
            return true;
        }
    }
    return false;
}

static void *failing_realloc(void *block, size_t size, const char *file,
                             int line)
{
    (void)line;
    if (is_client_running && may_fail(file) && --countdown == 0) {
        return nullptr;
    }
    return realloc(block, size);
}

static void *failing_malloc(size_t size, const char *file, int line)
{
    return failing_realloc(nullptr, size, file, line);
}

/* Returns true if the client completes the handshake. */
static bool handshake(struct tls *client, struct tls *server, const char *host)
{
    struct tls_session *ends[2] = {tls_connect(client, host)};
    bool is_open;

    is_client_running = false;
    ends[1] = tls_accept(server);
    for (int from = 0; tls_has_output(ends[from]); from = !from) {
        struct buffer records = {};
        uint8_t *data;

        tls_encrypt(ends[from], nullptr, 0, &records);
        data = mem_alloc(records.size + TLS_RECORD_BYTES, 1);
        is_client_running = from == 1;
        (void)tls_decrypt(ends[!from], records.data, records.size, data);
        is_client_running = false;
        free(data);
        buffer_release(&records);
    }
    is_open = tls_is_open(ends[0]);
    ck_assert(is_open || tls_error(ends[0]) != nullptr);
    tls_session_free(ends[1]);
    tls_session_free(ends[0]);
    return is_open;
}

static const struct {
    const char *host;
    bool is_accepted;
} hosts[] = {{"right", true}, {"wrong", false}, {"10.0.0.1", false}};

TEST(failed_allocation_gives_an_error_and_skips_no_check,
     .runs = ARRAY_LENGTH(hosts))
{
    const struct cert_request request = {
        .uses = CERT_SERVER,
        .common_name = "test",
        .hosts = &hosts[0].host,
        .n_hosts = 1,
        .valid_s = 3600,
    };
    struct cert cert;
    struct tls *server;
    char *error = nullptr;
    bool is_open = false;
    long n = 0;

    ck_assert(cert_create(&request, nullptr, &cert, &error));
    server = tls_context_new(
        &(struct tls_config){.cert = cert.certificate, .key = cert.key},
        &error);
    do {
        struct tls *client;

        countdown = ++n;
        is_client_running = true;
        client = tls_context_new(
            &(struct tls_config){.check = TLS_CHECK_CA, .ca = cert.certificate},
            &error);
        ck_assert((client == nullptr) == (error != nullptr));
        is_open =
            client != nullptr && handshake(client, server, hosts[_i].host);
        is_client_running = false;
        ck_assert_msg(!is_open || hosts[_i].is_accepted,
                      "accepted after allocation %ld has failed", n);
        ck_assert_uint_eq(ERR_peek_error(), 0);
        tls_context_free(client);
        free(error);
        error = nullptr;
    } while (countdown <= 0); /* until a round has no failure */
    ck_assert_int_gt(n, 10);
    ck_assert(is_open == hosts[_i].is_accepted);
    tls_context_free(server);
    cert_release(&cert);
}

static void plain_free(void *block, const char *file, int line)
{
    (void)file;
    (void)line;
    free(block);
}

int main(void)
{
    if (!CRYPTO_set_mem_functions(failing_malloc, failing_realloc,
                                  plain_free)) {
        return 1;
    }
    return suite_run(nullptr, nullptr);
}
