/*
 * test_hostile.c - runs of the search, each in a separate process.
 *
 *     test_hostile                 known attacks and a few seeds
 *     test_hostile SEED            the runs of one seed
 *     test_hostile SEED SECONDS    runs from this seed on, for that time
 *     test_hostile SEED SECONDS KIND    only one of the kinds in runs[]
 *     test_hostile NAME            the known attack with this name, in which _
 *                                  stands for a space; or "rejections"
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/base/bytes.h"
#include "tests/hostile/search.h"
#include "tests/suite.h"

/* Parts of requests. The filter of the range drops all keys. */
#define TXN_RANGE "\22\12\n\10\n\1k\22\1l\140\177"
#define TXN_COMPARE "\n\14\10\3\32\1k\40\11\202\4\2lx" /* version != 9 */
#define TXN_VALUES "\n\13\10\3\20\3\32\1k\202\4\1l"    /* value != "" */
#define TXN_COPY "\22\16\22\14\n\10k/%06zu\50\1"       /* ignore_value */

/* The name "k", followed by n_slashes slashes. */
static struct slice nested(size_t n_slashes)
{
    static uint8_t name[32000] = "k";

    memset(name + 1, '/', sizeof(name) - 1);
    return (struct slice){name, 1 + n_slashes};
}

static void pack_nested_name(size_t number, struct buffer *out)
{
    request_append_bytes(out, 1, nested(number));
}

/* Each range has all keys of the store, and long bounds. */
static void pack_nested_watch(size_t number, struct buffer *out)
{
    struct buffer create = {};

    request_append_bytes(&create, 1, nested(3990 - number));
    request_append_bytes(&create, 2, (struct slice){(const uint8_t *)"l", 1});
    request_append_bytes(out, 1, (struct slice){create.data, create.size});
    buffer_release(&create);
}

static void pack_lock_without_lease(size_t number, struct buffer *out)
{
    request_append_bytes(out, 1,
                         (struct slice){(uint8_t *)&number, sizeof(number)});
}

/* Each user is sorted before all earlier ones. */
static void pack_user(size_t number, struct buffer *out)
{
    char name[32];

    snprintf(name, sizeof(name), "%zu", 999999 - number);
    request_append_bytes(out, 1, slice_of_text(name));
    request_append_bytes(out, 3, slice_of_text("\10\1")); /* no_password */
}

static void pack_guard(size_t number, struct buffer *out)
{
    request_append_bytes(out, 1,
                         (struct slice){(uint8_t *)&number, sizeof(number)});
    request_append_bytes(out, 2, slice_of_text("lock"));
}

/* All keys wait for the lock "k", with leases of block 1. */
static void pack_queue_only(size_t number, struct buffer *out)
{
    request_append_bytes(out, 1, slice_of_text("k"));
    request_append_number(out, 2, (1U << 24) + number); /* lease */
    request_append_number(out, 11, 1);                  /* queue_only */
}

/* The lease does not exist, so the old value stays. */
static void pack_rejected_put(size_t number, struct buffer *out)
{
    char key[16];

    snprintf(key, sizeof(key), "k/%06zu", number % 7);
    request_append_bytes(out, 1, slice_of_text(key));
    request_append_number(out, 3, 99); /* lease */
    request_append_number(out, 5, 1);  /* ignore_value */
}

/*
 * A lower work limit, for work that would grow with MEMORY_LIMIT, which is
 * small here.
 */
#define SMALL_ITERATION 15000
#define DELETE_ALL "\n\1k\22\1l"

/* clang-format off */
static const struct attack nested_observers = {
    .method = "/v3electionpb.Election/Observe", .pack = pack_nested_name,
    .n_requests = 50, .n_connections = 40};
static const struct attack nested_watches = {
    .method = "Watch/Watch", .pack = pack_nested_watch,
    .n_requests = 50, .n_connections = 40, .does_not_read = true};
static const struct attack waiters_of_one_block = {
    .method = "/pawl.v1.Lock/Acquire", .pack = pack_queue_only,
    .n_requests = 50, .n_connections = 40};
