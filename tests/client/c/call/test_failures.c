/*
 * test_failures.c - the error text of a call that failed at several endpoints.
 */
#include <stdlib.h>

#include "client/c/call/retry.h"
#include "tests/suite.h"

#define NO_LEADER                                                              \
    {GRPC_UNAVAILABLE, "etcdserver: no leader", true, .claim = RPC_OUTCOME_NONE}
#define REFUSED                                                                \
    {GRPC_UNAVAILABLE, "Connection refused", false, .claim = RPC_OUTCOME_NONE}
#define TIMEOUT                                                                \
    {GRPC_DEADLINE_EXCEEDED, "context deadline exceeded", true,                \
     .claim = RPC_OUTCOME_NONE}
#define WITHOUT_TEXT {GRPC_INTERNAL, "", true, .claim = RPC_OUTCOME_NONE}

static const struct {
    struct {
        size_t endpoint;
        struct outcome outcome;
    } attempts[4];
    size_t n;
    const char *text;
} table[] = {
    {{{1, REFUSED}}, 1, "b:1: Connection refused"},
    /*
     * An error response is listed before a timeout, and a timeout before a
     * rejection.
     */
    {{{0, NO_LEADER}, {1, REFUSED}, {2, TIMEOUT}},
     3,
     "a:1: etcdserver: no leader; c:1: timed out waiting for a response; "
     "b:1: Connection refused"},
    /* Among failures of one kind, the latest comes first. */
    {{{0, REFUSED}, {1, REFUSED}},
     2,
     "b:1: Connection refused; a:1: Connection refused"},
    /* Each endpoint appears once, with its last failure. */
    {{{0, REFUSED}, {0, NO_LEADER}}, 2, "a:1: etcdserver: no leader"},
    /*
     * A timeout, often that of the whole call, does not hide the previous
     * failure.
     */
    {{{0, NO_LEADER}, {0, TIMEOUT}},
     2,
     "a:1: timed out waiting for a response, previous attempt: etcdserver: no "
     "leader"},
    {{{0, WITHOUT_TEXT}}, 1, "a:1: INTERNAL"},
};

TEST(most_useful_error_comes_first, .runs = ARRAY_LENGTH(table))
{
    char *addresses[] = {(char[]){"a:1"}, (char[]){"b:1"}, (char[]){"c:1"}};
    const struct endpoints endpoints = {.addresses = addresses, .n = 3};
    struct failures f;
    char *text;

    failures_init(&f, 3);
    for (size_t i = 0; i < table[_i].n; i++) {
        failures_add(&f, table[_i].attempts[i].endpoint,
                     &table[_i].attempts[i].outcome);
    }
    text = failures_text(&f, &endpoints);
    ck_assert_str_eq(text, table[_i].text);
    free(text);
    failures_release(&f);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
