/*
 * test_cause.c - pawld's errors give the codes that pawlctl needs.
 * test_retry.c has the causes that decide on a retry.
 */
#include "client/c/call/cause.h"
#include "proto/base/status.h"
#include "tests/suite.h"

TEST(errors_of_administration_have_causes)
{
    ck_assert_int_eq(cause_find(ST_NOT_LEADER).cause, CAUSE_NOT_LEADER);
    ck_assert_int_eq(cause_find(ST_ROOT_ROLE_NOT_EXIST).cause,
                     CAUSE_NO_ROOT_ROLE);
}

TEST(only_texts_of_etcd_give_a_name)
{
    ck_assert_int_eq(cause_parse_etcd_text("etcdserver: no leader"),
                     ST_NO_LEADER);
    ck_assert_int_eq(cause_parse_etcd_text(status_text(ST_FENCED)), ST_OK);
}

TEST(text_of_a_named_error_gives_no_symptom)
{
    ck_assert_uint_eq(symptoms_of(ST_NO_LEADER, "n2: TLS failed"),
                      1U << SYMPTOM_NO_LEADER);
    ck_assert_uint_eq(symptoms_of(ST_OK, "TLS failed"), 1U << SYMPTOM_TLS);
    ck_assert_uint_eq(symptoms_of(ST_OK, "Connection refused"), 0);
}

TEST(status_has_a_text)
{
    ck_assert_str_eq(pawl_status_text(PAWL_LOST), "lease lost");
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
