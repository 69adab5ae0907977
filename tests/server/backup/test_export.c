/*
 * test_export.c - a backup has the rows of its copy of state.db, and a corrupt
 * copy gives no backup.
 */
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proto/base/bytes.h"
#include "server/backup/export.h"
#include "server/backup/import.h"
#include "server/base/files.h"
#include "server/state/internal.h"
#include "server/statedb/dump.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

static char *path;
static struct buffer file;

static void write_state(struct state_machine *m)
{
    const struct changeset_row more[] = {
        {.kind = CHANGESET_LEASE_GRANTED,
         .lease = {.id = 9, .ttl_s = 60, .granted_index = LEASE_ORPHANED}},
        {.kind = CHANGESET_REVMETA,
         .revmeta = {7, 100, 10, slice_of_text("anna")}},
    };
    struct changeset *c = applier_take_changes(m->applier);
    struct statedb *db;
    char error[512];

    for (size_t i = 0; i < ARRAY_LENGTH(more); i++) {
        (void)changeset_append(c, &more[i], c->index);
    }
    ck_assert_int_eq(
        statedb_open(path, nullptr, 1, 1, &db, error, sizeof(error)),
        STATEDB_OK);
    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    statedb_close(db);
    changeset_free(c);
}

/* Revision 7, compacted at 3. */
static void setup(void)
{
    static char large_value[70000];
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    Pawl__Command__V1__AuthChange add = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    struct state_machine m;

    path = mem_printf("%s/a copy?#%%.db", suite_directory());
    memset(large_value, 'x', sizeof(large_value) - 1);
    state_machine_init(&m, nullptr, nullptr);
    state_machine_grant(&m, -5, 60);
    state_machine_grant(&m, 7, 30);
    state_machine_put(&m, "a", "old", 0);
    state_machine_put(&m, "a", "new", -5);
    state_machine_put(&m, "long", large_value, 0);
    state_machine_put(&m, "empty", nullptr, 7);
    state_machine_delete(&m, "long", nullptr);
    state_machine_put(&m, "last", "x", 0);
    state_machine_compact(&m, 3);
    state_machine_guard(&m, "guarded/", "job");
    state_machine_add_user(&m, "anna", "a");
    options.no_password = true;
    add.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_ADD;
    add.user_add = &ETCD_MESSAGE(AuthUserAddRequest, auth_user_add_request,
                                 .name = (char *)"tls", .options = &options);
    ck_assert_int_eq(state_machine_auth(&m, &add), ST_OK);
    applier_raise_level(m.applier, 2);
    write_state(&m);
    state_machine_release(&m);
}

static void teardown(void)
{
    buffer_release(&file);
    free(path);
}

static void run_sql(const char *sql)
{
    sqlite3 *db;

    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert_int_eq(sqlite3_exec(db, sql, nullptr, nullptr, nullptr),
                     SQLITE_OK);
    ck_assert_int_gt(sqlite3_changes(db), 0);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
}

static enum statedb_status export_file(bool is_stale)
{
    struct exporter *e = export_new(path, is_stale);
    enum statedb_status st = STATEDB_OK;
    uint8_t chunk[512];

    while (st == STATEDB_OK && export_size(e) == 0) {
        st = export_measure(e, 1);
    }
    while (st == STATEDB_OK && file.size < export_size(e)) {
        st = export_read(e, chunk, sizeof(chunk));
        buffer_append(&file, chunk, sizeof(chunk));
    }
    ck_assert(st == STATEDB_OK || export_error(e)[0] != '\0');
    export_free(e);
    return st;
}

/*
 * Add the row to the sum in context, without the fields that a backup changes.
 */
