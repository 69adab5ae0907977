/*
 * test_expiry.c - which certificate of a file is reported, and when.
 */
#include "server/monitor/expiry.h"
#include "tests/proto/tls/files.h"
#include "tests/suite.h"

#define DAY_S INT64_C(86400)

static const struct {
    const char *why;
    int64_t lifetime_s, left_s;
    bool needs_renewal;
} renewals[] = {
    {"30 days of a year", 365 * DAY_S, 30 * DAY_S, false},
    {"less than 30 days of a year", 365 * DAY_S, 30 * DAY_S - 1, true},
    {"a third of 90 days, and a late renewal", 90 * DAY_S, 29 * DAY_S, false},
    {"a quarter of a day", DAY_S, DAY_S / 4, false},
    {"less than a quarter of a day", DAY_S, DAY_S / 4 - 1, true},
    {"it has expired", 0, -1, true},
};

TEST(renewal_is_overdue_in_the_last_30_days_and_the_last_quarter,
     .runs = ARRAY_LENGTH(renewals))
{
    struct tls_validity v = {1800000000, renewals[_i].lifetime_s};

    ck_assert_msg(expiry_needs_renewal(v, v.expires - renewals[_i].left_s) ==
                      renewals[_i].needs_renewal,
                  "%s", renewals[_i].why);
}

static struct cert new_ca_for(const char *name, const struct cert *issuer,
                              int64_t days)
{
    const struct cert_request request = {
        .uses = CERT_CA, .common_name = name, .valid_s = days * DAY_S};
    struct cert c;
    char *error = nullptr;

    ck_assert_msg(cert_create(&request, issuer, &c, &error), "%s", error);
    return c;
}

/* In these tests, the file of the CAs has the longest lifetime. */
static void keep_longest(void *context, const char *file,
                         struct tls_validity validity)
{
    struct tls_validity *kept = context;

    (void)file;
    if (validity.lifetime_s > kept->lifetime_s) {
        *kept = validity;
    }
}

/* The bundle has CAs that last 10, 20 and 30 days. */
static const struct {
    const char *why;
    int issuer; /* of the own certificate; 3: a CA that is not in the bundle */
    bool is_renewed;  /* the bundle also has the issuer with 40 days */
    bool has_chain;   /* an intermediate CA is in between */
    int64_t day;      /* of the question */
    int64_t reported; /* the lifetime of the reported CA, in days */
} bundles[] = {
    {"no CA has expired", 2, false, false, 5, 10},
    {"a CA has just expired, and may have clients", 2, false, false, 12, 10},
    {"it expired more than three days ago", 2, false, false, 14, 20},
    {"only the issuer is left", 2, false, false, 25, 30},
    {"the issuer has expired", 1, false, false, 25, 20},
    {"the issuer of a chain has expired", 1, false, true, 25, 20},
    {"the issuer has expired, but was renewed", 1, true, false, 25, 30},
    {"the CAs are only for clients", 3, false, false, 25, 30},
    {"all CAs have expired", 3, false, false, 35, 30},
};

TEST(expired_ca_is_reported_only_if_the_bundle_depends_on_it,
     .runs = ARRAY_LENGTH(bundles))
{
    struct cert cas[] = {
        new_ca_for("a", nullptr, 10), new_ca_for("b", nullptr, 20),
        new_ca_for("c", nullptr, 30), new_ca_for("d", nullptr, 50)};
    const struct cert *issuer = &cas[bundles[_i].issuer];
    struct cert middle = new_ca_for("intermediate", issuer, 50);
    struct cert own = new_client(bundles[_i].has_chain ? &middle : issuer,
                                 "member", "localhost");
    char *error = nullptr;
    char *renewed = bundles[_i].is_renewed
                        ? cert_add_hosts(issuer->certificate, issuer,
                                         40 * DAY_S, nullptr, 0, &error)
                        : mem_strdup("");
    char *chain = mem_printf("%s%s", own.certificate,
                             bundles[_i].has_chain ? middle.certificate : "");
    char *text = mem_printf("%s%s%s%s", renewed, cas[2].certificate,
                            cas[0].certificate, cas[1].certificate);
    char *file = write_file(text);
    struct tls *t = new_tls(&(struct tls_config){
        .check = TLS_CHECK_CA, .cert = chain, .key = own.key, .ca_file = file});
    struct tls_validity v = {};

    ck_assert_pstr_eq(error, nullptr);
    expiry_each_file(t, clock_wall_ms() / 1000 + bundles[_i].day * DAY_S,
                     keep_longest, &v);
    ck_assert_msg(v.lifetime_s / DAY_S == bundles[_i].reported, "%s: %d days",
                  bundles[_i].why, (int)(v.lifetime_s / DAY_S));
    tls_context_free(t);
    remove_file(file);
    free(text);
    free(chain);
    free(renewed);
    cert_release(&middle);
    cert_release(&own);
    for (size_t i = 0; i < ARRAY_LENGTH(cas); i++) {
        cert_release(&cas[i]);
    }
}

