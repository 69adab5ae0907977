/*
 * test_claim.c - which directories a member may use, and the marker files that
 * it leaves for its next start.
 */
#include "server/recovery/claim.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/recovery/markers.h"
#include "tests/suite.h"

#define NOBODY 65534

static void setup(void)
{
    ck_assert_int_eq(chdir(suite_directory()), 0);
}

static void create(const char *path)
{
    ck_assert_int_eq(files_replace(path, "", 0), 0);
}

static bool succeeds(char *error)
{
    bool is_null = error == nullptr;

    free(error);
    return is_null;
}

/* ---- the directory ------------------------------------------------------- */

TEST(directory_has_one_user_at_a_time)
{
    int first, second;

    ck_assert(!succeeds(claim_lock("member", false, &first)));
    ck_assert(succeeds(claim_lock("member", true, &first)));
    ck_assert(!succeeds(claim_lock("member", true, &second)));
    ck_assert(!succeeds(claim_lock_to_read("member", &second)));
    ck_assert_int_eq(second, -1);
    close(first);
    ck_assert(succeeds(claim_lock_to_read("member", &second)));
    create("file");
    ck_assert(!succeeds(claim_lock("file/member", true, &second)));
    ck_assert_int_eq(second, -1);
}

TEST(new_directory_is_writable_for_the_owner_of_its_parent)
{
    bool is_root = geteuid() == 0;
    struct stat parent, child;

    ck_assert(!is_root || chown(".", NOBODY, NOBODY) == 0);
    ck_assert(succeeds(claim_create_for_owner(".", "member")));
    ck_assert(stat(".", &parent) == 0 && stat("member", &child) == 0);
    ck_assert_uint_eq(child.st_uid, parent.st_uid);
    ck_assert(!is_root || seteuid(NOBODY) == 0);
    ck_assert(succeeds(claim_create_for_owner("/", "other"))); /* no chown */
    errno = EACCES; /* A stale errno must not count as a denial. */
    ck_assert(succeeds(claim_check_writable("member")));
    create("member/raft.db");
    ck_assert_int_eq(chmod("member/raft.db", 0400), 0);
    ck_assert(!succeeds(claim_check_writable("member")));
    ck_assert(!is_root || seteuid(0) == 0);
}

TEST(directory_that_cannot_be_made_or_given_to_its_owner_is_an_error)
{
    create("file");
    ck_assert(!succeeds(claim_create_for_owner(".", "file/member")));
    if (geteuid() == 0) {
        ck_assert(!succeeds(claim_create_for_owner("missing", "first")));
        ck_assert_int_eq(chmod(".", 0777), 0);
        (void)setfsuid(NOBODY); /* root loses its right to chown */
        ck_assert(!succeeds(claim_create_for_owner(".", "second")));
        (void)setfsuid(0);
    }
}

static const char *const files[] = {
    "member/state.db", "member/raft.db", "member/raft.db-wal",
    "member/metadata", "member/peerkey", "member/bootstrap",
    "state.db",        "state.db-wal",   "raft.db"};
enum { STATE = 1, LOG = 2, ALL_OF_A_MEMBER = 31, BOOTSTRAP = 32 };
enum { OUTER_STATE = 64, OUTER_WAL = 128, OUTER_LOG = 256, OUTER = 448 };

/* Such a file may be the missing one, which somebody has put back wrongly. */
TEST(F6_files_beside_the_member_directory_are_ignored_only_if_it_is_complete)
{
    ck_assert_int_eq(mkdir("member", 0700), 0);
    for (unsigned i = 1; i < 1u << ARRAY_LENGTH(files); i++) {
        unsigned set = i ^ i >> 1; /* Each step changes one file. */
        const char *changed = files[__builtin_ctz(i)];
        bool is_restored = (set & (STATE | LOG | BOOTSTRAP | OUTER_LOG)) ==
                           (STATE | BOOTSTRAP);
        bool is_complete =
            ((set & ALL_OF_A_MEMBER) == ALL_OF_A_MEMBER || is_restored) &&
            (set & (OUTER_STATE | OUTER_WAL)) != OUTER_WAL;

        if (unlink(changed) != 0) {
            ck_assert_int_eq(mknod(changed, S_IFREG | 0600, 0), 0);
        }
        ck_assert_msg(succeeds(claim_check_data_dir(".", "member")) ==
                          ((set & OUTER) == 0 || is_complete),
                      "files %#x", set);
    }
}

TEST(F6_parent_or_subdirectory_of_a_data_directory_gets_no_new_member,
     .runs = 4)
{
    static const char *const names[] = {"raft.db", "n1.pawl", "n1.etcd", "wal"};

    ck_assert(succeeds(claim_check_data_dir(".", "member")));
    create(names[_i]);
    ck_assert(!succeeds(claim_check_data_dir(".", "member")));
    ck_assert_int_eq(mkdir("member", 0700), 0);
    ck_assert(succeeds(claim_check_data_dir(".", "member")) == (_i > 0));
}

TEST(marker_for_etcd_replaces_an_empty_directory)
{
    struct stat st;

    ck_assert_int_eq(mkdir(ETCD_MARKER, 0700), 0);
    claim_mark(".");
    ck_assert(stat(ETCD_MARKER, &st) == 0 && S_ISREG(st.st_mode));
}

/* ---- marker files -------------------------------------------------------- */

TEST(request_for_a_new_cluster_lasts_until_it_is_removed)
{
    ck_assert(succeeds(markers_write_init(".")));
    ck_assert(markers_have_init("."));
    ck_assert(succeeds(markers_remove_init(".")));
    ck_assert(!markers_have_init("."));
    ck_assert(!succeeds(markers_write_init("missing")));
}

TEST(each_older_version_finds_the_marker_of_the_level_after_its_own)
{
    ck_assert_int_eq(markers_write_level(".", 3), 0);
    ck_assert(markers_have_level(".", 2) && markers_have_level(".", 3));
    ck_assert(!markers_have_level(".", 4));
    ck_assert_int_eq(mkdir("level-4.new", 0700), 0); /* the write fails */
    ck_assert_int_ne(markers_write_level(".", 5), 0);
}

TEST(temporary_files_are_removed_but_not_those_of_the_operator)
{
    static const char *const temporary[] = {
        "metadata.new",        "addresses.new",        "bootstrap.new",
        "raft.db.rewrite.new", "state.db.rewrite.new", "diverged.new"};

    create("metadata");
    create("state.db.new");
    for (size_t i = 0; i < ARRAY_LENGTH(temporary); i++) {
        create(temporary[i]);
        claim_remove_temporary_files(".");
        ck_assert_msg(!files_exist(temporary[i]), "%s", temporary[i]);
    }
    ck_assert(files_exist("metadata") && files_exist("state.db.new"));
}

/* _i: the marker is unreadable instead of corrupt. */
TEST(F6_bootstrap_marker_that_cannot_be_read_is_an_error, .runs = 2)
{
    struct bootstrap_marker marker;

    ck_assert_int_eq(_i == 1 ? mkdir(BOOTSTRAP_MARKER, 0700)
                             : files_replace(BOOTSTRAP_MARKER, "x", 1),
                     0);
    ck_assert(!succeeds(markers_read_bootstrap(".", &marker)));
}

int main(void)
{
    return suite_run(setup, nullptr);
}
