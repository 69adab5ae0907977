/*
 * driver.c - libpawl, driven by the commands of tests/sdk/README.md.
 *
 * The main thread executes the commands. Each command that goes on in the
 * background has a thread. Only lead and observe have a handle of their own.
 */
#include <dirent.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#include <pawl.h>

#define WORDS_MAX 8
#define VIEW_KEYS_MAX 64
#define TEXT_BYTES 256

struct command {
    char words[WORDS_MAX][TEXT_BYTES];
    int n_words;
};

/* A thread that ends when stop_fd is readable. */
struct background {
    pthread_t thread;
    int stop_fd; /* 0: there is no thread */
    struct command command;
};

static struct pawl_options options;
static struct pawl *handle;
static struct pawl_hold *hold;
static char fence_key[2 * TEXT_BYTES];
static struct pawl_fence fence; /* of the last lock, also after its release */
static struct background loss_reporter, leader;
/* A thread holds this mutex while it uses the handle. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static _Atomic int n_own_threads = 1;

static const char *variable(const char *name)
{
    char full[64];

    snprintf(full, sizeof(full), "PAWLCTL_%s", name);
    if (getenv(full) == NULL) {
        snprintf(full, sizeof(full), "ETCDCTL_%s", name);
    }
    return getenv(full);
}

static struct pawl *open_handle(void)
{
    char error[PAWL_ERROR_BYTES];
    struct pawl *p = pawl_open(&options, error);

    if (p == NULL) {
        fprintf(stderr, "driver: %s\n", error);
        exit(1);
    }
    return p;
}

static const char *kind_of(enum pawl_status st)
{
    switch (st) {
    case PAWL_FENCED:
        return "fenced";
    case PAWL_NOT_ACQUIRED:
        return "not-acquired";
    case PAWL_DENIED:
        return "denied";
    case PAWL_UNSUPPORTED:
        return "unsupported";
    case PAWL_MAYBE_APPLIED:
        return "maybe-applied";
    case PAWL_RESULT_LOST:
        return "result-lost";
    case PAWL_INTERNAL:
        return "other";
    case PAWL_CLUSTER_ID_MISMATCH:
        return "cluster-id-mismatch";
    case PAWL_OUT_OF_RANGE:
        return "compacted";
    default:
        return "not-applied";
    }
}

/* Prints the error, if st is one. */
static bool succeeded(enum pawl_status st)
{
    if (st != PAWL_OK) {
        printf("error %s %s\n", kind_of(st), pawl_error(handle));
    }
    return st == PAWL_OK;
}

static void respond(enum pawl_status st)
{
    if (succeeded(st)) {
        puts("ok");
    }
}

static int64_t number(const struct command *c, int word)
{
    return strtoll(c->words[word], NULL, 10);
}

static const char *text_of(struct pawl_bytes b)
{
    return b.size > 0 ? b.data : "-";
}

/* The value of the word NAME=VALUE; 1 for the word NAME; otherwise 0. */
static int64_t option(const struct command *c, const char *name)
{
    size_t size = strlen(name);

    for (int i = 2; i < c->n_words; i++) {
        const char *word = c->words[i];

        if (strncmp(word, name, size) == 0) {
            return word[size] == '=' ? strtoll(word + size + 1, NULL, 10) : 1;
        }
    }
    return 0;
}

static void start(struct background *b, void *(*run)(void *),
                  const struct command *c)
{
    b->command = *c;
    b->stop_fd = eventfd(0, 0);
    n_own_threads++;
    pthread_create(&b->thread, NULL, run, b);
}

static void stop(struct background *b)
{
    if (b->stop_fd != 0) {
        eventfd_write(b->stop_fd, 1);
        pthread_join(b->thread, NULL);
        n_own_threads--;
        close(b->stop_fd);
        b->stop_fd = 0;
    }
}

/* False if the thread was stopped first. */
static bool wait_for_loss(const struct background *b, const struct pawl_hold *h)
{
    struct pollfd fds[] = {{b->stop_fd, POLLIN, 0},
                           {pawl_keepalive_fd(h->keepalive), POLLIN, 0}};

    while (poll(fds, 2, -1) <= 0) {
    }
    return fds[0].revents == 0;
}