static const struct attack observers = {
    .method = "/v3electionpb.Election/Observe", .part = "\n\1k", .n_parts = 1,
    .n_requests = 2, .n_connections = 300};
/* clang-format on */

#define TIMES_16(s) s s s s s s s s s s s s s s s s

/* Each of these attacks has failed an oracle, or would without some limit. */
/* clang-format off */
static const struct attack attacks[] = {
    {{"copies of large values", .n_keys = 40, .value_bytes = 1000000},
     "KV/Txn", TXN_COPY, 9, .n_requests = 9, .n_connections = 1},
    {{"many copies of large values", .n_keys = 8, .value_bytes = 1000000},
     "KV/Txn", TXN_COPY, 8, .n_requests = 12, .n_connections = 10,
     .has_two_members = true},
    {{"comparisons of a cold range", .n_keys = 80, .value_bytes = 1000000},
     "KV/Txn", TXN_VALUES, 128, .n_requests = 1, .n_connections = 1,
     .has_cold_values = true},
    {{"rejected copies of cold values", .n_keys = 7, .value_bytes = 1000000},
     "KV/Put", .pack = pack_rejected_put, .n_requests = 1000, .n_connections = 8,
     .has_cold_values = true},
    {{"waiting keepalives", .n_keys = 1},
     "Lease/LeaseKeepAlive", "", 0, .n_requests = 100000, .n_connections = 40,
     .lacks_quorum = true},
    {{"rejected changes of roles", .n_keys = 1},
     "Auth/RoleDelete", "", 0, .n_requests = 5000, .n_connections = 8},
    {{"many users", .n_keys = 1},
     "Auth/UserAdd", .pack = pack_user, .n_requests = 250, .n_connections = 40},
    {{"many new passwords", .n_keys = 1},
     "Auth/UserAdd", "\n\1u\22\1p", 1, .n_requests = 1000, .n_connections = 4,
     .iteration_work_max = SMALL_ITERATION, .limit_includes_input = true},
    {{"many hashes", .n_keys = 2000},
     "Maintenance/Hash", "", 0, .n_requests = 5000, .n_connections = 4},
    {{"short ranges in transactions", .n_keys = 250},
     "KV/Txn", TXN_RANGE, 10, .n_requests = 500, .n_connections = 8},
    {{"many ranges in transactions", .n_keys = 3000},
     "KV/Txn", TXN_RANGE, 128, .n_requests = 200, .n_connections = 40},
    {{"short comparisons", .n_keys = 990},
     "KV/Txn", TXN_COMPARE, 1, .n_requests = 2000, .n_connections = 8},
    {{"many locks", 20000, 0, 100, 0, 4, 1, false},
     "/pawl.v1.Lock/List", "\n\1k", 1, .n_requests = 40, .n_connections = 8},
    {{"long histories", 1, 0, 4000, 300, 0, 0, false},
     "/pawl.v1.History/Changes", "\n\10k/%06zu", 1, .n_requests = 400,
     .n_connections = 8},
    {{"observers of nested names", 600, 4000, 10, 0, 0, 0, true},
     "KV/DeleteRange", DELETE_ALL, 1, .n_requests = 1, .n_connections = 1,
     .first = &nested_observers},
    {{"watches of nested ranges", 600, 4000, 10, 0, 0, 0, true},
     "KV/DeleteRange", DELETE_ALL, 1, .n_requests = 1, .n_connections = 1,
     .first = &nested_watches},
    {{"a value for many observers", .n_keys = 2, .value_bytes = 40000},
     "KV/DeleteRange", "\n\10k/%06zu", 1, .n_requests = 1, .n_connections = 1,
     .first = &observers, .iteration_work_max = SMALL_ITERATION},
    {{"reads of a large leader", .n_keys = 1, .value_bytes = 1000000},
     "/v3electionpb.Election/Leader", "\n\1k", 1, .n_requests = 1,
     .n_connections = 300, .iteration_work_max = SMALL_ITERATION / 3},
    {{"reads of a large lock", 1, 0, 1000000, 0, 1, 1, false},
     "/pawl.v1.Lock/Check", "\n\10k/%06zu", 1, .n_requests = 1,
     .n_connections = 300, .iteration_work_max = SMALL_ITERATION / 3},
    {{"locks that grant their leases", .n_keys = 1},
     "/v3lockpb.Lock/Lock", .pack = pack_lock_without_lease,
     .n_requests = 100, .n_connections = 40},
    {{"keepalives of a user with many ranges", .n_keys = 300, .n_leases = 1},
     "Lease/LeaseKeepAlive", "\10\1", 1, .n_requests = 5000,
     .n_connections = 1, .n_ranges = 300},
    {{"lists of one block", .n_keys = 1},
     "/pawl.v1.Lock/Subscribe", "\10\1", 1, .n_requests = 50, .n_connections = 40,
     .does_not_read = true, .first = &waiters_of_one_block,
     .n_block_leases = 2000},
    {{"waiting renewals", .n_keys = 1},
     "/pawl.v1.Lease/Renew", "\10\1", 1000, .n_requests = 20,
     .n_connections = 40, .lacks_quorum = true},
    {{"renewals of a user with many ranges", .n_keys = 300, .n_leases = 1},
     "/pawl.v1.Lease/Renew", "\10\1", 1000, .n_requests = 20,
     .n_connections = 8, .n_ranges = 300},
    {{"many grants at once", .n_keys = 1},
     "Lease/LeaseGrant", "\10\177", 1, .n_requests = 1000, .n_connections = 8},
    {{"times of many writers", .n_keys = 1},
     "/pawl.v1.History/RevisionAt", "\10\1", 1, .n_requests = 1000,
     .n_connections = 1, .population = {.n_revisions = 20000}},
    {{"lists of many users", .n_keys = 1},
     "Auth/UserList", "", 0, .n_requests = 8, .n_connections = 40,
     .iteration_work_max = SMALL_ITERATION / 3,
     .population = {.n_users = 1000, .n_roles = 2}},
    {{"lists of many roles", .n_keys = 1},
     "Auth/RoleList", "", 0, .n_requests = 8, .n_connections = 40,
     .iteration_work_max = SMALL_ITERATION / 3,
     .population = {.n_users = 1, .n_roles = 1000}},
    {{"reads of a large user", .n_keys = 1},
     "Auth/UserGet", "\n\1%zu", 1, .n_requests = 8, .n_connections = 40,
     .iteration_work_max = SMALL_ITERATION / 3,
     .population = {.n_users = 1, .n_roles = 1000}},
    {{"reads of a large role", .n_keys = 1},
     "Auth/RoleGet", "\n\1%zu", 1, .n_requests = 8, .n_connections = 40,
     .iteration_work_max = SMALL_ITERATION / 3,
     .population = {.n_users = 1, .n_roles = 2, .n_permissions = 1000}},
    {{"logins at their limit", .n_keys = 1},
     "Auth/AuthStatus", "", 0, .n_requests = 1, .n_connections = 1,
     .population = {.n_logins = AUTH_LOGINS_MAX + 1000}},
    {{"changes of many guards", .n_keys = 1},
     "/pawl.v1.Guards/Add", .pack = pack_guard, .n_requests = 1000,
     .n_connections = 1, .population = {.n_guards = 500},
     .iteration_work_max = SMALL_ITERATION},
    {{"a repeated query parameter", .n_keys = 1},
     .route = "/readyz?" TIMES_16(TIMES_16(TIMES_16("exclude&"))),
     .is_http1 = true, .n_requests = 1, .n_connections = 1},
    {{"many scrapes", .n_keys = 1},
     .route = "/metrics", .is_http1 = true, .n_requests = 2,
     .n_connections = 300},
    {{"large JSON requests that end together", .n_keys = 1},
     "KV/Txn", TXN_RANGE, 1500, .is_http1 = true, .n_requests = 1,
     .n_connections = 100, .iteration_work_max = SMALL_ITERATION,
     .limit_includes_input = true},
};
/* clang-format on */
#define DEFAULT_SEED 1001

