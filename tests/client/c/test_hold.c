/*
 * test_hold.c - what the waiter and the holder of a lock conclude from the lock
 * reports of the stream Lock/Subscribe.
 */
#include "client/c/internal.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

#define OTHER_TOKEN (FAKE_TOKEN + 1)
#define HOLDER_TOKEN 12
#define REPORT_REVISION 40
/*
 * The virtual clock advances only while all threads sleep. So the library has
 * handled every message before a wait of any length times out.
 */
#define SETTLE_MS 10

/* One message of the stream. It has no report if token is 0. */
struct message {
    int64_t token;
    bool holds, ended;
    const char *reason;
    bool is_for_other_lease;
    int64_t listed_revision;
};

static struct fake f;
static struct pawl *p;

static void setup(void)
{
    fake_start(&f);
    p = pawl_open(&(struct pawl_options){.endpoints = f.address}, nullptr);
    ck_assert_ptr_nonnull(p);
}

static void teardown(void)
{
    pawl_close(p);
    fake_stop(&f);
}

static void send_message(const struct message *m, int64_t lease)
{
    Pawl__V1__SubscribeResponse to = PAWL__V1__SUBSCRIBE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Pawl__V1__LockReport report = PAWL__V1__LOCK_REPORT__INIT, *list = &report;

    report.lease = m->is_for_other_lease ? lease + 1 : lease;
    report.token = m->token;
    report.holds = m->holds;
    report.holder_token = m->holds ? HOLDER_TOKEN : 0;
    report.ended = m->ended;
    report.reason = bytes_to(pawl_text(m->reason != nullptr ? m->reason : ""));
    header.revision = REPORT_REVISION;
    to.header = &header;
    to.reports = &list;
    to.n_reports = m->token != 0;
    to.listed_revision = m->listed_revision;
    fake_send_reports(&f, &to);
}

/* ---- waiters ------------------------------------------------------------- */

/* Starts a wait for a lock that has another holder. */
static struct pawl_waiter *start_waiter(void)
{
    struct pawl_waiter *w;

    pthread_mutex_lock(&f.mutex);
    f.held_by_other = true;
    pthread_mutex_unlock(&f.mutex);
    ck_assert_int_eq(pawl_lock_hold_start(p, pawl_text("n"), nullptr, &w),
                     PAWL_OK);
    ck_assert(!pawl_waiter_wait(w, SETTLE_MS));
    fake_await_calls(&f, FAKE_SUBSCRIBE, 1);
    return w;
}

/* Returns the lease of the newest Acquire. */
static int64_t last_lease(void)
{
    int64_t lease;

    pthread_mutex_lock(&f.mutex);
    lease = f.leases[f.calls[FAKE_ACQUIRE] - 1];
    pthread_mutex_unlock(&f.mutex);
    return lease;
}

static const struct message grant = {.token = FAKE_TOKEN, .holds = true};

TEST(waiter_holds_the_lock_as_of_the_report_of_its_grant)
{
    struct pawl_waiter *w = start_waiter();
    struct pawl_hold *h;

    send_message(&grant, last_lease());
    ck_assert(pawl_waiter_wait(w, SETTLE_MS));
    ck_assert_int_eq(pawl_waiter_finish(p, w, &h), PAWL_OK);
    ck_assert_int_eq(h->lock->token, FAKE_TOKEN);
    ck_assert_int_eq(h->lock->holder_token, HOLDER_TOKEN);
    ck_assert_int_eq(h->lock->header.revision, REPORT_REVISION);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
}

static const struct {
    const char *why;
    struct message message;
    bool queues_again; /* with a new lease */
} no_grants[] = {
    /* clang-format off */
    {"its key is still waiting", {.token = FAKE_TOKEN}, false},
    {"another key of its lease holds the lock", {.token = OTHER_TOKEN, .holds = true}, false},
    {"the key of another lease holds the lock",
     {.token = FAKE_TOKEN, .holds = true, .is_for_other_lease = true}, false},
    {"its key was deleted", {.token = FAKE_TOKEN, .ended = true}, true},
    /* clang-format on */
};

TEST(waiter_keeps_waiting_after_a_report_that_is_not_its_grant,
     .runs = ARRAY_LENGTH(no_grants))
{
    struct pawl_waiter *w = start_waiter();
    int64_t lease = last_lease();
    const char *why = no_grants[_i].why;
    struct pawl_hold *h;

    send_message(&no_grants[_i].message, lease);
    ck_assert_msg(!pawl_waiter_wait(w, 1000), "%s", why);
    ck_assert_msg((last_lease() != lease) == no_grants[_i].queues_again, "%s",
                  why);
    send_message(&grant, last_lease());
    ck_assert_msg(pawl_waiter_wait(w, SETTLE_MS), "%s", why);
    ck_assert_int_eq(pawl_waiter_finish(p, w, &h), PAWL_OK);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
}

