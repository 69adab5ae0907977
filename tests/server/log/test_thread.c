/*
 * test_thread.c - a failing disk. The core already has the new entry or vote in
 * memory, but no message may confirm it.
 */
#include <event2/event.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "raft/base.h"
#include "server/log/thread.h"
#include "tests/raft/append.h"
#include "tests/server/faulty_vfs.h"
#include "tests/suite.h"

#define CLUSTER 77
#define SELF 2
#define LEADER 1
#define CALLS_MAX 1000

static char path[300], error[512];

/* ---- the member's disk --------------------------------------------------- */

static enum raft_store_status try_store(struct raft_store **out)
{
    struct raft_store_options so = {.path = path,
                                    .vfs = FAULTY_VFS,
                                    .cluster_id = CLUSTER,
                                    .member_id = SELF,
                                    .create = true,
                                    .wal_pages = 64};

    return raft_store_open(&so, out, error, sizeof(error));
}

static struct raft_store *open_store(void)
{
    struct raft_store *s;

    ck_assert_msg(try_store(&s) == RAFT_STORE_OK, "%s", error);
    return s;
}

static void write_bootstrap(raft_term term)
{
    const struct raft_server servers[] = {{.id = LEADER, .role = RAFT_VOTER},
                                          {.id = SELF, .role = RAFT_VOTER},
                                          {.id = 3, .role = RAFT_VOTER}};
    struct raft_configuration c = {
        .servers = (struct raft_server *)(uintptr_t)servers, .n_servers = 3};
    const struct raft_hard_state hs = {.term = term, .commit = 1};
    struct raft_entry e = {.index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG};
    const struct raft_store_batch b = {
        .entries = &e, .n_entries = 1, .hard_state = &hs};
    struct raft_store *s = open_store();
    uint8_t *data = raft_configuration_encode(&c, &e.size);

    e.data = data;
    ck_assert_int_eq(raft_store_write(s, &b, 1), RAFT_STORE_OK);
    raft_store_close(s);
    raft_mem_free(data);
}

static void setup(void)
{
    snprintf(path, sizeof(path), "%s/raft.db", suite_directory());
    faulty_vfs_install();
}

/* ---- a follower whose disk fails, in a process of its own ---------------- */

struct follower {
    struct event_base *base;
    struct raft *raft;
    struct logthread *log;
    uint64_t stable; /* the newest batch */
    int pipe;        /* 'A': it acknowledged, 'V': it voted */
};

static void on_stable(void *context, uint64_t batch)
{
    struct follower *f = context;

    f->stable = batch;
    raft_stable(f->raft, batch);
}

/* Report the messages that confirm the new entry or the new vote. */
static void look_at(const struct follower *f, const struct raft_message *m)
{
    if (m->type == RAFT_APPEND_ENTRIES_RESPONSE && !m->reject &&
        m->log_index >= 2) {
        (void)!write(f->pipe, "A", 1);
    }
    if (m->type == RAFT_REQUEST_VOTE_RESPONSE && !m->reject) {
        (void)!write(f->pipe, "V", 1);
    }
}

/* Returns the newest batch that was handed out. */
static uint64_t drive(struct follower *f)
{
    struct raft_ready rd;
    uint64_t batch = 0;

    while (raft_get_ready(f->raft, &rd)) {
        if (rd.batch != 0) {
            batch = rd.batch;
            logthread_append(f->log, &rd);
        }
        for (size_t i = 0; i < rd.n_messages; i++) {
            look_at(f, &rd.messages[i]);
        }
        raft_advance(f->raft);
    }
    return batch;
}

static struct raft *load_core(struct raft_store *store,
                              struct raft_store_content *content)
{
    struct raft_options config;
    struct raft_start start;

    ck_assert_int_eq(raft_store_load(store, content), RAFT_STORE_OK);
    start = (struct raft_start){.hard_state = content->hard_state,
                                .entries = content->entries,
                                .n_entries = content->n_entries};
    raft_options_defaults(&config);
    config.id = SELF;
    config.seed = 1;
    return raft_new(&config, &start);
}

/*
 * Exit with status 0 if the write succeeds. Otherwise the log thread ends the
 * process.
 */
[[noreturn]] static void follow(const struct raft_message *m,
                                const struct fault *planned, int pipe)
{
    struct follower f = {.base = event_base_new(), .pipe = pipe};
    struct raft_store *store = open_store();
    struct raft_store_content content;
    struct raft_message sealed = *m;
    uint64_t batch;

    f.raft = load_core(store, &content);
    f.log = logthread_new(f.base, store, on_stable, &f);
    (void)drive(&f);
    fault = *planned;
    if (raft_step(f.raft, append_seal(f.raft, &sealed)) != RAFT_OK) {
        _exit(9);
    }
    batch = drive(&f);
    while (f.stable < batch) {
        event_base_loop(f.base, EVLOOP_ONCE);
        (void)drive(&f);
    }
    _exit(fault.failed > 0 ? 8 : 0);
}