/* ---- keys ---------------------------------------------------------------- */

static void put_with(const struct command *c, const struct pawl_fence *f)
{
    if (succeeded(pawl_put(handle, pawl_text(c->words[1]),
                           pawl_text(c->words[2]),
                           &(struct pawl_put_options){.fence = f}, NULL))) {
        puts("ok");
    }
}

static void do_put(const struct command *c)
{
    put_with(c, NULL);
}

static void do_fenced_put(const struct command *c)
{
    put_with(c, &fence);
}

static void do_get(const struct command *c)
{
    struct pawl_get_result *r;

    if (succeeded(pawl_get(handle, pawl_text(c->words[1]), NULL, &r))) {
        printf("ok %s\n", r->n_kvs > 0 ? text_of(r->kvs[0].value) : "-");
    }
    pawl_free(r);
}

static void do_gets(const struct command *c)
{
    for (int64_t n = number(c, 2); n > 0; n--) {
        if (!succeeded(pawl_get(handle, pawl_text(c->words[1]), NULL, NULL))) {
            return;
        }
    }
    puts("ok");
}

static void do_delete(const struct command *c)
{
    struct pawl_delete_result *r;

    if (succeeded(pawl_delete(handle, pawl_text(c->words[1]), NULL, &r))) {
        printf("ok %" PRId64 "\n", r->deleted);
    }
    pawl_free(r);
}

/* Put the value if the key was last changed at that revision. */
static enum pawl_status compare_and_put(const char *key, int64_t revision,
                                        const char *value,
                                        const struct pawl_fence *f, bool *done)
{
    struct pawl_txn *t = pawl_txn_new();
    struct pawl_txn_result *r;
    enum pawl_status st;

    pawl_txn_if(t, PAWL_KEY_MOD_REVISION, pawl_text(key), PAWL_EQUAL, revision);
    pawl_txn_put(t, pawl_text(key), pawl_text(value), NULL);
    st = pawl_txn_commit(handle, t, f, &r);
    *done = st == PAWL_OK && r->succeeded;
    pawl_free(r);
    pawl_txn_free(t);
    return st;
}

static void do_swap(const struct command *c)
{
    struct pawl_txn *t = pawl_txn_new();
    struct pawl_txn_result *r;

    pawl_txn_get(t, pawl_text(c->words[1]), NULL);
    pawl_txn_put(t, pawl_text(c->words[1]), pawl_text(c->words[2]), NULL);
    if (succeeded(pawl_txn_commit(handle, t, NULL, &r))) {
        puts("ok true");
    }
    pawl_free(r);
    pawl_txn_free(t);
}

static void do_create(const struct command *c)
{
    bool done;

    if (succeeded(compare_and_put(c->words[1], 0, c->words[2], NULL, &done))) {
        puts(done ? "ok true" : "ok false");
    }
}

static void increment_with(const struct command *c, const struct pawl_fence *f)
{
    int64_t left = c->n_words > 2 ? strtoll(c->words[2], NULL, 10) : 1;
    char value[32] = "";

    while (left > 0) {
        struct pawl_get_result *r;
        int64_t revision;
        bool done;

        if (!succeeded(pawl_get(handle, pawl_text(c->words[1]), NULL, &r))) {
            return;
        }
        revision = r->n_kvs > 0 ? r->kvs[0].mod_revision : 0;
        snprintf(value, sizeof(value), "%lld",
                 r->n_kvs > 0 ? strtoll(r->kvs[0].value.data, NULL, 10) + 1
                              : 1);
        pawl_free(r);
        if (!succeeded(
                compare_and_put(c->words[1], revision, value, f, &done))) {
            return;
        }
        left -= done;
    }
    printf("ok %s\n", value);
}

static void do_increment(const struct command *c)
{
    increment_with(c, NULL);
}

static void do_fenced_increment(const struct command *c)
{
    increment_with(c, &fence);
}

