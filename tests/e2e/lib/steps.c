/*
 * steps.c - each step opens its own connection, so that it also works after a
 * restart of the member.
 */
#include "tests/e2e/lib/steps.h"

#include <stdio.h>
#include <string.h>

struct client *step_connect(struct cluster *c, size_t i)
{
    struct client *client = client_new(cluster_address(c, i));

    client_set_timeout(client, WAIT_TIMEOUT_MS);
    return client;
}

void step_put(struct cluster *c, size_t i, const char *key, const char *value)
{
    struct client *client = step_connect(c, i);

    step_succeeds(client_put(client, key, value, 0, nullptr));
    client_free(client);
}

void step_put_with_retries(struct cluster *c, size_t i, const char *key,
                           const char *value)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    struct answer a;

    for (;;) {
        struct client *client = step_connect(c, i);

        a = client_put(client, key, value, 0, nullptr);
        client_free(client);
        if (a.code != GRPC_UNAVAILABLE || clock_ms() >= deadline_ms) {
            break;
        }
        answer_release(&a);
        short_sleep();
    }
    step_succeeds(a);
}

void step_assert_answer(struct answer a, const char *value)
{
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_uint_eq(a.range->n_kvs, value != nullptr);
    if (value != nullptr) {
        ck_assert_uint_eq(a.range->kvs[0]->value.len, strlen(value));
        ck_assert_mem_eq(a.range->kvs[0]->value.data, value, strlen(value));
    }
    answer_release(&a);
}

void step_assert_value(struct cluster *c, size_t i, const char *key,
                       int64_t revision, const char *value)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    struct client *client = step_connect(c, i);
    struct answer a = client_get(client, key, revision, false);

    /* A new voter may apply its promotion later than the other members. */
    while (a.code != GRPC_OK && strstr(a.text, "for learner") != nullptr &&
           clock_ms() < deadline_ms) {
        answer_release(&a);
        short_sleep();
        a = client_get(client, key, revision, false);
    }
    step_assert_answer(a, value);
    client_free(client);
}

struct member_status step_status(struct cluster *c, size_t i)
{
    struct member_status s;

    ck_assert(cluster_status(c, i, &s));
    return s;
}

void step_wait_for_log(struct cluster *c, size_t i, const char *text)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;

    while (!cluster_log_has(c, i, text)) {
        ck_assert_msg(clock_ms() < deadline_ms, "member %zu never logged: %s",
                      i, text);
        short_sleep();
    }
}

size_t step_count_in_log(struct cluster *c, size_t i, const char *text)
{
    FILE *f = fopen(cluster_log(c, i), "re");
    char line[1024];
    size_t n = 0;

    ck_assert_ptr_nonnull(f);
    while (fgets(line, sizeof(line), f) != nullptr) {
        n += strstr(line, text) != nullptr;
    }
    ck_assert_int_eq(fclose(f), 0);
    return n;
}