static const struct {
    const char *why;
    struct message first, second;
    bool holds;
} early[] = {
    /* clang-format off */
    {"its key waits, and is then granted the lock",
     {.token = FAKE_TOKEN}, {.token = FAKE_TOKEN, .holds = true}, true},
    {"its key is granted the lock, and is then deleted",
     {.token = FAKE_TOKEN, .holds = true}, {.token = FAKE_TOKEN, .ended = true}, false},
    {"its key waits, and another key of its lease holds the lock",
     {.token = FAKE_TOKEN}, {.token = OTHER_TOKEN, .holds = true}, false},
    /* clang-format on */
};

/* The first waiter opens the stream. The second must retry its Acquire. */
TEST(newest_report_of_the_key_counts_if_reports_overtake_the_acquire,
     .runs = ARRAY_LENGTH(early))
{
    struct pawl_waiter *opener = start_waiter(), *w;
    struct pawl_hold *h;

    pawl_set_call_timeout(p, 300);
    fake_respond_with(&f, FAKE_ACQUIRE, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    w = start_waiter();
    send_message(&early[_i].first, last_lease());
    send_message(&early[_i].second, last_lease());
    ck_assert_uint_eq(fake_calls(&f, FAKE_ACQUIRE), 2);
    fake_await_calls(&f, FAKE_ACQUIRE, 3);
    ck_assert_msg(pawl_waiter_wait(w, SETTLE_MS) == early[_i].holds, "%s",
                  early[_i].why);
    ck_assert_int_eq(pawl_waiter_finish(p, w, &h),
                     early[_i].holds ? PAWL_OK : PAWL_TIMEOUT);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
    ck_assert_int_eq(pawl_waiter_finish(p, opener, &h), PAWL_TIMEOUT);
}

/* ---- holders ------------------------------------------------------------- */

static struct pawl_hold *hold_and_receive(const struct message *m)
{
    struct pawl_hold *h;

    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("n"), nullptr, &h), PAWL_OK);
    fake_await_calls(&f, FAKE_SUBSCRIBE, 1);
    send_message(m, h->lock->lease);
    return h;
}

/* A second is far less than the TTL, so only a report can cause the loss. */
static bool is_loss_signalled(const struct pawl_hold *h)
{
    struct pollfd fd = {.fd = pawl_keepalive_fd(h->keepalive),
                        .events = POLLIN};

    return poll(&fd, 1, 1000) == 1;
}

static const struct {
    const char *why;
    struct message message;
    const char *error;
} losses[] = {
    /* clang-format off */
    {"its key was deleted", {.token = FAKE_TOKEN, .ended = true}, "its key was deleted"},
    {"the lock was broken",
     {.token = FAKE_TOKEN, .ended = true, .reason = "broken by ann: it hangs"},
     "it was broken by ann: it hangs"},
    {"the reason has two lines",
     {.token = FAKE_TOKEN, .ended = true, .reason = "broken by ann: one\ntwo"},
     "it was broken by ann: one two"},
    {"its key is missing from the listing", {.listed_revision = FAKE_TOKEN},
     "its key was deleted"},
    /* clang-format on */
};

TEST(holder_loses_the_lock_when_its_key_is_gone, .runs = ARRAY_LENGTH(losses))
{
    struct pawl_hold *h = hold_and_receive(&losses[_i].message);
    char error[PAWL_ERROR_BYTES];

    ck_assert_msg(is_loss_signalled(h), "%s", losses[_i].why);
    ck_assert_int_eq(pawl_keepalive_status(h->keepalive), PAWL_LOST);
    pawl_keepalive_error(h->keepalive, error, sizeof(error));
    ck_assert_str_eq(error, losses[_i].error);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_LOST);
}

static const struct {
    const char *why;
    struct message message;
} no_losses[] = {
    /* clang-format off */
    {"the listing has its key",
     {.token = FAKE_TOKEN, .holds = true, .listed_revision = FAKE_TOKEN}},
    {"the listing is older than its key", {.listed_revision = FAKE_TOKEN - 1}},
    {"another key of its lease was deleted", {.token = OTHER_TOKEN, .ended = true}},
    {"the key of another lease was deleted",
     {.token = FAKE_TOKEN, .ended = true, .is_for_other_lease = true}},
    /* clang-format on */
};

TEST(holder_keeps_the_lock_while_its_key_may_exist,
     .runs = ARRAY_LENGTH(no_losses))
{
    struct pawl_hold *h = hold_and_receive(&no_losses[_i].message);

    ck_assert_msg(!is_loss_signalled(h), "%s", no_losses[_i].why);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_OK);
}

int main(void)
{
    return suite_run(setup, teardown);
}
