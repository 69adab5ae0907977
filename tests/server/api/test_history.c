/*
 * pawl.v1.History: the changes of a key, and the revision at a time.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/server/fixture/users.h"
#include "tests/suite.h"

static char shown[4000]; /* the last response */

/* A change is "REVISION TIME USER VALUE, ". */
static void show(const ProtobufCMessage *m)
{
    const Pawl__V1__ChangesResponse *rs = (const void *)m;
    const Pawl__V1__RevisionAtResponse *at = (const void *)m;
    FILE *f = fmemopen(shown, sizeof(shown), "w");

    shown[0] = '\0';
    if (m->descriptor == &pawl__v1__revision_at_response__descriptor) {
        fprintf(f, "%" PRId64 " %" PRId64, at->revision, at->time);
    } else if (m->descriptor == &pawl__v1__changes_response__descriptor) {
        for (size_t i = 0; i < rs->n_changes; i++) {
            const Pawl__V1__Change *c = rs->changes[i];

            ck_assert(c->deleted ? c->kv == nullptr
                                 : c->kv->mod_revision == c->revision);
            fprintf(f, "%" PRId64 " %" PRId64 " %s %.*s, ", c->revision,
                    c->time, c->user, c->deleted ? 1 : (int)c->kv->value.len,
                    c->deleted ? "-" : (const char *)c->kv->value.data);
        }
        fputs(rs->more ? "more" : "end", f);
    }
    fclose(f);
}

/* The response, or the error. */
static const char *call(const char *method, const char *user,
                        const char *request)
{
    struct call x;

    users_call(&x, method, user, request);
    if (x.code != GRPC_OK) {
        snprintf(shown, sizeof(shown), "%s", x.text);
    }
    return shown;
}

#define PUT "/etcdserverpb.KV/Put"
#define CHANGES(request) call("/pawl.v1.History/Changes", "rita", request)
#define AT(time)                                                               \
    call("/pawl.v1.History/RevisionAt", "rita", "{\"time\":" #time "}")

/* The revisions 10 to 14. */
static void setup(void)
{
    users_setup();
    call_on_response = show;
    one_node.wall_s = 100;
    call(PUT, "anna", "{\"key\":<a/k>,\"value\":<one>}");
    call(PUT, "willy", "{\"key\":<a/k>,\"value\":<two>}");
    one_node.wall_s = 200;
    call(PUT, "anna", "{\"key\":<a/other>}");
    one_node.wall_s = 300;
    call("/etcdserverpb.KV/DeleteRange", "root", "{\"key\":<a/k>}");
    one_node.wall_s = 400;
    call(PUT, "anna", "{\"key\":<a/k>,\"value\":<three>}");
}

/* Old values are then only in state.db, and compacted ones are removed. */
static void let_time_pass(void)
{
    one_node_pass_ms(2000);
}

TEST(changes_have_time_user_and_value, .runs = 2)
{
    if (_i == 1) {
        let_time_pass();
    }
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>}"),
                     "14 400 anna three, 13 300 root -, 11 100 willy two, "
                     "10 100 anna one, end");
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>,\"before\":14,\"limit\":2}"),
                     "13 300 root -, 11 100 willy two, more");
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>,\"before\":11,\"limit\":1}"),
                     "10 100 anna one, end");
    ck_assert_str_eq(CHANGES("{\"key\":<a/none>}"), "end");
    ck_assert_str_eq(call("/pawl.v1.History/Changes", "root", "{}"),
                     "etcdserver: key is not provided");
}

/* A pin delays the removal: the response must not depend on it. */
TEST(compaction_keeps_the_change_visible_at_its_revision, .runs = 2)
{
    struct kv_pin pin = {};

    if (_i == 1) {
        kv_pin(applier_kv(one_node.applier), &pin);
    }
    users_apply("{\"compact\":{\"revision\":12}}");
    let_time_pass();
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>}"),
                     "14 400 anna three, 13 300 root -, 11 100 willy two, end");
    users_apply("{\"compact\":{\"revision\":14}}");
    let_time_pass();
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>}"), "14 400 anna three, end");
    ck_assert_str_eq(CHANGES("{\"key\":<a/other>}"), "12 200 anna , end");
    kv_unpin(&pin);
}

TEST(a_page_of_changes_is_bounded)
{
    for (int i = 0; i < 100; i++) {
        users_apply("{\"put\":{\"key\":<a/k>}}");
    }
    ck_assert_ptr_nonnull(strstr(CHANGES("{\"key\":<a/k>,\"limit\":1000}"),
                                 ", 15 400 root , more"));
}

TEST(time_maps_to_the_last_revision_written_until_then)
{
    ck_assert_str_eq(AT(100), "11 100");
    ck_assert_str_eq(AT(299), "12 200");
    ck_assert_str_eq(AT(300), "13 300");
    ck_assert_str_eq(AT(99999), "14 400");
    users_apply("{\"compact\":{\"revision\":12}}");
    let_time_pass();
    ck_assert_str_eq(AT(200), "12 200");
    ck_assert_str_eq(AT(199), "pawl: the history at the requested time has "
                              "been compacted; the oldest available "
                              "time is 1970-01-01T00:03:20Z (revision 12)");
}

static void put_at(int64_t time_s)
{
    one_node.wall_s = (uint32_t)time_s;
    call(PUT, "anna", "{\"key\":<a/other>}");
}

#define UNCERTAIN                                                              \
    "pawl: cannot map the requested time to a revision, because a member's "   \
    "clock was wrong; specify a revision instead"

TEST(search_around_a_clock_that_was_behind_is_rejected)
{
    put_at(350);
    put_at(500);
    ck_assert_str_eq(AT(299), "12 200");
    ck_assert_str_eq(AT(360), UNCERTAIN);
    ck_assert_str_eq(AT(400), UNCERTAIN);
    ck_assert_str_eq(AT(500), "16 500");
}

TEST(clock_that_was_ahead_does_not_change_later_times)
{
    put_at(UINT32_MAX);
    put_at(500);
    put_at(600);
    ck_assert_str_eq(AT(299), "12 200");
    ck_assert_str_eq(AT(450), UNCERTAIN);
    ck_assert_str_eq(AT(550), "16 500");
}

/* The idle time is in no entry. If it counted as downtime, the first clock
 * could have been right, and the second one behind. */
TEST(idle_cluster_still_knows_that_a_clock_was_ahead)
{
    int64_t start_s = clock_wall_ms() / 1000 - 600;

    for (int i = 11; i <= 13; i++) {
        users_apply(
            arena_printf(&one_node.arena, "{\"lease_revoke\":{\"id\":%d}}", i));
    }
    put_at(start_s + 500);
    put_at(start_s);
    one_node_pass_ms(600000);
    ck_assert_str_ne(
        call("/pawl.v1.History/RevisionAt", "rita",
             arena_printf(&one_node.arena, "{\"time\":%" PRId64 "}", start_s)),
        UNCERTAIN);
}

TEST(an_expiry_has_a_time_and_no_user)
{
    users_apply("{\"lease_grant\":{\"id\":1,\"ttl\":2}}");
    call(PUT, "anna", "{\"key\":<a/e>,\"value\":<v>,\"lease\":1}");
    one_node.wall_s = 500;
    one_node_pass_ms(5000);
    ck_assert_str_eq(CHANGES("{\"key\":<a/e>}"),
                     "16 500  -, 15 400 anna v, end");
}

int main(void)
{
    return suite_run(setup, one_node_teardown);
}