static void do_history(const struct command *c)
{
    struct pawl_history_options page = {0};
    char *line;
    size_t size;
    FILE *out = open_memstream(&line, &size);
    bool more = true, is_ok = true;

    while (more && is_ok) {
        struct pawl_history_result *r;

        is_ok =
            succeeded(pawl_history(handle, pawl_text(c->words[1]), &page, &r));
        for (size_t i = 0; is_ok && i < r->n_changes; i++) {
            const struct pawl_kv *kv = r->changes[i].kv;

            fprintf(out, " %s", kv != NULL ? text_of(kv->value) : "-");
            page.before = r->changes[i].revision;
        }
        more = is_ok && r->more;
        pawl_free(r);
    }
    fclose(out);
    if (is_ok) {
        printf("ok%s\n", line);
    }
    free(line);
}

/* ---- locks --------------------------------------------------------------- */

static void *report_loss(void *context)
{
    char reason[PAWL_ERROR_BYTES];

    if (wait_for_loss(context, hold)) {
        pawl_keepalive_error(hold->keepalive, reason, sizeof(reason));
        printf("event lost %s\n", reason);
    }
    return NULL;
}

static enum pawl_status release(void)
{
    enum pawl_status st;

    stop(&loss_reporter);
    st = pawl_hold_release(handle, hold);
    hold = NULL;
    return st == PAWL_LOST ? PAWL_OK : st;
}

static struct pawl_lock_options lock_options(const struct command *c)
{
    return (struct pawl_lock_options){
        .ttl_s = option(c, "ttl"),
        .delay_s = option(c, "delay"),
        .wait_ms = option(c, "timeout"),
        .try_only = option(c, "try") != 0,
        .shared = option(c, "shared") != 0,
        .permits = option(c, "permits"),
    };
}

static void do_lock(const struct command *c)
{
    struct pawl_lock_options how = lock_options(c);
    struct pawl_hold *h;

    if (!succeeded(pawl_lock_hold(handle, pawl_text(c->words[1]), &how, &h))) {
        return;
    }
    (void)release(); /* the scenarios keep no earlier lock */
    hold = h;
    snprintf(fence_key, sizeof(fence_key), "%s", text_of(h->fence.key));
    fence = (struct pawl_fence){pawl_text(fence_key), h->fence.token};
    printf("ok %" PRId64 "\n", fence.token);
    start(&loss_reporter, report_loss, c);
}

static void do_held(const struct command *c)
{
    (void)c;
    puts(hold != NULL && pawl_keepalive_status(hold->keepalive) == PAWL_OK
             ? "ok true"
             : "ok false");
}

static void do_unlock(const struct command *c)
{
    (void)c;
    if (succeeded(release())) {
        puts("ok");
    }
}

static void do_queue(const struct command *c)
{
    struct pawl_bytes name = pawl_text(c->words[1]);
    struct pawl_check_result *check;
    struct pawl_queue_result *queue = NULL;

    if (succeeded(pawl_lock_check(handle, name, 0, &check)) &&
        succeeded(pawl_lock_inspect(handle, name, 0, &queue))) {
        flockfile(stdout);
        printf(check->holder_token != 0 ? "ok %" PRId64 : "ok -",
               check->holder_token);
        for (size_t i = 0; i < queue->n_keys; i++) {
            printf(" %" PRId64 ":%s", queue->keys[i].token,
                   queue->keys[i].holds ? "true" : "false");
        }
        puts("");
        funlockfile(stdout);
    }
    pawl_free(check);
    pawl_free(queue);
}

/* ---- take, drop and cancel ----------------------------------------------- */

static struct acquirer {
    struct background background;
    struct pawl_waiter *waiter;
    struct pawl_hold *holds[16];
    size_t n_holds;
} acquirers[4];

static void *finish_take(void *context)
{
    struct acquirer *t = context;
    struct pollfd fds[] = {{t->background.stop_fd, POLLIN, 0},
                           {pawl_waiter_fd(t->waiter), POLLIN, 0}};
    enum pawl_status st;

    while (poll(fds, 2, -1) <= 0) {
    }
    pthread_mutex_lock(&mutex);
    st = pawl_waiter_finish(handle, t->waiter, &t->holds[t->n_holds]);
    if (st == PAWL_OK) {
        printf("event thread %td %" PRId64 "\n", t - acquirers,
               t->holds[t->n_holds++]->fence.token);
    } else {
        printf("event thread %td %s\n", t - acquirers,
               st == PAWL_TIMEOUT && fds[0].revents != 0 ? "cancelled"
                                                         : kind_of(st));
    }
    pthread_mutex_unlock(&mutex);
    return NULL;
}

