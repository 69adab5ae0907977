/*
 * test_scripts.c - runs the scripts of tests/raft/data; see README.md there.
 */
#include "tests/raft/script.h"

#include <glob.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/suite.h"

static glob_t scripts;

TEST(script_has_the_expected_output, .runs = scripts.gl_pathc)
{
    const char *path = scripts.gl_pathv[_i];

    ck_assert_msg(script_check(path) == 0, "%s differs", path);
}

int main(void)
{
    const char *one = getenv("PAWL_SCRIPT"), *top = getenv("PAWL_TOP");
    char pattern[4096];
    int status;

    snprintf(pattern, sizeof(pattern), "%s/tests/raft/data/*.txt",
             top != nullptr ? top : ".");
    if (glob(one != nullptr ? one : pattern, 0, nullptr, &scripts) != 0) {
        fprintf(stderr, "no scripts: run from the top of the tree, or set "
                        "PAWL_TOP\n");
        return EXIT_FAILURE;
    }
    status = suite_run(nullptr, nullptr);
    globfree(&scripts);
    return status;
}
