/*
 * diff.c - finds the common lines of two texts with the algorithm of Myers ("An
 * O(ND) Difference Algorithm and Its Variations", 1986), and prints the others.
 */
#include "client/ctl/base/diff.h"

#include <sys/param.h>

#include "client/ctl/base/results.h"
#include "proto/base/array.h"

#define CONTEXT_LINES 3
/* If more lines than this were added and removed, the whole text is shown as
 * replaced. The memory of the search grows with the square of this number. */
#define EDITS_MAX 2000
#define BINARY_BYTES_MAX 64 /* the longest binary value that is printed */

struct line {
    struct slice bytes; /* includes the newline, if the line has one */
    bool is_common;
};

struct text {
    struct line *lines;
    int n;
};

static struct text split(struct pawl_bytes b)
{
    const uint8_t *data = b.data;
    struct line *lines = nullptr;
    size_t n = 0, capacity = 0;

    for (size_t start = 0, i = 0; i < b.size; i++) {
        if (data[i] == '\n' || i + 1 == b.size) {
            ARRAY_PUSH(lines, n, capacity,
                       (struct line){.bytes = {data + start, i + 1 - start}});
            start = i + 1;
        }
    }
    return (struct text){lines, (int)n};
}

/* ---- the common lines ---------------------------------------------------- */

/*
 * A path consumes x lines of the old text and y lines of the new one. It ends
 * on the diagonal k = x - y. REACH(d, k) is the highest x of any path that has
 * d edits and ends on that diagonal; k is between -d and d.
 */
#define REACH(d, k) reach[(d) * (d) + (d) + (k)]

/* Returns the diagonal on which the best path was before its edit number d. */
static int previous_diagonal(const int *reach, int d, int k)
{
    return k == -d || (k != d && REACH(d - 1, k - 1) < REACH(d - 1, k + 1))
               ? k + 1
               : k - 1;
}

/* Returns the x of the best path just after its edit number d. */
static int after_edit(const int *reach, int d, int k)
{
    int previous = previous_diagonal(reach, d, k);

    return d == 0 ? 0 : REACH(d - 1, previous) + (previous < k);
}

/* Follows a path back from its end, and marks the lines between its edits. */
static void mark_path(struct text *a, struct text *b, const int *reach, int d,
                      int k)
{
    for (; d >= 0; k = previous_diagonal(reach, d--, k)) {
        for (int x = after_edit(reach, d, k); x < REACH(d, k); x++) {
            ASSERT(a->lines != nullptr && b->lines != nullptr);
            a->lines[x].is_common = b->lines[x - k].is_common = true;
        }
    }
}

static void mark_common(struct text *a, struct text *b, int *reach, int d_max)
{
    for (int d = 0; d <= d_max; d++) {
        for (int k = -d; k <= d; k += 2) {
            int x = after_edit(reach, d, k);

            while (x < a->n && x - k < b->n &&
                   slice_equal(a->lines[x].bytes, b->lines[x - k].bytes)) {
                x++;
            }
            REACH(d, k) = x;
            if (x >= a->n && x - k >= b->n) {
                mark_path(a, b, reach, d, k);
                return;
            }
        }
    }
}

/* ---- the unified format -------------------------------------------------- */

/* A line of the output. */
struct row {
    char sign; /* '-', '+' or ' ' */
    struct slice bytes;
    int x, y; /* how many old and how many new lines come before it */
};

/* Merges the two texts into rows, and returns their number. One more row
 * follows, which has only x and y. */
static int merge(const struct text *a, const struct text *b, struct row *rows)
{
    int x = 0, y = 0, n = 0;

    for (; x < a->n || y < b->n; n++) {
        char sign = x < a->n && !a->lines[x].is_common   ? '-'
                    : y < b->n && !b->lines[y].is_common ? '+'
                                                         : ' ';

        rows[n] = (struct row){
            sign, sign == '+' ? b->lines[y].bytes : a->lines[x].bytes, x, y};
        x += sign != '+';
        y += sign != '-';
    }
    rows[n] = (struct row){.x = x, .y = y};
    return n;
}

static void print_line(FILE *out, const char *indent, char sign,
                       struct slice line)
{
    fprintf(out, "%s%c", indent, sign);
    for (size_t i = 0; i < line.size; i++) {
        /* On a terminal, a carriage return could hide a part of a line. */
        if (line.data[i] == '\r') {
            fputs("^M", out);
        } else {
            fputc(line.data[i], out);
        }
    }
    if (line.data[line.size - 1] != '\n') {
        fprintf(out, "\n%s\\ No newline at end of file\n", indent);
    }
}

static void print_hunk(FILE *out, const char *indent, const struct row *r,
                       const struct row *end)
{
    fprintf(out, "%s@@ -%d,%d +%d,%d @@\n", indent, r->x + (end->x > r->x),
            end->x - r->x, r->y + (end->y > r->y), end->y - r->y);
    for (; r < end; r++) {
        print_line(out, indent, r->sign, r->bytes);
    }
}

/* Changes whose contexts would touch each other share one hunk. */
static void print_hunks(FILE *out, const char *indent, const struct row *rows,
                        int n)
{
    for (int i = 0; i < n; i++) {
        int first = MAX(i - CONTEXT_LINES, 0), last = i;

        if (rows[i].sign == ' ') {
            continue;
        }
        while (i + 1 < n && i - last <= 2 * CONTEXT_LINES) {
            i++;
            last = rows[i].sign != ' ' ? i : last;
        }
        print_hunk(out, indent, rows + first,
                   rows + MIN(last + 1 + CONTEXT_LINES, n));
    }
}