static void cancel(struct acquirer *t)
{
    pthread_mutex_unlock(&mutex);
    stop(&t->background);
    pthread_mutex_lock(&mutex);
}

static void do_take(const struct command *c)
{
    struct acquirer *t = &acquirers[number(c, 1)];
    struct pawl_lock_options how = lock_options(c);

    cancel(t);
    respond(
        pawl_lock_hold_start(handle, pawl_text(c->words[2]), &how, &t->waiter));
    if (t->waiter != NULL) {
        start(&t->background, finish_take, c);
    }
}

static void do_drop(const struct command *c)
{
    struct acquirer *t = &acquirers[number(c, 1)];

    respond(pawl_hold_release(handle, t->holds[--t->n_holds]));
    printf("event thread %td dropped\n", t - acquirers);
}

static void do_cancel(const struct command *c)
{
    cancel(&acquirers[number(c, 1)]);
    puts("ok");
}

/* ---- locks and views in bulk --------------------------------------------- */

#define BULK_MAX 10000
#define BULK_REQUESTS 16

/* Each member is a waiter and then a hold, or it is a view. */
static struct member {
    struct pawl_waiter *waiter;
    struct pawl_hold *hold;
    struct pawl_watch *view;
    bool has_key;
} bulk[BULK_MAX];

static enum pawl_status settle(struct member *m, int64_t wait_ms)
{
    struct pawl_waiter *w = m->waiter;

    if (w == NULL || !pawl_waiter_wait(w, wait_ms)) {
        return PAWL_OK;
    }
    m->waiter = NULL;
    return pawl_waiter_finish(handle, w, &m->hold);
}

static void do_bulk(const struct command *c)
{
    const struct pawl_watch_options all = {.prefix = true,
                                           .current_keys = true};
    struct pawl_lock_options how = lock_options(c);
    enum pawl_status st = PAWL_OK;
    struct member *m = bulk;
    char name[32];

    for (int i = 0; st == PAWL_OK && i < number(c, 1) + BULK_REQUESTS; i++) {
        snprintf(name, sizeof(name), "bulk/%d", i);
        st = i >= BULK_REQUESTS ? settle(&bulk[i - BULK_REQUESTS], -1) : st;
        if (st == PAWL_OK && i < number(c, 1)) {
            st = pawl_lock_hold_start(handle, pawl_text(name), &how,
                                      &m++->waiter);
        }
    }
    how.shared = true;
    for (int i = 0; st == PAWL_OK && i < number(c, 2); i++) {
        st =
            pawl_lock_hold_start(handle, pawl_text("gate"), &how, &m++->waiter);
    }
    for (int i = 0; st == PAWL_OK && i < number(c, 3); i++) {
        st = pawl_watch_start(handle, pawl_text("config/"), &all, &m++->view);
    }
    respond(st);
}

static void do_bulk_stats(const struct command *c)
{
    int held = 0, views = 0, threads = -n_own_threads;
    DIR *tasks = opendir("/proc/self/task");
    struct pawl_watch_result *r;

    (void)c;
    for (struct member *m = bulk; m < bulk + BULK_MAX; m++) {
        (void)settle(m, 0); /* a failed waiter is not counted */
        held += m->hold != NULL &&
                pawl_keepalive_status(m->hold->keepalive) == PAWL_OK;
        while (m->view != NULL && pawl_watch_next(m->view, 0, &r) == PAWL_OK) {
            m->has_key = r->n_events > 0;
            pawl_free(r);
        }
        views += m->has_key;
    }
    for (const struct dirent *e; (e = readdir(tasks)) != NULL;) {
        threads += e->d_name[0] != '.';
    }
    closedir(tasks);
    printf("ok %d %d %d\n", held, views, threads);
}

/* ---- registrations and listeners ----------------------------------------- */

static struct pawl_registration *registrations[16];
static size_t n_registrations;

static void print_state(void *name, bool state)
{
    printf("event %s %s\n", (const char *)name, state ? "true" : "false");
}

