/*
 * machine.c - counted work, the clock, random numbers and worker threads.
 */
#include "tests/hostile/machine.h"

#include <dirent.h>
#include <malloc.h>
#include <protobuf-c/protobuf-c.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "server/base/worker.h"

/*
 * The simulated cost of operations, in nanoseconds. The disk writes 100 MB/s,
 * and reads 400 MB/s.
 */
#define BLOCK_NS 2
#define BYTE_NS 1
#define DISK_BYTE_NS 10
#define ROW_NS 1000 /* a step of an SQL statement, or a directory entry */

static uint64_t main_ns, workers_ns, slept_ns;
static uint64_t workers_cpu_us; /* real CPU time */
static uint64_t limit_ns = UINT64_MAX;
static void (*on_limit)(void);

uint64_t draw(uint64_t *state, uint64_t n)
{
    uint64_t x = *state += UINT64_C(0x9e3779b97f4a7c15); /* SplitMix64 */

    x = (x ^ (x >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ (x >> 27)) * UINT64_C(0x94d049bb133111eb);
    return (x ^ (x >> 31)) % n;
}

uint64_t machine_work(void)
{
    return main_ns / 1000;
}

uint64_t machine_total_work(void)
{
    return (main_ns + workers_ns) / 1000;
}

uint64_t machine_cpu_us(void)
{
    struct timespec t;

    /* The C library's function is replaced below. */
    (void)syscall(SYS_clock_gettime, CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t)(t.tv_sec * 1000000 + t.tv_nsec / 1000) - workers_cpu_us;
}

void machine_limit_work(uint64_t units, void (*exceeded)(void))
{
    limit_ns = units > 0 ? main_ns + units * 1000 : UINT64_MAX;
    on_limit = exceeded;
}

void machine_sleep(uint64_t us)
{
    slept_ns += us * 1000;
}

size_t machine_held_bytes(void)
{
    struct mallinfo2 info = mallinfo2();

    return info.uordblks + info.hblkhd;
}

/* ---- what the compiler and the linker call ------------------------------- */

/* NOLINTBEGIN: the compiler and the linker dictate these names. */

/* A sanitizer's report ends with abort(), so that the search can print the
 * requests. */
const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
    return "abort_on_error=1";
}

const char *__ubsan_default_options(void);
const char *__ubsan_default_options(void)
{
    return "abort_on_error=1:print_stacktrace=1";
}

void __sanitizer_cov_trace_pc(void);
void __sanitizer_cov_trace_pc(void)
{
    main_ns += BLOCK_NS;
    if (main_ns > limit_ns) {
        machine_limit_work(0, on_limit);
        on_limit();
    }
}

/*
 * Wrap a library function whose last argument is the number of bytes that it
 * processes.
 */
#define COUNT_BYTES(result, name, first)                                       \
    result __real_##name(first a, const void *b, size_t size);                 \
    result __wrap_##name(first a, const void *b, size_t size);                 \
    result __wrap_##name(first a, const void *b, size_t size)                  \
    {                                                                          \
        main_ns += size * BYTE_NS;                                             \
        return __real_##name(a, b, size);                                      \
    }

COUNT_BYTES(void *, memcpy, void *)
COUNT_BYTES(void *, memmove, void *)

/* A comparison is many times faster than a copy to new memory. */
int __real_memcmp(const void *a, const void *b, size_t size);
int __wrap_memcmp(const void *a, const void *b, size_t size);
int __wrap_memcmp(const void *a, const void *b, size_t size)
{
    main_ns += size * BYTE_NS / 16;
    return __real_memcmp(a, b, size);
}

size_t __real_protobuf_c_message_pack(const ProtobufCMessage *m, uint8_t *to);
size_t __wrap_protobuf_c_message_pack(const ProtobufCMessage *m, uint8_t *to);
size_t __wrap_protobuf_c_message_pack(const ProtobufCMessage *m, uint8_t *to)
{
    size_t size = __real_protobuf_c_message_pack(m, to);

    main_ns += size * BYTE_NS;
    return size;
}

int __real_sqlite3_step(sqlite3_stmt *statement);
int __wrap_sqlite3_step(sqlite3_stmt *statement);
int __wrap_sqlite3_step(sqlite3_stmt *statement)
{
    main_ns += ROW_NS;
    return __real_sqlite3_step(statement);
}

