/*
 * Alarms that a client activates, and the quota: which requests they reject.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/node/state.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/users.h"
#include "tests/suite.h"

#define ALARM "/etcdserverpb.Maintenance/Alarm"
#define PUT "/etcdserverpb.KV/Put"
#define TXN "/etcdserverpb.KV/Txn"
#define NO_SPACE "etcdserver: mvcc: database space exceeded"
#define CORRUPT "etcdserver: corrupt cluster"

/* An empty error means that the request must succeed. */
static void expect(const char *method, const char *request, const char *error)
{
    struct call x;

    users_call(&x, method, "root", request);
    if (error[0] != '\0') {
        x.text[strlen(error)] = '\0'; /* details may follow */
    }
    ck_assert_str_eq(x.text, error);
}

static const struct {
    const char *method, *request;
    const char *errors[2]; /* with NOSPACE, with CORRUPT */
} rows[] = {
    {PUT, "{\"key\":<a>}", {NO_SPACE, CORRUPT}},
    {TXN,
     "{\"failure\":[{\"request_put\":{\"key\":<a>}}]}",
     {NO_SPACE, CORRUPT}},
    {"/etcdserverpb.Lease/LeaseGrant", "{\"TTL\":60}", {NO_SPACE, CORRUPT}},
    {"/pawl.v1.Lock/Acquire",
     "{\"name\":<l>,\"lease\":11}",
     {NO_SPACE, CORRUPT}},
    {"/etcdserverpb.KV/DeleteRange", "{\"key\":<b>}", {"", CORRUPT}},
    {TXN,
     "{\"success\":[{\"request_delete_range\":{\"key\":<b>}}]}",
     {"", CORRUPT}},
    {"/etcdserverpb.Lease/LeaseRevoke", "{\"ID\":11}", {"", CORRUPT}},
    {"/pawl.v1.Lock/Release", "{\"key\":<l/1>,\"token\":1}", {"", CORRUPT}},
    {"/etcdserverpb.KV/Compact", "{\"revision\":2}", {"", CORRUPT}},
    {"/etcdserverpb.KV/Range", "{\"key\":<b>}", {"", ""}},
    {TXN, "{\"success\":[{\"request_range\":{\"key\":<b>}}]}", {"", ""}},
    {"/etcdserverpb.Lease/LeaseKeepAlive", "{\"ID\":11}", {"", ""}},
    {"/etcdserverpb.Auth/RoleAdd", "{\"name\":\"new\"}", {"", ""}},
};

static void send_alarm(const char *action, int member, const char *type)
{
    char request[100];

    snprintf(request, sizeof(request),
             "{\"action\":\"%s\",\"memberID\":%d,\"alarm\":\"%s\"}", action,
             member, type);
    expect(ALARM, request, "");
}

TEST(MNT3_MNT4_alarm_rejects_writes_until_it_is_deactivated,
     .runs = 2 * ARRAY_LENGTH(rows))
{
    const char *type = _i % 2 == 0 ? "NOSPACE" : "CORRUPT";
    const char *error = rows[_i / 2].errors[_i % 2];

    send_alarm("ACTIVATE", 7, type);
    send_alarm("DEACTIVATE", 8, type); /* another one */
    expect(rows[_i / 2].method, rows[_i / 2].request, error);
    send_alarm("DEACTIVATE", 7, type);
    if (error[0] != '\0') {
        expect(rows[_i / 2].method, rows[_i / 2].request, "");
    }
}

/* A start would reject a state.db with such an alarm. */
TEST(alarm_of_an_unknown_type_is_ignored)
{
    send_alarm("ACTIVATE", 7, "NONE");
    ck_assert(
        !applier_has_alarm(one_node.applier, ETCDSERVERPB__ALARM_TYPE__NONE));
}

TEST(MNT4_lease_expires_only_after_the_alarm_corrupt)
{
    expect("/etcdserverpb.Lease/LeaseGrant", "{\"ID\":1,\"TTL\":2}", "");
    send_alarm("ACTIVATE", 7, "CORRUPT");
    one_node_pass_ms(10000);
    ck_assert(lease_exists(applier_leases(one_node.applier), 1));
    send_alarm("DEACTIVATE", 7, "CORRUPT");
    one_node_pass_ms(500);
    ck_assert(lease_exists(applier_leases(one_node.applier), 1));
    one_node_pass_ms(2000); /* it has not aged during the alarm */
    ck_assert(!lease_exists(applier_leases(one_node.applier), 1));
}

TEST(LIM2_write_that_would_exceed_the_quota_is_rejected)
{
    char *put = mem_printf("{\"key\":<a>,\"value\":\"%01400d\"}", 0);
    char *txn = mem_printf("{\"success\":[{\"request_put\":%s}]}", put);

    one_node_pass_ms(2000); /* state.db has all changes */
    one_node.service->config.quota_bytes =
        statedb_data_bytes(one_node.statedb) +
        node_unwritten_bytes(one_node.node) + 900;
    expect(PUT, put, NO_SPACE);
    expect(TXN, txn, NO_SPACE);
    expect(PUT, "{\"key\":<a>}", "");
    one_node.service->config.quota_bytes = 1;
    expect("/etcdserverpb.Lease/LeaseGrant", "{\"TTL\":60}", NO_SPACE);
    expect("/pawl.v1.Lock/Acquire", "{\"name\":<l>,\"lease\":11}", NO_SPACE);
    expect("/etcdserverpb.KV/DeleteRange", "{\"key\":<a>}", "");
    free(put);
    free(txn);
}

int main(void)
{
    return suite_run(users_setup, one_node_teardown);
}