static void do_register(const struct command *c)
{
    struct pawl_registration *r;

    if (succeeded(pawl_register(handle, pawl_text(c->words[1]),
                                pawl_text(c->words[2]), option(c, "ttl"),
                                &r))) {
        registrations[n_registrations++] = r;
        respond(pawl_registration_on_change(r, print_state, "registered"));
    }
}

static void do_update(const struct command *c)
{
    respond(pawl_registration_update(handle, registrations[n_registrations - 1],
                                     pawl_text(c->words[1])));
}

static void do_unregister(const struct command *c)
{
    (void)c;
    respond(pawl_registration_close(handle, registrations[--n_registrations]));
}

static void do_listen(const struct command *c)
{
    (void)c;
    respond(pawl_on_connection(handle, print_state, "reachable"));
}

/* ---- elections ----------------------------------------------------------- */

/* The last leadership, also after its end. */
static pthread_mutex_t leadership_mutex = PTHREAD_MUTEX_INITIALIZER;
static char leadership_key[2 * TEXT_BYTES];
static int64_t leadership_token;

static void do_proclaim(const struct command *c)
{
    pthread_mutex_lock(&leadership_mutex);
    respond(pawl_election_proclaim(
        handle,
        &(struct pawl_lock_result){.key = pawl_text(leadership_key),
                                   .token = leadership_token},
        pawl_text(c->words[1])));
    pthread_mutex_unlock(&leadership_mutex);
}

static void *lead(void *context)
{
    const struct background *b = context;
    const struct command *c = &b->command;
    const struct pawl_lock_options how = {.ttl_s = option(c, "ttl"),
                                          .delay_s = option(c, "delay"),
                                          .cancel_fd = &b->stop_fd};
    struct pawl *p = open_handle();
    bool is_lost = true;

    while (is_lost) {
        struct pawl_hold *h;
        enum pawl_status st = pawl_election_hold(
            p, pawl_text(c->words[1]), pawl_text(c->words[2]), &how, &h);

        if (st != PAWL_OK) {
            if (poll(&(struct pollfd){b->stop_fd, POLLIN, 0}, 1, 0) == 0) {
                printf("event failed %s %s\n", kind_of(st), pawl_error(p));
            }
            break;
        }
        pthread_mutex_lock(&leadership_mutex);
        snprintf(leadership_key, sizeof(leadership_key), "%s",
                 text_of(h->fence.key));
        leadership_token = h->fence.token;
        pthread_mutex_unlock(&leadership_mutex);
        printf("event leading %" PRId64 "\n", h->fence.token);
        is_lost = wait_for_loss(b, h);
        puts("event stopped");
        (void)pawl_hold_release(p, h); /* else the lease expires */
    }
    pawl_close(p);
    return NULL;
}

static void do_lead(const struct command *c)
{
    start(&leader, lead, c);
    puts("ok");
}

static void do_resign(const struct command *c)
{
    (void)c;
    stop(&leader);
    puts("ok");
}

static bool print_leader(void *context, const struct pawl_leader_result *r)
{
    (void)context;
    printf("event leader %s\n", text_of(r->kv.value));
    return true;
}

static void *observe(void *context)
{
    const struct background *b = context;
    struct pawl *p = open_handle();
    enum pawl_status st = pawl_election_observe(
        p, pawl_text(b->command.words[1]), print_leader,
        &(struct pawl_observe_options){.report_vacancy = true});

    printf("event failed %s %s\n", kind_of(st), pawl_error(p));
    pawl_close(p);
    return NULL;
}

static void do_observe(const struct command *c)
{
    static struct background observer; /* it ends with the process */

    start(&observer, observe, c);
    puts("ok");
}

/* ---- views --------------------------------------------------------------- */

struct view {
    struct pair {
        char key[TEXT_BYTES], *value;
    } pairs[VIEW_KEYS_MAX];
    size_t n;
};

static int compare_pairs(const void *a, const void *b)
{
    return strcmp(((const struct pair *)a)->key, ((const struct pair *)b)->key);
}

