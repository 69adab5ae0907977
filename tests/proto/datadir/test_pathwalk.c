/*
 * test_pathwalk.c - which entries a search examines, and which it trusts. The
 * tests with several real users are in tests/e2e/security/.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "proto/datadir/pathwalk.h"
#include "tests/suite.h"

#define OTHER 4242
#define THIRD 4343

static struct path_entry found;
static char visited[256]; /* the names of the entries that were examined */

/* Matches an entry named "stop". */
static bool record(const struct path_entry *e)
{
    const char *slash = strrchr(e->path, '/');
    const char *name = slash != nullptr ? slash + 1 : e->path;
    size_t size = strlen(visited);

    if (!e->is_in_working_directory) {
        snprintf(visited + size, sizeof(visited) - size, "%s%s ", name,
                 e->is_shared ? "(shared)" : "");
    }
    return strcmp(name, "stop") == 0;
}

static void setup(void)
{
    static const char *const directories[] = {"a", "a/b", "stop", "stop/in"};
    static const char *const links[][2] = {
        {"a/b", "short"}, {"../../short", "a/b/back"}, {"stop/in", "hidden"},
        {"loop", "loop"}, {"missing", "dangling"},
    };

    ck_assert_int_eq(chdir(suite_directory()), 0);
    for (size_t i = 0; i < ARRAY_LENGTH(directories); i++) {
        ck_assert_int_eq(mkdir(directories[i], 0755), 0);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(links); i++) {
        ck_assert_int_eq(symlink(links[i][0], links[i][1]), 0);
    }
    ck_assert(mkdir("tmp", 0) == 0 && chmod("tmp", 0777) == 0);
    ck_assert(mkdir("group", 0) == 0 && chmod("group", 01770) == 0);
    unsetenv("SUDO_UID");
}

static const struct search {
    const char *path;
    bool creates, stops;
    int error;
    const char *visited; /* NULL if it does not matter */
} searches[] = {
    {"a//b", .visited = "a b "},
    {"short/..", .visited = "short a b .. "},
    {"a/b/back", .visited = "a b back .. .. short a b "},
    {"stop/in", .stops = true, .visited = "stop "},
    {"hidden", .stops = true, .visited = "hidden stop "},
    {"a/new/../../stop", .stops = true, .error = ENOENT, .visited = "a "},
    {"a/new/../../stop", true, true, .visited = "a new .. .. stop "},
    {"tmp/new/data", true, .visited = "tmp new(shared) "},
    {"tmp/new//", true, .visited = "tmp "},
    {"a/b", true, .visited = "a b "},
    {"a/new", .stops = true, .error = ENOENT, .visited = "a "},
    {"group/new", true, .visited = "group new(shared) "},
    {"dangling", true, true, ENOENT, "dangling "},
    {"dangling/data", true, true, ENOENT, "dangling "},
    {"loop", true, true, ELOOP, nullptr},
    {"/dev/null/data", true, true, ENOTDIR, "dev null "},
    {"/proc/new/data", true, true, ENOENT, "proc "},
};

TEST(search_stops_at_the_first_match_or_error, .runs = ARRAY_LENGTH(searches))
{
    const struct search *s = &searches[_i];

    ck_assert_int_eq(pathwalk_find(s->path, s->creates, record, &found),
                     s->stops);
    ck_assert_int_eq(found.error, s->error);
    if (s->visited != nullptr) {
        ck_assert_str_eq(visited, s->visited);
    }
    ck_assert_int_ne(access("missing", F_OK), 0);
}

/* pawld skips some checks of --data-dir once its member directory exists. */
TEST(last_component_is_created_only_in_a_sticky_directory)
{
    ck_assert(!pathwalk_find("a/new/member", true, record, &found));
    ck_assert_str_eq(found.parent, "a/new/.");
    ck_assert_int_eq(access("a/new", F_OK), 0);
    ck_assert_int_ne(access("a/new/member", F_OK), 0);

    ck_assert(!pathwalk_find("group/member", true, record, &found));
    ck_assert_int_eq(access("group/member", F_OK), 0);
}

TEST(absolute_target_of_a_link_is_searched)
{
    char *target = realpath("stop/in", nullptr);

    ck_assert_int_eq(symlink(target, "a/absolute"), 0);
    ck_assert(pathwalk_find("a/absolute", false, record, &found));
    ck_assert_int_eq(found.error, 0);
    ck_assert(!found.is_in_working_directory);
    free(target);
}

TEST(working_directory_is_searched_only_for_a_relative_path)
{
    ck_assert_int_eq(chdir("stop/in"), 0);
    ck_assert(pathwalk_find("new", true, record, &found));
    ck_assert(found.is_in_working_directory && found.error == 0);
    ck_assert_int_ne(access("new", F_OK), 0);
    ck_assert(!pathwalk_find("/dev", false, record, &found));
}

TEST(removed_working_directory_is_an_error)
{
    ck_assert(chdir("tmp") == 0 && rmdir("../tmp") == 0);
    ck_assert(pathwalk_find("..", false, record, &found));
    ck_assert_int_eq(found.error, ENOENT);
}

TEST(path_that_is_too_long_is_not_cut)
{
    char path[PATH_MAX + 8] = "a";

    memset(path + 1, '/', PATH_MAX);
    path[PATH_MAX + 1] = 'b';
    ck_assert(pathwalk_find(path, false, record, &found));
    ck_assert_int_eq(found.error, ENAMETOOLONG);
}

TEST(entry_of_a_third_user_in_a_shared_directory_is_planted)
{
    struct path_entry e = {"a", ".", .owner = THIRD, .is_shared = true};

    ck_assert(pathwalk_is_planted(&e));
    e.parent_owner = THIRD;
    ck_assert(pathwalk_is_foreign(&e) && !pathwalk_is_planted(&e));
    e.parent_owner = OTHER;
    e.is_shared = false;
    ck_assert(pathwalk_is_foreign(&e) && !pathwalk_is_planted(&e));
    e.is_shared = true;
    e.owner = geteuid();
    ck_assert(!pathwalk_is_planted(&e));
    e.owner = 0;
    ck_assert(!pathwalk_is_foreign(&e) && !pathwalk_is_planted(&e));
}

TEST(variable_makes_only_its_user_an_operator, .runs = 2)
{
    struct path_entry e = {"a", ".", .owner = OTHER, .is_shared = true};

    setenv(_i == 0 ? "SUDO_UID" : "PAWLD_TRUSTED_UID", "4242", 1);
    ck_assert(!pathwalk_is_foreign(&e) && !pathwalk_is_planted(&e));
    e.owner = THIRD;
    ck_assert(pathwalk_is_planted(&e));
}

int main(void)
{
    return suite_run(setup, nullptr);
}