struct dirent *__real_readdir(DIR *directory);
struct dirent *__wrap_readdir(DIR *directory);
struct dirent *__wrap_readdir(DIR *directory)
{
    main_ns += ROW_NS;
    return __real_readdir(directory);
}

/*
 * These functions replace those of the C library, for SQLite and libevent too.
 */

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset)
{
    main_ns += size * DISK_BYTE_NS;
    return syscall(SYS_pwrite64, fd, data, size, offset);
}

ssize_t pread64(int fd, void *data, size_t size, off64_t offset)
{
    main_ns += size * DISK_BYTE_NS / 4;
    return syscall(SYS_pread64, fd, data, size, offset);
}

int clock_gettime(clockid_t id, struct timespec *out)
{
    uint64_t ns = main_ns + slept_ns;

    (void)id;
    out->tv_sec = (time_t)(1000000 + ns / 1000000000);
    out->tv_nsec = (long)(ns % 1000000000);
    return 0;
}

ssize_t getrandom(void *data, size_t size, unsigned flags)
{
    static uint64_t state;

    (void)flags;
    for (size_t i = 0; i < size; i++) {
        ((uint8_t *)data)[i] = (uint8_t)draw(&state, 256);
    }
    return (ssize_t)size;
}

/* NOLINTEND */

/* ---- workers ------------------------------------------------------------- */

struct worker {
    struct worker_config config;
    const struct event_base *base;
    /* `batch` has already run, and is reported as complete at busy_until. */
    struct job_list todo, batch;
    uint64_t busy_until_us;
    bool has_background;
    LIST_ENTRY(worker) link;
};

static LIST_HEAD(, worker) workers;

struct worker *worker_new(struct event_base *base,
                          const struct worker_config *config)
{
    struct worker *w = mem_alloc(1, sizeof(*w));

    w->config = *config;
    w->base = base;
    STAILQ_INIT(&w->todo);
    STAILQ_INIT(&w->batch);
    LIST_INSERT_HEAD(&workers, w, link);
    return w;
}

void worker_submit(struct worker *w, struct job *j)
{
    STAILQ_INSERT_TAIL(&w->todo, j, link);
}

static bool has_work(const struct worker *w)
{
    return !STAILQ_EMPTY(&w->todo) || !STAILQ_EMPTY(&w->batch) ||
           w->has_background;
}

/*
 * Report the finished batch, and run the next one. Its work does not count for
 * the main thread.
 */
static void run_next_batch(struct worker *w)
{
    struct job *j;
    uint64_t before_ns, before_cpu_us, cost_ns, main_limit_ns = limit_ns;

    while ((j = STAILQ_FIRST(&w->batch)) != nullptr) {
        STAILQ_REMOVE_HEAD(&w->batch, link);
        j->done(j);
    }
    before_ns = main_ns;
    before_cpu_us = machine_cpu_us();
    limit_ns = UINT64_MAX;
    if (w->has_background) {
        w->has_background = w->config.background(w->config.context);
    }
    STAILQ_CONCAT(&w->batch, &w->todo);
    if (!STAILQ_EMPTY(&w->batch)) {
        w->config.run(w->config.context, &w->batch);
        w->has_background = w->config.background != nullptr;
    }
    cost_ns = main_ns - before_ns;
    main_ns = before_ns;
    limit_ns = main_limit_ns;
    workers_ns += cost_ns;
    workers_cpu_us += machine_cpu_us() - before_cpu_us;
    w->busy_until_us = clock_us() + cost_ns / 1000;
}

bool machine_run_workers(const struct event_base *base)
{
    struct worker *w;
    bool is_busy = false;

    LIST_FOREACH(w, &workers, link)
    {
        if (w->base == base && has_work(w)) {
            is_busy = true;
            if (clock_us() >= w->busy_until_us) {
                run_next_batch(w);
            }
        }
    }
    return is_busy;
}

void worker_free(struct worker *w)
{
    if (w == nullptr) {
        return;
    }
    while (has_work(w)) {
        run_next_batch(w);
    }
    LIST_REMOVE(w, link);
    free(w);
}