static void apply_event(struct view *v, const struct pawl_event *e)
{
    size_t i = 0;

    while (i < v->n && strcmp(v->pairs[i].key, e->kv.key.data) != 0) {
        i++;
    }
    if (i < v->n) {
        free(v->pairs[i].value);
        v->pairs[i] = v->pairs[--v->n];
    }
    if (!e->deleted && v->n < VIEW_KEYS_MAX) {
        struct pair *p = &v->pairs[v->n++];

        snprintf(p->key, TEXT_BYTES, "%s", text_of(e->kv.key));
        p->value = strdup(text_of(e->kv.value));
    }
}

static void print_view(struct view *v, int64_t revision)
{
    qsort(v->pairs, v->n, sizeof(v->pairs[0]), compare_pairs);
    flockfile(stdout);
    printf("event view %" PRId64, revision);
    for (size_t i = 0; i < v->n; i++) {
        printf(" %s=%s", v->pairs[i].key, v->pairs[i].value);
    }
    puts("");
    funlockfile(stdout);
}

static void *follow(void *context)
{
    static struct view view;
    struct pawl_watch *w = context;
    struct pawl_watch_result *r;
    char error[PAWL_ERROR_BYTES];
    enum pawl_status st;

    while ((st = pawl_watch_next(w, -1, &r)) == PAWL_OK) {
        while (r->current_keys && view.n > 0) {
            free(view.pairs[--view.n].value);
        }
        for (size_t i = 0; i < r->n_events; i++) {
            apply_event(&view, &r->events[i]);
        }
        print_view(&view, r->current_keys
                              ? r->header.revision
                              : r->events[r->n_events - 1].kv.mod_revision);
        pawl_free(r);
    }
    pawl_watch_error(w, error, sizeof(error));
    printf("event failed %s %s\n", kind_of(st), error);
    return NULL;
}

static void *print_changes(void *w)
{
    struct pawl_watch_result *r;
    char error[PAWL_ERROR_BYTES];
    enum pawl_status st;

    while ((st = pawl_watch_next(w, -1, &r)) == PAWL_OK) {
        for (size_t i = 0; i < r->n_events; i++) {
            const struct pawl_kv *kv = &r->events[i].kv;

            printf("event change %" PRId64 " %s %s\n", kv->mod_revision,
                   text_of(kv->key), text_of(kv->value));
        }
        pawl_free(r);
    }
    pawl_watch_error(w, error, sizeof(error));
    printf("event failed %s %s\n", kind_of(st), error);
    return NULL;
}

static struct pawl_watch *watch(const struct command *c, int64_t revision,
                                void *(*run)(void *))
{
    const struct pawl_watch_options how = {
        .prefix = true, .revision = revision, .current_keys = revision == 0};
    struct pawl_watch *w;
    pthread_t thread; /* it ends with the process */

    respond(pawl_watch_start(handle, pawl_text(c->words[1]), &how, &w));
    if (w != NULL) {
        n_own_threads++;
        pthread_create(&thread, NULL, run, w);
    }
    return w;
}

static struct pawl_watch *last_view;

static void do_view(const struct command *c)
{
    last_view = watch(c, 0, follow);
}

static void do_peek(const struct command *c)
{
    const struct pawl_watch_options how = {.prefix = true,
                                           .current_keys = true};
    struct pawl_watch *w;
    enum pawl_status st =
        pawl_watch_start(handle, pawl_text(c->words[1]), &how, &w);

    if (st == PAWL_OK && (st = pawl_watch_next(w, -1, NULL)) == PAWL_OK) {
        (void)poll(NULL, 0, (int)number(c, 2));
    }
    pawl_watch_stop(w);
    respond(st);
}

static void do_changes(const struct command *c)
{
    (void)watch(c, number(c, 2) + 1, print_changes);
}

static void do_stale(const struct command *c)
{
    int64_t since_ms = pawl_watch_stale_since(last_view);
    struct timespec now;

    (void)c;
    clock_gettime(CLOCK_REALTIME, &now);
    printf(since_ms == 0 ? "ok -\n" : "ok %" PRId64 "\n",
           now.tv_sec * 1000 + now.tv_nsec / 1000000 - since_ms);
}

/* ---- commands ------------------------------------------------------------ */

