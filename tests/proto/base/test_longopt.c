/*
 * test_longopt.c - which word is the value of a flag.
 */
#include "proto/base/longopt.h"

#include "proto/base/base.h"
#include "tests/suite.h"

static const struct option options[] = {
    {"value", required_argument, nullptr, 'v'},
    {"quiet", no_argument, nullptr, 'q'},
    {}};

static const struct line {
    const char *flag, *next;
    const char *value; /* NULL: it is missing */
} lines[] = {
    {"--value", "--quiet", nullptr},
    {"--value", "--value=1", nullptr},
    {"--value", "-q", nullptr},
    {"--value", "-v=1", nullptr},
    {"--value", "--", nullptr},
    {"-v", "--quiet", nullptr},
    {"--value", "-1", "-1"},
    {"--value", "-", "-"},
    {"--value", "-:", "-:"},
    {"--value", "", ""},
    {"--value", "-quiet", "-quiet"},
    {"--value", "--qui", "--qui"},
    {"--value", "--other", "--other"},
    {"--value", "aq", "aq"},
    {"--value=--quiet", "-q", "--quiet"},
    {"-v--quiet", "-q", "--quiet"},
};

TEST(next_word_is_the_value_unless_it_is_a_flag, .runs = ARRAY_LENGTH(lines))
{
    const struct line *l = &lines[_i];
    char *argv[] = {(char *)"program", (char *)"argument", (char *)l->flag,
                    (char *)l->next, nullptr};
    int got;

    optind = 0;
    got = longopt_next(4, argv, ":v:q", options);
    ck_assert_int_eq(got, l->value != nullptr ? 'v' : ':');
    ck_assert_str_eq(got == 'v' ? optarg : argv[optind - 1],
                     got == 'v' ? l->value : l->flag);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
