/*
 * passwords.c - the queue of passwords, and the thread that hashes them.
 *
 * A hash takes tens of milliseconds, so a flood of logins could starve other
 * clients. Logins whose address and user have few others in the queue therefore
 * take precedence.
 */
#include "server/login/passwords.h"

#include <crypt.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "proto/base/base64.h"
#include "proto/base/bytes.h"
#include "server/base/worker.h"

/* The maximum number of queued logins, which is about two seconds of work. */
#define WAITING_MAX 40

struct password_task {
    struct job job;
    struct passwords *passwords;
    TAILQ_ENTRY(password_task) link, login_link;
    char *address, *user; /* NULL: the task is not a login */
    /*
     * The number of other queued logins with the same address, plus the number
     * with the same user.
     */
    size_t n_related;
    /*
     * setting is the argument of crypt(3): a stored hash, or a new salt with
     * its cost.
     */
    char *password, *setting;
    char hash[CRYPT_OUTPUT_SIZE];
    void (*done)(void *context, const char *hash);
    void *context;
    atomic_bool is_cancelled;
};

struct passwords {
    struct worker *worker;
    unsigned cost;                 /* the bcrypt cost of new hashes */
    struct password_task *running; /* the task on the worker thread, or NULL */
    TAILQ_HEAD(task_queue, password_task) queue; /* the oldest is first */
    /*
     * The logins in the queue, in the same order. At most WAITING_MAX logins
     * wait, but other tasks are not limited, so no operation may walk the whole
     * queue.
     */
    struct task_queue logins;
    size_t n_logins;
    struct crypt_data scratch; /* used only by the worker thread */
    /* The hash that is used for unknown users; see passwords_dummy_hash(). */
    char dummy_hash[CRYPT_OUTPUT_SIZE];
};

/* On the worker thread. */
static void run(void *context, const struct job_list *jobs)
{
    struct passwords *p = context;
    struct job *j;

    STAILQ_FOREACH(j, jobs, link)
    {
        struct password_task *t = (struct password_task *)j;
        const char *hash = nullptr;

        /*
         * Only bcrypt is run: other methods may need unbounded time and memory.
         */
        if (!atomic_load(&t->is_cancelled) &&
            strncmp(t->setting, "$2", 2) == 0) {
            hash = crypt_r(t->password, t->setting, &p->scratch);
        }
        /* Any other result means that crypt_r() has failed. */
        if (hash != nullptr && hash[0] == '$') {
            memcpy(t->hash, hash, strlen(hash) + 1);
        }
    }
}

/* Make a setting for crypt_r(): method, cost and a new salt. */
static void make_setting(const struct passwords *p, char *setting)
{
    const uint64_t salt[] = {random_u64(), random_u64()};
    char *generated =
        crypt_gensalt_rn("$2b$", p->cost, (const char *)salt, sizeof(salt),
                         setting, CRYPT_OUTPUT_SIZE);

    ASSERT(generated != nullptr);
}

struct passwords *passwords_new(struct event_base *base, unsigned cost)
{
    struct passwords *p = mem_alloc(1, sizeof(*p));
    const struct worker_config config = {
        .name = "passwords",
        .run = run,
        .context = p,
    };

    p->cost = cost;
    TAILQ_INIT(&p->queue);
    TAILQ_INIT(&p->logins);
    make_setting(p, p->dummy_hash);
    p->worker = worker_new(base, &config);
    return p;
}

const char *passwords_dummy_hash(const struct passwords *p)
{
    return p->dummy_hash;
}

/* ---- the queue ----------------------------------------------------------- */

static void task_free(struct password_task *t)
{
    mem_free_secret(t->password);
    free(t->setting);
    free(t->address);
    free(t->user);
    free(t);
}

static size_t count_common(const struct password_task *a,
                           const struct password_task *b)
{
    return (size_t)(strcmp(a->address, b->address) == 0) +
           (size_t)(strcmp(a->user, b->user) == 0);
}

static void enqueue(struct passwords *p, struct password_task *t)
{
    struct password_task *other;

    TAILQ_INSERT_TAIL(&p->queue, t, link);
    if (t->address == nullptr) {
        return;
    }
    TAILQ_FOREACH(other, &p->logins, login_link)
    {
        size_t n = count_common(t, other);

        t->n_related += n;
        other->n_related += n;
    }
    TAILQ_INSERT_TAIL(&p->logins, t, login_link);
    p->n_logins++;
}