static void add_to_sum(void *context, const struct changeset_row *row)
{
    struct changeset *c = changeset_new();
    struct changeset_row copy = *row;
    struct arena arena;

    arena_init(&arena);
    if (row->kind == CHANGESET_LEASE_GRANTED) {
        copy.lease.granted_index = row->lease.granted_index != LEASE_ORPHANED;
        copy.lease.owner = (struct lease_owner){}; /* its session ends */
    } else if (row->kind == CHANGESET_AUTH &&
               row->auth.kind == AUTH_RECORD_USER) {
        Pawl__Command__V1__AuthUser *u = pawl__command__v1__auth_user__unpack(
            &arena.allocator, row->auth.data.size, row->auth.data.data);

        u->since = u->created = 0;
        copy.auth.data = arena_pack(&arena, &u->base);
    }
    *(uint64_t *)context += changeset_append(c, &copy, 0);
    arena_release(&arena);
    changeset_free(c);
}

static uint64_t sum_of_copy(void)
{
    struct statedb_dump *d;
    struct changeset state;
    struct changeset_row row;
    uint64_t sum = 0;
    bool done;

    ck_assert_int_eq(statedb_dump_open(path, true, &d, &state), STATEDB_OK);
    while (statedb_dump_next(d, &row, &done) == STATEDB_OK && !done) {
        add_to_sum(&sum, &row);
    }
    statedb_dump_close(d);
    return sum;
}

TEST(import_gives_the_rows_that_were_exported)
{
    for (int is_stale = 0; is_stale < 2; is_stale++) {
        struct etcdfile f;
        uint64_t sum = 0;

        file.size = 0;
        ck_assert_int_eq(export_file(is_stale), STATEDB_OK);
        ck_assert_msg(
            etcdfile_open_bytes(&f, (struct slice){file.data, file.size}) &&
                import_rows(&f, add_to_sum, &sum),
            "%s", f.error);
        ck_assert_uint_eq(sum, sum_of_copy());
        ck_assert(f.revision == 7 && f.compacted == 3);
        ck_assert(f.is_of_pawl && f.is_stale == is_stale);
        etcdfile_close(&f);
    }
}

TEST(file_that_shrinks_while_it_is_read_gives_an_error_without_a_crash)
{
    struct etcdfile f;
    uint64_t sum = 0;
    int status;
    pid_t pid;

    ck_assert_int_eq(export_file(false), STATEDB_OK);
    ck_assert_int_eq(files_replace(path, (char *)file.data, file.size), 0);
    ck_assert(etcdfile_open(&f, path));
    ck_assert_int_eq(truncate(path, 0), 0);
    pid = fork();
    if (pid == 0) {
        (void)import_rows(&f, add_to_sum, &sum);
        _exit(0);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert(WIFEXITED(status) && WEXITSTATUS(status) == 1);
    etcdfile_close(&f);
}

static const char *const corruptions[] = {
    "UPDATE revisions SET version = 9 WHERE mod_revision = 3",
    "UPDATE value_parts SET bytes = zeroblob(length(bytes))",
    "DELETE FROM revisions WHERE mod_revision = 6",
    "DELETE FROM leases WHERE id < 0",
    "UPDATE guards SET lock = x'41'",
    "UPDATE state SET compacted = 4",
};

TEST(F2_corrupt_copy_gives_no_backup)
{
    for (size_t i = 0; i < ARRAY_LENGTH(corruptions); i++) {
        run_sql(corruptions[i]);
        ck_assert_msg(export_file(false) == STATEDB_CORRUPT, "%s",
                      corruptions[i]);
        teardown();
        suite_cleanup();
        setup();
    }
}

/* The first pass would find this corruption if it read the value. */
TEST(measuring_reads_no_large_value)
{
    struct exporter *e = export_new(path, false);

    run_sql("DELETE FROM value_parts");
    ck_assert_int_eq(export_measure(e, 1), STATEDB_OK);
    ck_assert_uint_eq(export_size(e), 0); /* A step is bounded. */
    ck_assert_int_eq(export_measure(e, SIZE_MAX), STATEDB_OK);
    ck_assert_uint_gt(export_size(e), 70000);
    export_free(e);
}

int main(void)
{
    return suite_run(setup, teardown);
}
