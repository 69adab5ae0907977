/*
 * test_auth.c - a login whose password is set while it is being checked, and
 * the outcome of a rejected change.
 */
#include <crypt.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "tests/server/fixture/users.h"
#include "tests/suite.h"

static sem_t hash_may_end;
static atomic_int n_hashes;

/* This replaces the function of libcrypt. The hash of a password is its salt of
 * three characters, followed by the password. */
char *crypt_r(const char *phrase, const char *setting, struct crypt_data *data)
{
    atomic_fetch_add(&n_hashes, 1);
    while (sem_wait(&hash_may_end) != 0) {
    }
    snprintf(data->output, sizeof(data->output), "%.3s%s", setting, phrase);
    return data->output;
}

static void set_hash(const char *hash)
{
    users_apply(arena_printf(&one_node.arena,
                             "{\"auth\":{\"user_change_password\":{\"name\":"
                             "\"anna\",\"hashedPassword\":\"%s\"}}}",
                             hash));
}

static const struct {
    const char *why, *password, *new_hash;
    int n_hashes;
    enum grpc_code code;
} logins[] = {
    {"the same password with a new salt", "pw", "$2bpw", 2, GRPC_OK},
    {"another password", "pw", "$2bnew", 2, GRPC_INVALID_ARGUMENT},
    {"the login was wrong at first", "new", "$2bnew", 1, GRPC_INVALID_ARGUMENT},
};

TEST(password_that_is_set_during_a_login_is_checked_again,
     .runs = ARRAY_LENGTH(logins))
{
    struct call x;

    sem_init(&hash_may_end, 0, 0);
    set_hash("$2apw");
    users_start(&x, "/etcdserverpb.Auth/Authenticate", nullptr,
                arena_printf(&one_node.arena,
                             "{\"name\":\"anna\",\"password\":\"%s\"}",
                             logins[_i].password));
    one_node_until(atomic_load(&n_hashes) == 1);
    set_hash(logins[_i].new_hash);
    sem_post(&hash_may_end);
    sem_post(&hash_may_end);
    ck_assert_msg(call_wait(&x) == logins[_i].code, "%s: %s", logins[_i].why,
                  x.text);
    ck_assert_int_eq(atomic_load(&n_hashes), logins[_i].n_hashes);
}

#define TEN "0123456789"
#define LONG_PASSWORD "\"password\":\"" TEN TEN TEN TEN TEN TEN TEN TEN "\""

static const struct {
    const char *method, *request;
} invalid_changes[] = {
    {"/etcdserverpb.Auth/UserAdd", "{\"name\":\"new\"," LONG_PASSWORD "}"},
    {"/etcdserverpb.Auth/UserChangePassword",
     "{\"name\":\"anna\"," LONG_PASSWORD "}"},
    {"/etcdserverpb.Auth/RoleAdd", "{\"name\":\"\\n\"}"},
    {"/etcdserverpb.Cluster/MemberAdd", "{\"peerURLs\":[\"x\"]}"},
    {"/etcdserverpb.Cluster/MemberUpdate", "{\"peerURLs\":[\"x\"]}"},
    {"/etcdserverpb.Maintenance/MoveLeader", "{\"targetID\":77}"},
};

TEST(change_that_is_rejected_before_its_proposal_is_not_applied,
     .runs = ARRAY_LENGTH(invalid_changes))
{
    struct call x;

    users_call(&x, invalid_changes[_i].method, "root",
               invalid_changes[_i].request);
    ck_assert_int_ne(x.code, GRPC_OK);
    ck_assert_int_ne(x.code, GRPC_PERMISSION_DENIED);
    ck_assert_int_eq(x.outcome, RPC_OUTCOME_NOT_APPLIED);
}

static const struct {
    const char *caller, *request;
    enum grpc_code code;
} new_passwords[] = {
    {"root", "{\"name\":\"anna\",\"password\":\"new\"}", GRPC_OK},
    {"root", "{\"name\":\"none\",\"password\":\"new\"}", GRPC_UNKNOWN},
    {"root", "{\"name\":\"none\",\"hashedPassword\":\"aGFzaA==\"}",
     GRPC_UNKNOWN},
    {"root", "{\"name\":\"none\"}", GRPC_OK}, /* it only invalidates JWTs */
    {"root", "{\"name\":\"nobody\",\"password\":\"new\"}",
     GRPC_FAILED_PRECONDITION},
    {"anna", "{\"name\":\"none\",\"password\":\"new\"}",
     GRPC_PERMISSION_DENIED},
};

TEST(password_that_would_be_discarded_is_rejected,
     .runs = ARRAY_LENGTH(new_passwords))
{
    struct call x;

    sem_init(&hash_may_end, 0, 2);
    users_call(&x, "/etcdserverpb.Auth/UserAdd", "root",
               "{\"name\":\"none\",\"options\":{\"no_password\":true}}");
    ck_assert_int_eq(x.code, GRPC_OK);
    users_start(&x, "/etcdserverpb.Auth/UserChangePassword",
                new_passwords[_i].caller, new_passwords[_i].request);
    ck_assert_int_eq(call_wait(&x), new_passwords[_i].code);
}

int main(void)
{
    return suite_run(users_setup, one_node_teardown);
}
