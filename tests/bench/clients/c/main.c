/*
 * main.c - the worker for libpawl: see ../run.py. Each thread has its own
 * handle.
 */
#include <err.h>
#include <pawl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define THREADS 16
#define HELD_MAX 5000

/* One line of the input. */
struct task {
    char operation[16], prefix[256], key[257];
    size_t keys, calls;
    struct pawl_bytes value;
};

struct thread {
    pthread_t id;
    struct pawl *p; /* NULL until the thread is first needed */
    const struct task *task;
};

static void check(struct pawl *p, enum pawl_status status)
{
    if (status != PAWL_OK) {
        errx(1, "status %d: %s", status, pawl_error(p));
    }
}

static void read_keys(struct pawl *p, const char *key, bool prefix, size_t n)
{
    struct pawl_get_result *r;

    check(p, pawl_get(p, pawl_text(key),
                      &(struct pawl_get_options){.prefix = prefix}, &r));
    if (r->n_kvs != n) {
        errx(1, "read %zu of %zu keys", r->n_kvs, n);
    }
    pawl_free(r);
}

static void read_backlog(struct pawl *p, const struct task *t)
{
    const struct pawl_watch_options o = {.prefix = true, .revision = 1};
    struct pawl_watch *w;
    struct pawl_watch_result *r;

    check(p, pawl_watch_start(p, pawl_text(t->prefix), &o, &w));
    for (size_t n = 0; n < t->keys; pawl_free(r)) {
        check(p, pawl_watch_next(w, -1, &r));
        n += r->n_events;
    }
    pawl_watch_stop(w);
}

static void run_once(struct pawl *p, const struct task *t)
{
    static struct pawl_hold *held[HELD_MAX];
    static size_t n_held;
    struct pawl_hold *hold;
    char name[32];

    if (strcmp(t->operation, "put") == 0) {
        check(p, pawl_put(p, pawl_text(t->key), t->value, NULL, NULL));
    } else if (strcmp(t->operation, "prefix") == 0) {
        read_keys(p, t->prefix, true, t->keys);
    } else if (strcmp(t->operation, "backlog") == 0) {
        read_backlog(p, t);
    } else if (strcmp(t->operation, "lock") == 0) {
        check(p, pawl_lock_hold(p, pawl_text("lock"), NULL, &hold));
        check(p, pawl_hold_release(p, hold));
    } else if (strcmp(t->operation, "take") == 0) {
        if (n_held == HELD_MAX) {
            errx(1, "too many locks");
        }
        snprintf(name, sizeof(name), "lock-%zu", n_held);
        check(p, pawl_lock_hold(p, pawl_text(name), NULL, &held[n_held++]));
    } else if (strcmp(t->operation, "release") == 0) {
        check(p, pawl_hold_release(p, held[--n_held]));
    } else { /* "get" and "threads" */
        read_keys(p, t->key, false, 1);
    }
}

static void *run_thread(void *context)
{
    const struct thread *thread = context;

    for (size_t i = 0; i < thread->task->calls; i++) {
        run_once(thread->p, thread->task);
    }
    return NULL;
}

static void run_task(const struct task *t, struct thread *threads,
                     const char *urls)
{
    const struct pawl_options o = {.endpoints = urls,
                                   .ca_file = getenv("PAWLCTL_CACERT"),
                                   .cert_file = getenv("PAWLCTL_CERT"),
                                   .key_file = getenv("PAWLCTL_KEY")};
    size_t n = strcmp(t->operation, "threads") == 0 ? THREADS : 1;
    char error[PAWL_ERROR_BYTES] = "cannot start a thread";

    for (struct thread *each = threads; each < threads + n; each++) {
        each->task = t;
        each->p = each->p != NULL ? each->p : pawl_open(&o, error);
        if (each->p == NULL ||
            pthread_create(&each->id, NULL, run_thread, each) != 0) {
            errx(1, "%s", error);
        }
    }
    for (size_t i = 0; i < n; i++) {
        pthread_join(threads[i].id, NULL);
    }
}

int main(int argc, char **argv)
{
    static char value[1 << 20];
    struct thread threads[THREADS] = {0};
    struct task t;
    size_t size;

    /* NOLINTNEXTLINE(cert-err34-c): run.py writes the input. */
    while (argc == 3 &&
           scanf("%15s %255s %zu %zu %zu", t.operation, t.prefix, &t.keys,
                 &size, &t.calls) == 5 &&
           size <= sizeof(value)) {
        snprintf(t.key, sizeof(t.key), "%s0", t.prefix);
        t.value = pawl_bytes_of(memset(value, 'v', size), size);
        run_task(&t, threads, argv[2]);
        puts("ok");
        fflush(stdout);
    }
    return 0;
}