/* The line has the form of the other tests: scripts/check-mutants reads it. */
static void report_failure(const char *name)
{
    printf("%s:%d:F:hostile:", __FILE__, __LINE__);
    for (; *name != '\0'; name++) {
        putchar(*name == ' ' ? '_' : *name);
    }
    printf(": FAILED\n");
}

typedef void seeded_run(uint64_t seed, const char *directory);

static const struct {
    const char *name;
    seeded_run *run;
} runs[] = {
    {"envelopes", search_envelopes},
    {"sweep", search_sweep},
    {"floods", search_run},
    {"rejections", search_rejections},
};

/* Run the attack or, if it is NULL, the search with this seed. */
static bool passes(const char *program, const struct attack *attack,
                   seeded_run *run, uint64_t seed)
{
    const char *base = getenv("TMPDIR");
    char *directory;
    int status = 1;
    pid_t child;

    if (base == nullptr) { /* prefer a file system in memory */
        base = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
    }
    directory = mem_printf("%s/pawl-hostile-XXXXXX", base);
    if (attack == nullptr) {
        printf("seed=%" PRIu64 " ", seed);
    }
    fflush(stdout);
    child = mkdtemp(directory) != nullptr ? fork() : -1;
    if (child == 0) {
        if (attack != nullptr) {
            search_repeat(attack, directory);
        } else {
            run(seed, directory);
        }
        free(directory);
        exit(0); /* the members stay reachable, so they do not count as leaks */
    }
    if (child < 0 || waitpid(child, &status, 0) != child || status != 0) {
        if (child > 0 && WIFSIGNALED(status)) {
            printf("%s\n", strsignal(WTERMSIG(status)));
        }
        report_failure(attack != nullptr          ? attack->shape.name
                       : run == search_rejections ? "rejections"
                                                  : "search");
        if (attack == nullptr) {
            printf("  to repeat it: %s %" PRIu64 "\n", program, seed);
        }
    }
    (void)suite_remove_tree(directory);
    free(directory);
    return status == 0;
}