static const struct {
    const char *name;
    void (*run)(const struct command *c);
} commands[] = {
    {"put", do_put},
    {"get", do_get},
    {"delete", do_delete},
    {"create", do_create},
    {"swap", do_swap},
    {"increment", do_increment},
    {"history", do_history},
    {"lock", do_lock},
    {"held", do_held},
    {"fenced-put", do_fenced_put},
    {"fenced-increment", do_fenced_increment},
    {"unlock", do_unlock},
    {"lead", do_lead},
    {"resign", do_resign},
    {"observe", do_observe},
    {"view", do_view},
    {"peek", do_peek},
    {"stale", do_stale},
    {"changes", do_changes},
    {"register", do_register},
    {"update", do_update},
    {"unregister", do_unregister},
    {"queue", do_queue},
    {"proclaim", do_proclaim},
    {"listen", do_listen},
    {"gets", do_gets},
    {"bulk", do_bulk},
    {"bulk-stats", do_bulk_stats},
    {"take", do_take},
    {"drop", do_drop},
    {"cancel", do_cancel},
};

static void execute(char *line)
{
    struct command c = {0};
    char *rest;

    for (char *word = strtok_r(line, " \n", &rest);
         word != NULL && c.n_words < WORDS_MAX;
         word = strtok_r(NULL, " \n", &rest)) {
        snprintf(c.words[c.n_words++], TEXT_BYTES, "%s", word);
    }
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        if (strcmp(commands[i].name, c.words[0]) == 0) {
            commands[i].run(&c);
            return;
        }
    }
    puts("error other unknown command");
}

/* A release blocks, so several threads share the work. */
static void *release_bulk(void *unused)
{
    static _Atomic size_t next;
    struct pawl *p = open_handle();

    for (size_t i; (i = next++) < BULK_MAX;) {
        if (bulk[i].waiter != NULL) {
            (void)pawl_waiter_finish(p, bulk[i].waiter, &bulk[i].hold);
        }
        (void)pawl_hold_release(p, bulk[i].hold);
        pawl_watch_stop(bulk[i].view);
    }
    pawl_close(p);
    return unused;
}

/* A C program ends what it has started. After a failure the lease expires. */
static void release_all(void)
{
    pthread_t threads[64];
    size_t n = bulk[0].hold != NULL ? sizeof(threads) / sizeof(threads[0]) : 0;

    stop(&leader);
    (void)release();
    for (struct acquirer *t = acquirers; t < acquirers + 4; t++) {
        cancel(t);
        while (t->n_holds > 0) {
            (void)pawl_hold_release(handle, t->holds[--t->n_holds]);
        }
    }
    for (size_t i = 0; i < n; i++) {
        pthread_create(&threads[i], NULL, release_bulk, NULL);
    }
    for (size_t i = 0; i < n; i++) {
        pthread_join(threads[i], NULL);
    }
    while (n_registrations > 0) {
        (void)pawl_registration_close(handle, registrations[--n_registrations]);
    }
}

int main(int argc, char **argv)
{
    char line[WORDS_MAX * TEXT_BYTES];
    char *user = variable("USER") != NULL ? strdup(variable("USER")) : NULL;
    char *colon = user != NULL ? strchr(user, ':') : NULL;

    if (argc != 2) {
        fputs("usage: driver TIMEOUT_MS\n", stderr);
        return 2;
    }
    if (colon != NULL) {
        *colon = '\0';
    }
    options = (struct pawl_options){
        .endpoints = variable("ENDPOINTS"),
        .call_timeout_ms = (uint32_t)strtoul(argv[1], NULL, 10),
        .ca_file = variable("CACERT"),
        .cert_file = variable("CERT"),
        .key_file = variable("KEY"),
        .user = user,
        .password = colon != NULL ? colon + 1 : variable("PASSWORD"),
    };
    handle = open_handle();
    setvbuf(stdout, NULL, _IOLBF, 0);
    while (fgets(line, sizeof(line), stdin) != NULL) {
        pthread_mutex_lock(&mutex);
        execute(line);
        pthread_mutex_unlock(&mutex);
    }
    pthread_mutex_lock(&mutex);
    release_all();
    pawl_close(handle);
    _exit(0); /* other threads still use their handles */
}
