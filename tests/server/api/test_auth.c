/*
 * test_auth.c - a login whose password is set while it is being checked.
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
    users_start(&x, "/etcdserverpb.Auth/Authenticate", NULL,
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

int main(void)
{
    return suite_run(users_setup, one_node_teardown);
}