/* If wanted is NULL, all names are wanted. */
static bool is_wanted(const char *name, const char *wanted)
{
    while (wanted != nullptr && *name != '\0' &&
           *wanted == (*name == ' ' ? '_' : *name)) {
        name++;
        wanted++;
    }
    return wanted == nullptr || (*name == '\0' && *wanted == '\0');
}

/* Both ends of each connection are in this process. */
static void allow_many_files(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &limit); /* a flood reports a failure */
    }
}

int main(int argc, char **argv)
{
    const char *name = argc > 1 ? argv[1] : nullptr;
    size_t n_runs = 0, n_passed = 0;

    signal(SIGPIPE, SIG_IGN);
    allow_many_files();
    if (name != nullptr && name[0] >= '0' && name[0] <= '9') {
        uint64_t seed = strtoull(name, nullptr, 0);
        time_t end =
            time(nullptr) + (argc > 2 ? strtol(argv[2], nullptr, 10) : 0);

        do {
            for (size_t i = 0; i < ARRAY_LENGTH(runs); i++) {
                if (is_wanted(runs[i].name, argc > 3 ? argv[3] : nullptr)) {
                    n_passed += passes(argv[0], nullptr, runs[i].run, seed);
                    n_runs++;
                }
            }
            seed++;
        } while (time(nullptr) < end);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(attacks); i++) {
        if (is_wanted(attacks[i].shape.name, name)) {
            n_passed += passes(argv[0], &attacks[i], nullptr, 0);
            n_runs++;
        }
    }
    for (uint64_t seed = 0; seed < 2 && is_wanted("rejections", name); seed++) {
        n_passed += passes(argv[0], nullptr, search_rejections, seed);
        n_runs++;
    }
    for (size_t i = 0; name == nullptr && i < ARRAY_LENGTH(runs);
         i++, n_runs++) {
        n_passed += passes(argv[0], nullptr, runs[i].run, DEFAULT_SEED);
    }
    printf("%zu passed, %zu failed\n", n_passed, n_runs - n_passed);
    return n_runs == 0 || n_passed < n_runs;
}