bool ctl_has_lines(struct pawl_bytes before, struct pawl_bytes after)
{
    return ((before.size > 0 && memchr(before.data, '\n', before.size)) ||
            (after.size > 0 && memchr(after.data, '\n', after.size))) &&
           ctl_is_text(before) && ctl_is_text(after);
}

void ctl_print_lines(FILE *out, const char *indent, struct pawl_bytes before,
                     struct pawl_bytes after)
{
    struct text a = split(before), b = split(after);
    size_t n = (size_t)a.n + (size_t)b.n, d_max = MIN(n, EDITS_MAX);
    int *reach = mem_alloc((d_max + 1) * (d_max + 1), sizeof(*reach));
    struct row *rows = mem_alloc(n + 1, sizeof(*rows));

    mark_common(&a, &b, reach, (int)d_max);
    print_hunks(out, indent, rows, merge(&a, &b, rows));
    free(rows);
    free(reach);
    free(a.lines);
    free(b.lines);
}

void ctl_print_text(FILE *out, const char *indent, struct pawl_bytes value)
{
    struct text text = split(value);

    for (int i = 0; i < text.n; i++) {
        print_line(out, indent, ' ', text.lines[i].bytes);
    }
    free(text.lines);
}

void ctl_print_short(FILE *out, struct pawl_bytes value)
{
    if (value.size > BINARY_BYTES_MAX && !ctl_is_text(value)) {
        fprintf(out, "(binary, %zu bytes)", value.size);
    } else {
        ctl_print_escaped(out, value);
    }
}

/* ---- results ------------------------------------------------------------- */

/* Prints "SIGN KEY = VALUE", or nothing if kv is NULL. */
static void print_pair(FILE *out, const char *sign, const struct pawl_kv *kv)
{
    if (kv != nullptr) {
        fputs(sign, out);
        ctl_print_escaped(out, kv->key);
        fputs(" = ", out);
        ctl_print_short(out, kv->value);
        fputc('\n', out);
    }
}

static void print_name(FILE *out, const char *sign, const struct pawl_kv *kv)
{
    fputs(sign, out);
    ctl_print_escaped(out, kv != nullptr ? kv->key : pawl_text("/dev/null"));
    fputc('\n', out);
}

static void describe_difference(struct ctl_printer *p, const void *result)
{
    const struct pawl_kv *const *pairs = result;
    const struct pawl_kv *before = pairs[0], *after = pairs[1];
    struct pawl_bytes old = before != nullptr ? before->value : pawl_text("");
    struct pawl_bytes new = after != nullptr ? after->value : pawl_text("");
    const struct ctl_field fields[] = {
        {"prev_kv", nullptr, CTL_RECORD(before, ctl_kv)},
        {"kv", nullptr, CTL_RECORD(after, ctl_kv)},
        {},
    };
    bool has_both = before != nullptr && after != nullptr;

    if (!ctl_is_human_readable(p->options)) {
        ctl_record(p, fields, nullptr);
        return;
    }
    if (has_both && (before->lease == 0) != (after->lease == 0)) {
        fputs("~ ", p->out);
        ctl_print_escaped(p->out, before->key);
        fputs(after->lease == 0 ? " becomes permanent\n" : " gets a lease\n",
              p->out);
    }
    if (has_both && slice_equal((struct slice){old.data, old.size},
                                (struct slice){new.data, new.size})) {
        return;
    }
    if (ctl_has_lines(old, new)) {
        print_name(p->out, "--- ", before);
        print_name(p->out, "+++ ", after);
        ctl_print_lines(p->out, "", old, new);
    } else {
        print_pair(p->out, "- ", before);
        print_pair(p->out, "+ ", after);
    }
}

bool ctl_print_difference(void *context, const struct pawl_kv *before,
                          const struct pawl_kv *after)
{
    struct ctl *ctl = context;

    ctl->has_printed_difference = true;
    ctl_print(ctl->out, &ctl->options, describe_difference,
              (const struct pawl_kv *[]){before, after});
    return !ferror(ctl->out);
}

void ctl_sync_record(struct ctl_printer *p, const struct ctl_sync_result *r,
                     const char *text)
{
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"from", nullptr, CTL_NUMBER(r->read_revision)},
        {"to", nullptr, CTL_NUMBER(p->options->to.revision)},
        {"put", nullptr, CTL_NUMBER(r->put), .json = CTL_ALWAYS},
        {"deleted", nullptr, CTL_NUMBER(r->deleted), .json = CTL_ALWAYS},
        {"leased", nullptr, CTL_NUMBER(r->leased)},
        {"records", nullptr, CTL_NUMBER(r->records)},
        {"transactions", nullptr, CTL_NUMBER(r->transactions)},
        {},
    };
    char *line = mem_printf(
        "%s%s%s%s\n", text,
        r->transactions > 1 ? ", in {transactions} transactions" : "",
        r->leased > 0 ? ", {leased} skipped (attached to a lease)" : "",
        r->records > 0 ? ", {records} skipped (records of --once-per)" : "");

    ctl_record(p, fields, line);
    free(line);
}