/*
 * Returns the follower's exit status. *said gets how often it confirmed the
 * message.
 */
static int run_follower(const struct raft_message *m,
                        const struct fault *planned, size_t *said)
{
    char text[8];
    int ends[2], status;
    ssize_t n;
    pid_t pid;

    ck_assert_int_eq(pipe(ends), 0);
    pid = fork();
    ck_assert_int_ge(pid, 0);
    if (pid == 0) {
        close(ends[0]);
        /* Hides the expected error. */
        if (freopen("/dev/null", "w", stderr) == nullptr) {
            _exit(7);
        }
        follow(m, planned, ends[1]);
    }
    close(ends[1]);
    *said = 0;
    while ((n = read(ends[0], text, sizeof(text))) > 0) {
        *said += (size_t)n;
    }
    close(ends[0]);
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert(WIFEXITED(status));
    return WEXITSTATUS(status);
}

/*
 * The next start must find the old content, with or without the whole new
 * write. If half of the WAL's header was written, it cannot decide, and treats
 * the log as corrupt; then this function returns false.
 */
static bool check_disk(raft_term before, raft_term term, raft_index last)
{
    struct raft_store_content content;
    struct raft_store *s;

    if (try_store(&s) == RAFT_STORE_CORRUPT) {
        ck_assert_ptr_nonnull(strstr(error, "the WAL header"));
        return false;
    }
    ck_assert_ptr_nonnull(s);
    ck_assert_msg(raft_store_load(s, &content) == RAFT_STORE_OK, "%s",
                  raft_store_error(s));
    ck_assert(content.n_entries == 1 || content.n_entries == last);
    ck_assert(content.hard_state.term == before ||
              content.hard_state.term == term);
    /*
     * Term and entry are one transaction, so neither is there without the other
     * (A2).
     */
    if (before != term && last > 1) {
        ck_assert_int_eq(content.n_entries == last,
                         content.hard_state.term == term);
    }
    raft_store_content_release(&content);
    raft_store_close(s);
    return true;
}

static const struct {
    unsigned kind;
    int code;
    raft_term before; /* the term that it was in */
} rejections[] = {
    {FAULT_WRITE, SQLITE_IOERR_WRITE, 1},
    {FAULT_SYNC, SQLITE_IOERR_FSYNC, 1},
    {FAULT_WRITE, SQLITE_IOERR_WRITE, 2},
    {FAULT_SYNC, SQLITE_IOERR_FSYNC, 2},
};

/* Fail each disk call for this message in turn, and all calls after it. */
static void reject_each_call(const struct raft_message *m, raft_index last,
                             int i)
{
    raft_term before = rejections[i].before;
    unsigned unknown = 0;
    long after = 0;
    size_t said;
    int status;

    for (;; after++) {
        const struct fault planned = {.kinds = rejections[i].kind,
                                      .after = after,
                                      .always = true,
                                      .code = rejections[i].code};

        ck_assert_int_lt(after, CALLS_MAX);
        suite_cleanup();
        setup();
        write_bootstrap(before);
        status = run_follower(m, &planned, &said);
        if (status == 0) {
            break; /* it needs no more calls than that */
        }
        ck_assert_int_eq(status, 1);
        ck_assert_uint_eq(said, 0);
        unknown += !check_disk(before, m->term, last);
    }
    ck_assert_int_gt(after, (long)unknown);
    ck_assert_uint_le(unknown, 1);
    ck_assert_uint_eq(said, 1); /* so the test does see confirmations */
    ck_assert(check_disk(before, m->term, last));
}

TEST(B09_failed_append_is_never_acknowledged, .runs = ARRAY_LENGTH(rejections))
{
    const struct raft_entry e = {.index = 2,
                                 .term = 2,
                                 .type = RAFT_ENTRY_COMMAND,
                                 .size = 4,
                                 .data = (uint8_t *)(uintptr_t)"data"};
    const struct raft_message m = {.type = RAFT_APPEND_ENTRIES,
                                   .from = LEADER,
                                   .to = SELF,
                                   .term = 2,
                                   .log_index = 1,
                                   .log_term = 1,
                                   .commit = 1,
                                   .n_entries = 1,
                                   .entries = &e};

    reject_each_call(&m, 2, _i);
}

TEST(A01_vote_that_was_not_stored_is_never_sent,
     .runs = ARRAY_LENGTH(rejections))
{
    const struct raft_message m = {.type = RAFT_REQUEST_VOTE,
                                   .from = LEADER,
                                   .to = SELF,
                                   .term = 2,
                                   .log_index = 1,
                                   .log_term = 1};

    reject_each_call(&m, 1, _i);
}

int main(void)
{
    return suite_run(setup, nullptr);
}
