/*
 * test_session.c - the sessions and sequences that the library sends, and what
 * it concludes from the responses.
 */
#include <stdio.h>
#include <string.h>

#include "client/c/internal.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

static struct fake one, two;
static struct pawl *p;

static void setup(void)
{
    char list[80];

    fake_start(&one);
    fake_start(&two);
    one.has_sessions = two.has_sessions = true;
    snprintf(list, sizeof(list), "%s,%s", one.address, two.address);
    p = pawl_open(
        &(struct pawl_options){.endpoints = list, .endpoints_in_order = true},
        nullptr);
}

static void teardown(void)
{
    pawl_close(p);
    fake_stop(&one);
    fake_stop(&two);
}

static enum pawl_status put(void)
{
    return pawl_put(p, pawl_text("k"), pawl_text("v"), nullptr, nullptr);
}

static void fail_with(struct fake *f, enum fake_method m,
                      enum fake_response how, enum status st)
{
    fake_respond_with(f, m, how, status_code(st), status_text(st));
}

static void ck_assert_sequences(struct fake *f, const char *expected)
{
    pthread_mutex_lock(&f->mutex);
    ck_assert_str_eq(f->sequences, expected);
    pthread_mutex_unlock(&f->mutex);
}

TEST(J1_write_is_retried_with_its_sequence)
{
    fake_respond_with(&one, FAKE_PUT, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_sequences(&one, "s1/64 ");
    ck_assert_sequences(&two, "s1/64 s1/128 ");
    ck_assert_uint_eq(fake_calls(&two, FAKE_RENEW), 0);
}

TEST(only_a_handle_that_writes_has_a_lease_until_it_is_closed)
{
    ck_assert_int_eq(pawl_get(p, pawl_text("k"), nullptr, nullptr), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_OPEN), 0);
    ck_assert_int_eq(put(), PAWL_OK);
    pawl_close(p);
    p = nullptr;
    ck_assert_uint_eq(fake_calls(&one, FAKE_REVOKE), 1);
}

static const struct {
    enum fake_response how;
    enum status status;
    enum pawl_status result;
} retries[] = {
    {FAKE_FAIL, ST_SESSION_ENDED, PAWL_MAYBE_APPLIED},
    {FAKE_FAIL, ST_PERMISSION_DENIED, PAWL_MAYBE_APPLIED},
    {FAKE_FAIL, ST_CLUSTER_ID_MISMATCH, PAWL_MAYBE_APPLIED},
    {FAKE_RECORDED, ST_FENCED, PAWL_FENCED},
    {FAKE_RECORDED, ST_NO_SPACE, PAWL_LIMIT_EXCEEDED},
    {FAKE_RECORDED, ST_RESULT_LOST, PAWL_RESULT_LOST},
};

TEST(J2_only_a_recorded_error_settles_the_outcome_of_an_earlier_attempt,
     .runs = ARRAY_LENGTH(retries))
{
    fake_respond_with(&one, FAKE_PUT, FAKE_DROP, GRPC_OK, nullptr);
    fail_with(&two, FAKE_PUT, retries[_i].how, retries[_i].status);
    ck_assert_int_eq(put(), retries[_i].result);
    ck_assert_ptr_nonnull(
        strstr(pawl_error(p), status_text(retries[_i].status)));
    ck_assert_sequences(&two, "s1/64 ");
}

/* After the last two, another client has used the session. */
static const enum status ends[] = {ST_SESSION_ENDED, ST_SEQUENCE_TOO_OLD,
                                   ST_SEQUENCE_REUSED};

TEST(write_that_was_only_rejected_gets_a_new_session,
     .runs = ARRAY_LENGTH(ends))
{
    fail_with(&one, FAKE_PUT, FAKE_FAIL, ends[_i]);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_sequences(&one, "s1/64 s2/128 ");
}

/* Another user has attached a key to its lease. */
TEST(session_whose_renewal_is_rejected_is_replaced)
{
    ck_assert_int_eq(put(), PAWL_OK);
    p->session.valid_until_ms = 0;
    fail_with(&one, FAKE_RENEW, FAKE_FAIL, ST_PERMISSION_DENIED);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_sequences(&one, "s1/64 s2/128 ");
}

/*
 * The endpoint acts like etcd's gRPC proxy in front of pawld, which drops the
 * sequence.
 */
TEST(J1_write_is_not_retried_at_an_endpoint_without_sessions)
{
    char list[80];

    pawl_close(p);
    fake_stop(&two);
    fake_start_etcd(&two);
    snprintf(list, sizeof(list), "%s,%s", one.address, two.address);
    p = pawl_open(
        &(struct pawl_options){.endpoints = list, .endpoints_in_order = true},
        nullptr);
    fake_respond_with(&one, FAKE_PUT, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(put(), PAWL_MAYBE_APPLIED);
    ck_assert_uint_eq(fake_calls(&two, FAKE_PUT), 0);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_sequences(&two, "");
}

TEST(handle_gives_up_sessions_if_a_proxy_drops_their_metadata)
{
    const struct pawl_fence wrong = {pawl_text("l/7"), 0};

    /* The same error can also result from a mistake of the caller. */
    fail_with(&one, FAKE_PUT, FAKE_FAIL, ST_INVALID_FENCE);
    ck_assert_int_eq(pawl_put(p, pawl_text("k"), pawl_text("v"),
                              &(struct pawl_put_options){.fence = &wrong},
                              nullptr),
                     PAWL_INVALID);
    fail_with(&one, FAKE_PUT, FAKE_FAIL, ST_INVALID_FENCE);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_sequences(&one, "s1/64 s1/128 ");
}

TEST(session_outlasts_the_deadline_of_each_write)
{
    ck_assert_int_eq(put(), PAWL_OK);
    fake_set_ttl(&one, 20);
    p->session.valid_until_ms = clock_boot_ms() + 5000;
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_uint_eq(fake_calls(&one, FAKE_RENEW), 1);
    fake_set_ttl(&one, 0);
    p->session.valid_until_ms = 0;
    ck_assert_int_eq(put(), PAWL_OK);
    pawl_set_call_timeout(p, 60000);
    ck_assert_int_eq(put(), PAWL_OK);
    ck_assert_sequences(&one, "s1/64 s1/128 s2/192 s3/256 ");
}

TEST(J1_write_without_a_session_is_not_retried)
{
    fail_with(&one, FAKE_OPEN, FAKE_FAIL, ST_NO_SPACE);
    fake_respond_with(&one, FAKE_PUT, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(put(), PAWL_MAYBE_APPLIED);
    ck_assert_uint_eq(fake_calls(&two, FAKE_PUT), 0);
}

TEST(release_goes_on_without_its_ended_session)
{
    ck_assert_int_eq(put(), PAWL_OK);
    fail_with(&one, FAKE_RELEASE, FAKE_FAIL, ST_SESSION_ENDED);
    ck_assert_int_eq(pawl_lock_release(p, pawl_text("l/7"), 2, nullptr),
                     PAWL_OK);
    ck_assert_sequences(&one, "s1/64 s1/128 ");
    ck_assert_uint_eq(fake_calls(&one, FAKE_RELEASE), 2);
}

int main(void)
{
    return suite_run(setup, teardown);
}
