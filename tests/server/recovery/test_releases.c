/*
 * test_releases.c - the log of each release in tests/releases/ gives the state
 * that it gave then. Otherwise members of the two versions would diverge (J9).
 */
#include <glob.h>
#include <stdlib.h>

#include "server/recovery/datadir.h"
#include "tests/suite.h"

#define COMMAND_KINDS_MIN 16 /* those of pawl 1.0 */

/* The kind of the entry's command, as a bit. */
static uint64_t kind_of(const struct raft_entry *e, struct arena *arena)
{
    const Pawl__Command__V1__Command *c;

    if (e->type != RAFT_ENTRY_COMMAND) {
        return 0;
    }
    c = pawl__command__v1__command__unpack(&arena->allocator, e->size, e->data);
    ck_assert_ptr_nonnull(c);
    return UINT64_C(1) << (c->change_case % 64);
}

/* Returns how many kinds of commands it has applied. */
static int catch_up(struct applier *a, const struct raft_store_content *log,
                    const struct applier *with)
{
    uint64_t kinds = 0;
    struct apply_result result;
    struct arena arena;

    ck_assert_uint_eq(log->first_prev_index, 0);
    ck_assert_uint_le(applier_index(with), log->n_entries);
    arena_init(&arena);
    for (raft_index i = applier_index(a); i < applier_index(with); i++) {
        applier_apply(a, &log->entries[i], &arena, &result);
        kinds |= kind_of(&log->entries[i], &arena);
    }
    arena_release(&arena);
    ck_assert_uint_eq(applier_digest(a), applier_digest(with));
    return __builtin_popcountll(kinds);
}

/* The state of that release after the whole log. */
static struct applier *load_final_state(const struct datadir *d)
{
    char *path = mem_printf("%s/final/state.db", suite_directory()), error[512];
    struct applier *a = applier_new();
    struct statedb *db;

    ck_assert_msg(statedb_open(path, nullptr, d->cluster_id, d->member_id, &db,
                               error, sizeof(error)) == STATEDB_OK,
                  "%s", error);
    ck_assert_msg(statedb_load(db, a) == STATEDB_OK, "%s", statedb_error(db));
    statedb_close(db);
    free(path);
    return a;
}

/* Run the shell command, and free it. */
static void run(char *command)
{
    ck_assert_int_eq(system(command), 0);
    free(command);
}

static void check_release(const char *archive)
{
    const struct datadir_config config = {.level = LEVEL_MAX};
    char *path = mem_printf("%s/kept.data/member", suite_directory());
    struct applier *final, *empty = applier_new();
    struct datadir d = {};

    run(mem_printf("tar -C '%s' -xf '%s'", suite_directory(), archive));
    ck_assert_msg(datadir_scan(&d, path, nullptr) == DATADIR_OK &&
                      datadir_load(&d, &config) == DATADIR_OK,
                  "%s: %s", archive, d.error);
    ck_assert_uint_gt(applier_index(d.applier), 0); /* not quarantined */
    final = load_final_state(&d);
    /* Only the command that skips revisions is not repeated in the log. */
    ck_assert_int_ge(catch_up(d.applier, &d.log, final), COMMAND_KINDS_MIN - 1);
    ck_assert_int_ge(catch_up(empty, &d.log, final), COMMAND_KINDS_MIN);
    applier_free(final);
    applier_free(empty);
    datadir_release(&d);
    free(path);
    run(mem_printf("rm -r '%s'/*", suite_directory()));
}

TEST(J9_log_of_a_release_gives_the_same_digest_as_in_that_release)
{
    const char *top = getenv("PAWL_TOP");
    char *pattern = mem_printf("%s/tests/releases/*/files.tar.gz",
                               top != nullptr ? top : ".");
    glob_t found;

    ck_assert_msg(glob(pattern, 0, nullptr, &found) == 0,
                  "run from the top of the tree, or set PAWL_TOP");
    for (size_t i = 0; i < found.gl_pathc; i++) {
        check_release(found.gl_pathv[i]);
    }
    globfree(&found);
    free(pattern);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
