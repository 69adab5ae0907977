/*
 * Passwords: hashes, and how many may wait.
 */
#include <event2/event.h>
#include <stdio.h>
#include <string.h>

#include "proto/base/base.h"
#include "server/login/passwords.h"
#include "tests/suite.h"

static struct event_base *base;
static struct passwords *passwords;
static char hash[200];
static int n_done;

static void setup(void)
{
    base = event_base_new();
    passwords = passwords_new(base, PASSWORD_COST_MIN);
    n_done = 0;
}

static void teardown(void)
{
    passwords_free(passwords);
    event_base_free(base);
}

static void done(void *context, const char *result)
{
    (void)context;
    strncpy(hash, result, sizeof(hash) - 1);
    n_done++;
}

static struct password_task *start(const char *client, const char *password,
                                   const char *old)
{
    const struct password_login login = {client, "u"};

    return passwords_hash(passwords, client != nullptr ? &login : nullptr,
                          password, old, done, nullptr);
}

static void wait_for(int n)
{
    while (n_done < n) {
        event_base_loop(base, EVLOOP_ONCE);
    }
}

TEST(a_hash_belongs_to_one_password)
{
    char first[200];

    ck_assert_ptr_nonnull(start(nullptr, "secret", nullptr));
    wait_for(1);
    snprintf(first, sizeof(first), "%s", hash);
    ck_assert_int_eq(strncmp(first, "$2b$04$", 7), 0);
    start(nullptr, "secret", first);
    wait_for(2);
    ck_assert_str_eq(hash, first);
    start(nullptr, "Secret", first);
    wait_for(3);
    ck_assert_str_ne(hash, first);
    start(nullptr, "secret", nullptr); /* with another salt */
    wait_for(4);
    ck_assert_str_ne(hash, first);
}

/* This hash was made by etcd 3.7.4. */
TEST(hashes_of_etcd_are_accepted)
{
    static const char of_etcd[] =
        "$2a$10$1MD9.vuAMCe/2058yqehp.DuWXZape.6PS1g5AdneLQNW8QnJNe9u";

    start(nullptr, "rpw", of_etcd);
    wait_for(1);
    ck_assert_str_eq(hash, of_etcd);
}

TEST(hash_that_is_not_bcrypt_matches_no_password)
{
    static const char *const others[] = {"",           "*",    "$6$salt$x",
                                         "$y$j9T$x$y", "$2b$", "plain"};

    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        start(nullptr, "plain", others[i]);
        wait_for((int)i + 1);
        ck_assert_str_eq(hash, "");
    }
    start(nullptr, "", passwords_dummy_hash(passwords));
    wait_for(n_done + 1);
    ck_assert_str_ne(hash, passwords_dummy_hash(passwords));
}

TEST(hash_in_a_request_is_decoded_from_base64)
{
    static const char *const valid[][2] = {
        {"", ""}, {"YQ==", "a"}, {"YWI=", "ab"}, {"YWJj", "abc"}};
    static const char *const invalid[] = {"YQ", "Y!==", "YWJj "};
    struct arena arena;

    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LENGTH(valid); i++) {
        ck_assert_pstr_eq(password_decode_hash(valid[i][0], &arena),
                          valid[i][1]);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(invalid); i++) {
        ck_assert_ptr_null(password_decode_hash(invalid[i], &arena));
    }
    arena_release(&arena);
}

/* ---- many logins --------------------------------------------------------- */

/*
 * Record the login's place in the order of completion, or -1 if it was
 * rejected.
 */
static void note_place(void *context, const char *result)
{
    *(int *)context = result != nullptr ? ++n_done : -1;
}

static struct password_task *log_in(const char *client, const char *user,
                                    int *place)
{
    const struct password_login login = {client, user};

    *place = 0;
    return passwords_hash(passwords, &login, "x",
                          passwords_dummy_hash(passwords), note_place, place);
}

/* Others try passwords, and a login comes after them. */
static const struct {
    const char *address, *user; /* of the others; NULL: each has its own */
    const char *why;
} floods[] = {
    {"10.0.0.1", "eve", "another address and user"},
    {"10.0.0.1", nullptr, "another address"},
    {"10.0.0.2", "eve", "the same address for another user"},
    {"10.0.0.1", "alice", "the same user from another address"},
    {nullptr, "eve", "many addresses for another user"},
};

enum { N_TRIES = 100 };

static void try_passwords(size_t flood, int *places)
{
    char client[40], user[40];

    for (int i = 0; i < N_TRIES; i++) {
        const char *address = floods[flood].address;

        if (address != nullptr) {
            snprintf(client, sizeof(client), "%s:%d", address, i + 1);
        } else {
            snprintf(client, sizeof(client), "10.1.0.%d:1", i);
        }
        snprintf(user, sizeof(user), "%d", i);
        (void)log_in(client,
                     floods[flood].user != nullptr ? floods[flood].user : user,
                     &places[i]);
    }
}

TEST(login_does_not_wait_behind_a_flood_of_password_guesses)
{
    for (size_t flood = 0; flood < ARRAY_LENGTH(floods); flood++) {
        int places[N_TRIES], place, n_rejected = 0;

        n_done = 0;
        try_passwords(flood, places);
        ck_assert_ptr_nonnull(log_in("10.0.0.2:1", "alice", &place));
        wait_for(2);
        ck_assert_msg(place == 2, "%s: place %d", floods[flood].why, place);
        for (int i = 0; i < N_TRIES; i++) {
            n_rejected += places[i] == -1; /* after it had waited */
        }
        ck_assert_int_eq(n_rejected, 1);
        wait_for(41); /* the one that ran first, and those that waited */
    }
}

TEST(hashing_for_a_permitted_request_runs_before_queued_logins)
{
    int places[3];

    for (int i = 0; i < 3; i++) {
        log_in("10.0.0.1:1", "eve", &places[i]);
    }
    start(nullptr, "x", nullptr);
    wait_for(4);
    ck_assert_int_eq(places[0], 1);
    ck_assert_int_eq(places[1], 3);
    ck_assert_int_eq(places[2], 4);
}

TEST(a_cancelled_task_is_not_reported)
{
    struct password_task *running = start("10.0.0.1:1", "x", nullptr);

    passwords_cancel(start("10.0.0.1:1", "x", nullptr));
    passwords_cancel(running);
    start("10.0.0.1:1", "x", nullptr);
    wait_for(1);
    event_base_loop(base, EVLOOP_NONBLOCK);
    ck_assert_int_eq(n_done, 1);
}

int main(void)
{
    return suite_run(setup, teardown);
}
