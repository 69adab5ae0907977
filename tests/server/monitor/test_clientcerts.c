/*
 * test_clientcerts.c - which client certificates are reported, and how long.
 */
#include <stdio.h>
#include <string.h>

#include "server/monitor/clientcerts.h"
#include "tests/suite.h"

#define HOUR_S INT64_C(3600)
#define DAY_S (24 * HOUR_S)
#define NOW_S INT64_C(1800000000)

static struct clientcerts c;

static void release(void)
{
    clientcerts_release(&c);
    c = (struct clientcerts){};
}

/* A client connects with a certificate that lasts a year. */
static void connect_as(const char *name, int64_t days_left)
{
    clientcerts_record(
        &c, name, (struct tls_validity){NOW_S + days_left * DAY_S, 365 * DAY_S},
        NOW_S);
}

/* Returns the reported days left at NOW_S, or -1. */
static int64_t reported(const char *name, int64_t after_s)
{
    const struct clientcert *s;

    for (size_t i = 0;
         (s = clientcerts_next(&c, &i, NOW_S + after_s)) != nullptr;) {
        if (strcmp(s->name, name) == 0) {
            return (s->validity.expires - NOW_S) / DAY_S;
        }
    }
    return -1;
}

TEST(certificate_that_needs_renewal_is_reported_for_25_hours)
{
    connect_as("fresh", 31);
    connect_as("backup", 29);
    ck_assert_int_eq(reported("fresh", 0), -1);
    ck_assert_int_eq(reported("backup", 25 * HOUR_S - 1), 29);
    ck_assert_int_eq(reported("backup", 25 * HOUR_S), -1);
}

TEST(short_lived_certificate_is_reported_only_for_its_lifetime)
{
    clientcerts_record(&c, "job", (struct tls_validity){NOW_S + 60, HOUR_S},
                       NOW_S);
    ck_assert_int_eq(reported("job", HOUR_S - 1), 0);
    ck_assert_int_eq(reported("job", HOUR_S), -1);
}

TEST(only_a_later_certificate_of_the_same_name_ends_a_report)
{
    connect_as("root", 5);
    connect_as("app", 9);
    clientcerts_record(&c, "root", (struct tls_validity){NOW_S + DAY_S, DAY_S},
                       NOW_S);
    connect_as("other", 365);
    ck_assert_int_eq(reported("root", 0), 5);
    connect_as("root", 365);
    ck_assert_int_eq(reported("root", 0), -1);
    ck_assert_int_eq(reported("app", 0), 9);
    connect_as("root", 5); /* another machine still has the old file */
    ck_assert_int_eq(reported("root", 0), 5);
}

TEST(full_table_keeps_the_most_urgent_certificates)
{
    char name[20];

    for (int i = 0; i < CLIENTCERTS_MAX; i++) {
        snprintf(name, sizeof(name), "u%d", i);
        connect_as(name, i == 7 ? 20 : 10);
    }
    connect_as("fresh", 365);
    connect_as("later", 25);
    ck_assert_int_eq(reported("later", 0), -1);
    ck_assert_int_eq(reported("u7", 0), 20);
    connect_as("sooner", 15);
    ck_assert_int_eq(reported("sooner", 0), 15);
    ck_assert_int_eq(reported("u7", 0), -1);
    connect_as("u3", 365);
    connect_as("later", 25);
    ck_assert_int_eq(reported("later", 0), 25);
    ck_assert_int_eq(reported("sooner", 0), 15);
}

int main(void)
{
    return suite_run(nullptr, release);
}
