/*
 * test_hostile.c - runs of the search, each in a process of its own.
 *
 *     test_hostile                 known attacks and a few seeds: `make check`
 *     test_hostile SEED            one run
 *     test_hostile SEED SECONDS    runs from this seed on, for so long
 */
#include <ftw.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "tests/hostile/search.h"

/* Parts of requests. The filter of the range drops all keys. */
#define TXN_RANGE "\22\12\n\10\n\1k\22\1l\140\177"
#define TXN_COMPARE "\n\14\10\3\32\1k\40\11\202\4\2lx" /* version != 9 */
#define TXN_COPY "\22\16\22\14\n\10k/%06zu\50\1"       /* ignore_value */

/* Each has once failed an oracle. */
/* clang-format off */
static const struct attack attacks[] = {
    {{"copies of large values", .n_keys = 40, .value_bytes = 1000000},
     "KV/Txn", TXN_COPY, 40, .n_requests = 2, .n_connections = 1},
    {{"waiting keepalives", .n_keys = 1},
     "Lease/LeaseKeepAlive", "", 0, .n_requests = 100000, .n_connections = 40,
     .lacks_quorum = true},
    {{"refused changes of roles", .n_keys = 1},
     "Auth/RoleDelete", "", 0, .n_requests = 5000, .n_connections = 8},
    {{"many hashes", .n_keys = 2000},
     "Maintenance/Hash", "", 0, .n_requests = 5000, .n_connections = 4},
    {{"short ranges in transactions", .n_keys = 250},
     "KV/Txn", TXN_RANGE, 10, .n_requests = 500, .n_connections = 8},
    {{"many ranges in transactions", .n_keys = 3000},
     "KV/Txn", TXN_RANGE, 128, .n_requests = 200, .n_connections = 40},
    {{"short comparisons", .n_keys = 990},
     "KV/Txn", TXN_COMPARE, 1, .n_requests = 2000, .n_connections = 8},
    {{"many locks", 20000, 0, 100, 0, 4, 1},
     "/pawl.v1.Lock/List", "\n\1k", 1, .n_requests = 40, .n_connections = 8},
    {{"long histories", 1, 0, 4000, 300, 0, 0},
     "/pawl.v1.History/Changes", "\n\10k/%06zu", 1, .n_requests = 400,
     .n_connections = 8},
};
/* clang-format on */
static const uint64_t seeds[] = {1001};

static int remove_file(const char *path, const struct stat *status, int type,
                       struct FTW *place)
{
    (void)status;
    (void)type;
    (void)place;
    return remove(path);
}

/* The attack, or if it is NULL a run with the seed. */
static bool passes(const char *program, const struct attack *attack,
                   uint64_t seed)
{
    const char *base = getenv("TMPDIR");
    char *directory;
    int status = 1;
    pid_t child;

    if (base == NULL) { /* in memory, if there is such a place */
        base = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
    }
    directory = mem_printf("%s/pawl-hostile-XXXXXX", base);
    if (attack == NULL) {
        printf("seed=%" PRIu64 " ", seed);
    }
    fflush(stdout);
    child = mkdtemp(directory) != NULL ? fork() : -1;
    if (child == 0) {
        if (attack != NULL) {
            search_repeat(attack, directory);
        } else {
            search_run(seed, directory);
        }
        fflush(stdout);
        _exit(0); /* the members are not freed */
    }
    if (child < 0 || waitpid(child, &status, 0) != child || status != 0) {
        printf(attack != NULL ? "  FAILED: %s\n"
                              : "  FAILED; to repeat it: %s %" PRIu64 "\n",
               attack != NULL ? attack->shape.name : program, seed);
    }
    nftw(directory, remove_file, 8, FTW_DEPTH | FTW_PHYS);
    free(directory);
    return status == 0;
}

int main(int argc, char **argv)
{
    size_t n_runs = 0, n_passed = 0;

    signal(SIGPIPE, SIG_IGN);
    if (argc == 1) {
        for (size_t i = 0; i < ARRAY_LENGTH(attacks); i++, n_runs++) {
            n_passed += passes(argv[0], &attacks[i], 0);
        }
        for (size_t i = 0; i < ARRAY_LENGTH(seeds); i++, n_runs++) {
            n_passed += passes(argv[0], NULL, seeds[i]);
        }
    } else {
        uint64_t seed = strtoull(argv[1], NULL, 0);
        time_t end = time(NULL) + (argc > 2 ? strtol(argv[2], NULL, 10) : 0);

        do {
            n_passed += passes(argv[0], NULL, seed + n_runs++);
        } while (time(NULL) < end);
    }
    printf("%zu passed, %zu failed\n", n_passed, n_runs - n_passed);
    return n_passed < n_runs;
}