static void dequeue(struct passwords *p, struct password_task *t)
{
    struct password_task *other;

    TAILQ_REMOVE(&p->queue, t, link);
    if (t->address == nullptr) {
        return;
    }
    TAILQ_REMOVE(&p->logins, t, login_link);
    p->n_logins--;
    TAILQ_FOREACH(other, &p->logins, login_link)
    {
        other->n_related -= count_common(t, other);
    }
}

/*
 * Returns the queued task that shares its address or user with the fewest other
 * logins (n_related). In a tie, returns the oldest task. For a task that is not
 * a login, n_related is 0, so the search never goes past the first such task.
 */
static struct password_task *fewest_related(const struct passwords *p)
{
    struct password_task *best = TAILQ_FIRST(&p->queue), *t;

    TAILQ_FOREACH(t, &p->queue, link)
    {
        if (t->n_related == 0) {
            return t;
        }
        if (t->n_related < best->n_related) {
            best = t;
        }
    }
    return best;
}

/* Returns the queued login that shares its address or user with the most other
 * logins (n_related). In a tie, returns the newest login. */
static struct password_task *most_related(const struct passwords *p)
{
    struct password_task *worst = nullptr, *t;

    TAILQ_FOREACH(t, &p->logins, login_link)
    {
        if (worst == nullptr || t->n_related >= worst->n_related) {
            worst = t;
        }
    }
    return worst;
}

/* ---- the worker gets one task at a time ---------------------------------- */

static void run_next(struct passwords *p)
{
    if (p->running == nullptr && !TAILQ_EMPTY(&p->queue)) {
        p->running = fewest_related(p);
        dequeue(p, p->running);
        worker_submit(p->worker, &p->running->job);
    }
}

static void task_done(struct job *j)
{
    struct password_task *t = (struct password_task *)j;
    struct passwords *p = t->passwords;

    p->running = nullptr;
    run_next(p);
    if (!atomic_load(&t->is_cancelled)) {
        t->done(t->context, t->hash);
    }
    task_free(t);
}

void passwords_free(struct passwords *p)
{
    if (p != nullptr) {
        ASSERT(TAILQ_EMPTY(&p->queue));
        worker_free(p->worker);
        free(p);
    }
}

static char *address_of(const char *client)
{
    const char *colon = strrchr(client, ':');

    return mem_printf(
        "%.*s",
        (int)(colon != nullptr ? (size_t)(colon - client) : strlen(client)),
        client);
}

/*
 * Reject one login, because too many wait. Returns true if that was t, which is
 * then freed.
 */
static bool reject_one(struct passwords *p, const struct password_task *t)
{
    struct password_task *rejected = most_related(p);
    bool is_new = rejected == t;

    dequeue(p, rejected);
    if (!is_new) {
        rejected->done(rejected->context, nullptr);
    }
    task_free(rejected);
    return is_new;
}

struct password_task *
passwords_hash(struct passwords *p, const struct password_login *login,
               const char *password, const char *old,
               void (*done)(void *context, const char *hash), void *context)
{
    char setting[CRYPT_OUTPUT_SIZE];
    struct password_task *t = mem_alloc(1, sizeof(*t));

    if (old == nullptr) {
        make_setting(p, setting);
    }
    t->job.done = task_done;
    t->passwords = p;
    if (login != nullptr) {
        t->address = address_of(login->client);
        t->user = mem_strdup(login->user);
    }
    t->password = mem_strdup(password);
    t->setting = mem_strdup(old != nullptr ? old : setting);
    t->done = done;
    t->context = context;
    enqueue(p, t);
    if (p->n_logins > WAITING_MAX && reject_one(p, t)) {
        return nullptr;
    }
    run_next(p);
    return t;
}

void passwords_cancel(struct password_task *t)
{
    if (t == t->passwords->running) {
        atomic_store(&t->is_cancelled, true);
    } else {
        dequeue(t->passwords, t);
        task_free(t);
    }
}

char *password_decode_hash(const char *text, struct arena *arena)
{
    size_t size = strlen(text);
    uint8_t *hash = arena_alloc(arena, size + 1); /* filled with zeros */

    return size % 4 == 0 && base64_decode(hash, &size, slice_of_text(text))
               ? (char *)hash
               : nullptr;
}
