/* test_diff.c - the difference of two texts, by lines. */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "client/ctl/base/diff.h"
#include "proto/base/base.h"
#include "tests/suite.h"

/* The caller frees the result. */
static char *diff(const char *before, const char *after)
{
    char *text;
    size_t size;
    FILE *out = ctl_memstream(&text, &size);

    ctl_print_lines(out, "", pawl_text(before), pawl_text(after));
    fclose(out);
    return text;
}

static const struct {
    const char *why, *before, *after, *expected;
} rows[] = {
    {"equal texts", "a\n", "a\n", ""},
    {"a new text", "", "a\nb\n", "@@ -0,0 +1,2 @@\n+a\n+b\n"},
    {"a removed text", "a\n", "", "@@ -1,1 +0,0 @@\n-a\n"},
    {"three lines of context", "1\n2\n3\n4\na\n5\n6\n7\n8\n",
     "1\n2\n3\n4\nb\n5\n6\n7\n8\n",
     "@@ -2,7 +2,7 @@\n 2\n 3\n 4\n-a\n+b\n 5\n 6\n 7\n"},
    {"six lines between changes: one hunk", "a\n1\n2\n3\n4\n5\n6\n",
     "1\n2\n3\n4\n5\n6\nb\n",
     "@@ -1,7 +1,7 @@\n-a\n 1\n 2\n 3\n 4\n 5\n 6\n+b\n"},
    {"seven lines between changes: two hunks", "a\n1\n2\n3\n4\n5\n6\n7\n",
     "1\n2\n3\n4\n5\n6\n7\nb\n",
     "@@ -1,4 +1,3 @@\n-a\n 1\n 2\n 3\n@@ -6,3 +5,4 @@\n 5\n 6\n 7\n+b\n"},
    {"only the last line end differs", "a", "a\n",
     "@@ -1,1 +1,1 @@\n-a\n\\ No newline at end of file\n+a\n"},
    {"a carriage return is visible", "\ta\n", "\ta\r\n",
     "@@ -1,1 +1,1 @@\n-\ta\n+\ta^M\n"},
};

TEST(lines_are_printed_in_the_unified_format, .runs = ARRAY_LENGTH(rows))
{
    char *got = diff(rows[_i].before, rows[_i].after);

    ck_assert_msg(strcmp(got, rows[_i].expected) == 0, "%s:\n%s", rows[_i].why,
                  got);
    free(got);
}

static size_t count_changed_lines(const char *before, const char *after)
{
    char *text = diff(before, after);
    size_t n = 0;

    for (const char *line = text; *line != '\0';
         line = strchr(line, '\n') + 1) {
        n += *line == '-' || *line == '+';
    }
    free(text);
    return n;
}

/* The length of the longest common subsequence of texts with one letter on each
 * line. */
static size_t count_common(const char *a, const char *b)
{
    size_t without_a, without_b;

    if (*a == '\0' || *b == '\0') {
        return 0;
    }
    if (*a == *b) {
        return 1 + count_common(a + 2, b + 2);
    }
    without_a = count_common(a + 2, b);
    without_b = count_common(a, b + 2);
    return MAX(without_a, without_b);
}

/* Writes a line for each bit of number below its highest bit. */
static size_t make_text(char *text, unsigned number)
{
    size_t n = 0;

    for (*text = '\0'; number > 1; number /= 2, n++) {
        text = stpcpy(text, number % 2 == 0 ? "a\n" : "b\n");
    }
    return n;
}

TEST(difference_of_any_two_short_texts_is_minimal)
{
    char a[16], b[16];

    for (unsigned i = 0; i < 63 * 63; i++) {
        size_t n = make_text(a, 1 + i / 63) + make_text(b, 1 + i % 63);

        ck_assert_uint_eq(count_changed_lines(a, b),
                          n - 2 * count_common(a, b));
    }
}

TEST(text_with_too_many_changes_is_shown_as_replaced)
{
    static char a[2 * 1002 + 1], b[2 * 1002 + 1];

    for (size_t i = 0; i < 1002; i++) {
        snprintf(a + 2 * i, 3, "%c\n", i > 0 ? 'a' : '=');
        snprintf(b + 2 * i, 3, "%c\n", i > 0 ? 'b' : '=');
    }
    ck_assert_uint_eq(count_changed_lines(a, b), 2004);
    /* Without their last lines, the texts need exactly 2,000 edits. */
    a[2002] = b[2002] = '\0';
    ck_assert_uint_eq(count_changed_lines(a, b), 2000);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