TEST(expired_issuer_of_either_own_certificate_is_reported, .runs = 2)
{
    struct cert cas[] = {new_ca_for("a", nullptr, 10),
                         new_ca_for("b", nullptr, 20)};
    struct cert server = new_client(&cas[_i], "member", "localhost"),
                client = new_client(&cas[1 - _i], "member", "localhost");
    char *text = mem_printf("%s%s", cas[0].certificate, cas[1].certificate);
    char *files[] = {write_file(text), write_file(server.certificate),
                     write_file(server.key), write_file(client.certificate),
                     write_file(client.key)};
    struct tls *t = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                                 .ca_file = files[0],
                                                 .cert_file = files[1],
                                                 .key_file = files[2],
                                                 .client_cert_file = files[3],
                                                 .client_key_file = files[4]});
    struct tls_validity v = {};

    expiry_each_file(t, clock_wall_ms() / 1000 + 15 * DAY_S, keep_longest, &v);
    ck_assert_int_eq(v.lifetime_s / DAY_S, 10);
    tls_context_free(t);
    for (size_t i = 0; i < ARRAY_LENGTH(files); i++) {
        remove_file(files[i]);
    }
    free(text);
    cert_release(&server);
    cert_release(&client);
    cert_release(&cas[0]);
    cert_release(&cas[1]);
}

/* The first certificate of each row is the more urgent one. The time is 0. */
static const struct {
    const char *why;
    struct tls_validity first, second;
} pairs[] = {
    {"a fresh certificate that was cut off at the end of its CA",
     {2 * DAY_S, 1825 * DAY_S},
     {2 * DAY_S, 2 * DAY_S}},
    {"a fresh certificate that expires before its old CA",
     {20 * DAY_S, 1825 * DAY_S},
     {DAY_S, DAY_S}},
    {"a warning must not hide the critical alert",
     {2 * DAY_S, 1825 * DAY_S},
     {DAY_S / 5, DAY_S}},
    {"neither needs renewal", {DAY_S, DAY_S}, {40 * DAY_S, 365 * DAY_S}},
    {"both end together", {40 * DAY_S, 365 * DAY_S}, {40 * DAY_S, 90 * DAY_S}},
    {"one has expired", {-1, DAY_S}, {DAY_S, 365 * DAY_S}},
};

TEST(each_certificate_is_judged_by_its_own_lifetime,
     .runs = ARRAY_LENGTH(pairs))
{
    ck_assert_msg(
        expiry_is_more_urgent(pairs[_i].first, pairs[_i].second, 0) &&
            !expiry_is_more_urgent(pairs[_i].second, pairs[_i].first, 0),
        "%s", pairs[_i].why);
}

TEST(short_lived_ca_does_not_hide_another_one_of_its_file)
{
    struct cert old = new_ca_for("a", nullptr, 400),
                brief = new_ca_for("b", nullptr, 1);
    char *text = mem_printf("%s%s", brief.certificate, old.certificate);
    char *file = write_file(text);
    struct tls *t =
        new_tls(&(struct tls_config){.check = TLS_CHECK_CA, .ca_file = file});
    const char *name = nullptr;
    const struct tls_certificates *c = tls_next_file(t, &(size_t){}, &name);
    struct tls_validity v = {};

    c->list[1].expires = c->list[0].expires + DAY_S;
    expiry_each_file(t, clock_wall_ms() / 1000, keep_longest, &v);
    ck_assert_int_eq(v.lifetime_s / DAY_S, 400);
    tls_context_free(t);
    remove_file(file);
    free(text);
    cert_release(&old);
    cert_release(&brief);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
