/*
 * txn.c - the subcommand txn, which reads comparisons and commands from
 * standard input, in etcdctl's syntax.
 */
#include <ctype.h>
#include <openssl/asn1.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/base/fence.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"
#include "client/ctl/subcommands/txn.h"
#include "proto/base/base.h"

/* ---- words --------------------------------------------------------------- */

/* Reads a number of up to max digits, and moves *at past them. */
static unsigned take_digits(const char **at, int max, unsigned base)
{
    static const char digits[] = "0123456789abcdef";
    unsigned n = 0;

    for (; max > 0 && **at != '\0'; max--, (*at)++) {
        const char *digit = strchr(digits, **at | 0x20);

        if (digit == nullptr || digit - digits >= (int)base) {
            break;
        }
        n = n * base + (unsigned)(digit - digits);
    }
    return n;
}

/* Reads the escape sequence after a backslash. Returns '\0' if it is not
 * valid. */
static char take_escaped(const char **at)
{
    static const char names[] = "abfnrtv\\\"'",
                      values[] = "\a\b\f\n\r\t\v\\\"'";
    const char *name = **at != '\0' ? strchr(names, **at) : nullptr;
    unsigned octal;

    if (name != nullptr) {
        (*at)++;
        return values[name - names];
    }
    if (**at == 'x') {
        (*at)++;
        return (char)take_digits(at, 2, 16);
    }
    octal = take_digits(at, 3, 8);
    return (char)(octal <= UINT8_MAX ? octal : 0);
}

/* Reads the rest of \uXXXX or \UXXXXXXXX, and writes the character to `to` in
 * UTF-8. Returns its size, or 0 if it is not valid. */
static int take_character(const char **at, char *to)
{
    const int n_digits = **at == 'u' ? 4 : 8;
    const char *start = ++*at;
    unsigned c = take_digits(at, n_digits, 16);

    return *at - start == n_digits && c != 0 && c <= 0x10ffff &&
                   (c < 0xd800 || c > 0xdfff)
               ? UTF8_putc((unsigned char *)to, 4, c)
               : 0;
}

/*
 * Unquotes the next word at *at in place, and returns it; returns NULL at the
 * end of the line. In double quotes a backslash works as in C, and in single
 * quotes it is an ordinary character. *bad is set if a quote is not closed, or
 * if an escape sequence is not valid.
 */
static char *take_word(char **at, bool *bad)
{
    const char *from = *at + strspn(*at, " \t\r\n");
    char *word = *at, *to = word, quote = *from;

    if (*from == '\0') {
        return nullptr;
    }
    if (quote != '"' && quote != '\'') {
        size_t size = strcspn(from, " \t\r\n");

        *at = (char *)(uintptr_t)from + size + (from[size] != '\0');
        memmove(word, from, size);
        word[size] = '\0';
        return word;
    }
    for (from++; *from != quote; to++) {
        if (*from == '\\' && quote == '"' &&
            (from[1] == 'u' || from[1] == 'U')) {
            int size;

            from++;
            size = take_character(&from, to);
            *bad = *bad || size == 0;
            to += MAX(size, 1) - 1;
        } else if (*from == '\\' && quote == '"') {
            from++;
            *to = take_escaped(&from);
            *bad = *bad || *to == '\0';
        } else if (*from != '\0') {
            *to = *from++;
        }
        if (*from == '\0') {
            *bad = true;
            *at = (char *)(uintptr_t)from;
            return word;
        }
    }
    *at = (char *)(uintptr_t)from + 1;
    *to = '\0';
    return word;
}

/* ---- comparisons --------------------------------------------------------- */

static const struct {
    const char *name;
    int target; /* enum pawl_target; -1: the value */
} targets[] = {
    {"c", PAWL_KEY_CREATE_REVISION},
    {"create", PAWL_KEY_CREATE_REVISION},
    {"m", PAWL_KEY_MOD_REVISION},
    {"mod", PAWL_KEY_MOD_REVISION},
    {"ver", PAWL_KEY_VERSION},
    {"version", PAWL_KEY_VERSION},
    {"lease", PAWL_KEY_LEASE},
    {"val", -1},
    {"value", -1},
};

/* The operators, in the order of enum pawl_comparison. */
static const char *const operators[] = {"=", ">", "<", "!="};

/* Parses the number of a comparison. A lease is in hex, or 0 for "no lease". */
static bool parse_number(const char *text, bool is_lease, int64_t *n)
{
    return (is_lease && ctl_parse_id(text, n)) ||
           ((!is_lease || strcmp(text, "0") == 0) &&
            ctl_parse_int(text, 0, INT64_MAX, n));
}

/* Adds a comparison such as mod("key") > "7". Returns NULL, or an error. */
static const char *add_comparison(struct pawl_txn *t, char *line)
{
    char *name = line + strspn(line, " \t");
    char *at = strchr(name, '('), *key, *is, *value;
    enum pawl_comparison comparison = PAWL_EQUAL;
    bool bad = false;
    size_t i = 0;
    int64_t n;

    if (at == nullptr) {
        return "expected a comparison such as mod(\"KEY\") = \"0\"";
    }
    *at++ = '\0';
    while (i < ARRAY_LENGTH(targets) && strcmp(targets[i].name, name) != 0) {
        i++;
    }
    if (i == ARRAY_LENGTH(targets)) {
        return "only create, mod, ver, lease and value can be compared";
    }
    key = *at == '"' ? take_word(&at, &bad) : nullptr;
    if (key == nullptr || bad || *at != ')') {
        return "the key must be in double quotes, followed by )";
    }
    at++;
    is = take_word(&at, &bad);
    value = take_word(&at, &bad);
    while (comparison <= PAWL_NOT_EQUAL &&
           (is == nullptr || strcmp(operators[comparison], is) != 0)) {
        comparison++;
    }
    if (comparison > PAWL_NOT_EQUAL) {
        return "the operator must be =, !=, < or >";
    }
    if (value == nullptr || bad || at[strspn(at, " \t")] != '\0') {
        return "the operator must be followed by a single value in double "
               "quotes";
    }
    if (targets[i].target < 0) {
        pawl_txn_if_value(t, pawl_text(key), comparison, pawl_text(value));
        return nullptr;
    }
    if (!parse_number(value, targets[i].target == PAWL_KEY_LEASE, &n)) {
        return "the value is not a number";
    }
    pawl_txn_if(t, (enum pawl_target)targets[i].target, pawl_text(key),
                comparison, n);
    return nullptr;
}

/* ---- commands ------------------------------------------------------------ */

#define WORDS_MAX 32

/* Prints an error in the input. Returns false. */
__attribute__((format(printf, 2, 3))) static bool
reject(struct ctl *ctl, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    ctl_vsay(ctl->err, "pawlctl: txn: ", format, ap);
    va_end(ap);
    return false;
}

static bool add_operation(struct ctl *line, struct pawl_txn *t)
{
    const struct ctl_subcommand *sub = line->subcommand;

    /*
     * Within a transaction, the value of a put is never read from standard
     * input.
     */
    if (strcmp(sub->name, "put") == 0) {
        struct pawl_put_options put = ctl_put_options(line);

        if (line->n != (put.ignore_value ? 1 : 2)) {
            ctl_wrong_arguments(line);
            return false;
        }
        pawl_txn_put(t, pawl_text(line->arguments[0]),
                     pawl_text(line->n == 2 ? line->arguments[1] : ""), &put);
    } else if (ctl_count_arguments(line) != CTL_OK ||
               sub->prepare(line) != CTL_OK) {
        return false;
    } else if (strcmp(sub->name, "get") == 0) {
        struct pawl_get_options get = ctl_get_options(line);

        pawl_txn_get(t, pawl_text(line->arguments[0]), &get);
    } else {
        struct pawl_delete_options del = ctl_delete_options(line);

        pawl_txn_delete(t, pawl_text(line->arguments[0]), &del);
    }
    return true;
}

/* The flags that add_command() handles. The parser rejects all others. */
static const size_t operation_flags[] = {CTL_FLAG(lease),
                                         CTL_FLAG(prev_kv),
                                         CTL_FLAG(ignore_value),
                                         CTL_FLAG(ignore_lease),
                                         CTL_FLAG(prefix),
                                         CTL_FLAG(from_key),
                                         CTL_FLAG(limit),
                                         CTL_FLAG(count_only),
                                         CTL_FLAG(keys_only),
                                         CTL_FLAG(serializable),
                                         CTL_FLAG(revision),
                                         CTL_FLAG(at),
                                         CTL_FLAG(order),
                                         CTL_FLAG(sort_by),
                                         CTL_FLAG(min_mod_revision),
                                         CTL_FLAG(max_mod_revision),
                                         CTL_FLAG(min_create_revision),
                                         CTL_FLAG(max_create_revision),
                                         CTL_FLAG(range),
                                         CTL_FLAG(all_keys),
                                         CTL_FENCE_FLAGS,
                                         0};

/* Adds a get, put or del, whose flags apply only to this command. Prints an
 * error and returns false on failure. */
static bool add_command(struct ctl *ctl, struct pawl_txn *t, char *text)
{
    struct ctl line = {
        .out = ctl->out, .err = ctl->err, .subcommand = ctl_kv_subcommands};
    char *words[WORDS_MAX + 1] = {nullptr}, *at = text;
    const char *name;
    bool bad = false;
    int n = 0;

    while (n < WORDS_MAX && (words[n] = take_word(&at, &bad)) != nullptr) {
        n++;
    }
    name = n > 0 ? words[0] : "";
    if (bad || n == WORDS_MAX) {
        return reject(
            ctl, "%s: %s", name,
            bad ? "unterminated quoted string or invalid escape sequence"
                : "too many arguments");
    }
    while (line.subcommand->name != nullptr &&
           strcmp(line.subcommand->name, name) != 0) {
        line.subcommand++;
    }
    if (line.subcommand->name == nullptr) {
        return reject(
            ctl, "%s: expected get, put, del, or txn without arguments", name);
    }
    ctl_options_init(&line.options);
    line.options.as_etcdctl = ctl->options.as_etcdctl;
    line.options.txn_flags = operation_flags;
    if (ctl_parse(&line, false, n, words) != CTL_OK) {
        return false;
    }
    if (line.options.fenced != CTL_NOT_GIVEN ||
        line.options.fence_key != nullptr || line.options.fence_token != 0) {
        return reject(ctl, "operations in a transaction cannot be fenced "
                           "individually; use 'pawlctl txn --fenced'");
    }
    if (line.options.at.time_s != 0) {
        return reject(ctl,
                      "--at must be a revision, not a time, in a transaction");
    }
    return add_operation(&line, t);
}

/* ---- the lists ----------------------------------------------------------- */

enum part { COMPARISONS, SUCCESS, FAILURE, N_PARTS };

/* The limit for nested transactions, which are read by recursion. */
#define DEPTH_MAX 16

static bool read_txn(struct ctl *ctl, FILE *in, struct pawl_txn *t, int depth);

static bool add_nested(struct ctl *ctl, FILE *in, struct pawl_txn *t, int depth)
{
    struct pawl_txn *nested;
    bool ok;

    if (depth > DEPTH_MAX) {
        return reject(ctl, "more than %d levels of nesting", DEPTH_MAX);
    }
    nested = pawl_txn_new();
    ok = read_txn(ctl, in, nested, depth);
    if (ok) {
        pawl_txn_nest(t, nested);
    }
    pawl_txn_free(nested);
    return ok;
}

/* Reads one list, which ends with an empty line. Prints an error and returns
 * false on failure. */
static bool read_part(struct ctl *ctl, FILE *in, struct pawl_txn *t,
                      enum part part, int depth)
{
    char *line = nullptr;
    size_t capacity = 0;
    bool ok = true, ended = false;

    while (ok && !ended) {
        ssize_t size = getline(&line, &capacity, in);

        if (size < 0) {
            ctl_error(ctl, "unexpected end of input: each of the three lists "
                           "must end with an empty line");
            ok = false;
            break;
        }
        if (strlen(line) < (size_t)size) {
            ok = reject(ctl, "the input contains a NUL byte; if it is UTF-16, "
                             "convert it to UTF-8");
            break;
        }
        if (part == COMPARISONS && strncmp(line, "\xef\xbb\xbf", 3) == 0) {
            memset(line, ' ', 3); /* the byte order mark of UTF-8 */
        }
        while (size > 0 && strchr(" \t\r\n", line[size - 1]) != nullptr) {
            line[--size] = '\0';
        }
        ended = size == 0;
        if (!ended && part == COMPARISONS) {
            const char *error = add_comparison(t, line);

            ok = error == nullptr || reject(ctl, "%s: %s", line, error);
        } else if (strcmp(line + strspn(line, " \t"), "txn") == 0) {
            ok = add_nested(ctl, in, t, depth + 1);
        } else if (!ended) {
            ok = add_command(ctl, t, line);
        }
    }
    free(line);
    return ok;
}

static bool read_txn(struct ctl *ctl, FILE *in, struct pawl_txn *t, int depth)
{
    static const char *const prompts[N_PARTS] = {
        "compares:", "success requests (get, put, del):",
        "failure requests (get, put, del):"};

    for (int part = 0; part < N_PARTS; part++) {
        if (ctl->options.interactive || isatty(fileno(in))) {
            fprintf(ctl->options.as_etcdctl ? ctl->out : ctl->err, "%s\n",
                    prompts[part]);
        }
        if (part == FAILURE) {
            pawl_txn_else(t);
        }
        if (!read_part(ctl, in, t, (enum part)part, depth)) {
            return false;
        }
    }
    return true;
}

/* An empty line too many turns the commands for success into those for failure.
 * The only sign of it is text after the third list. */
static bool check_end(struct ctl *ctl, FILE *in)
{
    int c;

    if (ctl->options.as_etcdctl || isatty(fileno(in))) {
        return true;
    }
    do {
        c = getc(in);
    } while (c != EOF && isspace(c));
    return c == EOF ||
           reject(ctl, "the input continues after the third list; each empty "
                       "line ends a list, so remove any extra one");
}

bool ctl_read_txn(struct ctl *ctl, FILE *in, struct pawl_txn *t)
{
    return read_txn(ctl, in, t, 0) && check_end(ctl, in);
}

static int prepare_txn(struct ctl *ctl)
{
    ctl->txn = pawl_txn_new();
    return ctl_read_txn(ctl, stdin, ctl->txn) ? CTL_OK : CTL_USAGE;
}

static int run_txn(struct ctl *ctl)
{
    struct pawl_txn_result *r;
    enum pawl_status st =
        pawl_txn_commit(ctl->pawl, ctl->txn, ctl_fence(ctl), &r);

    return ctl_report(ctl, st, ctl_txn_result, r);
}

const struct ctl_subcommand ctl_txn_subcommands[] = {
    {"txn", nullptr, "", "run an atomic transaction",
     "Reads three lists from standard input, each ending in an empty line:\n"
     "the comparisons, the commands to run if all of them hold, and the\n"
     "commands to run otherwise.\n"
     "\n"
     "    mod(\"colour\") = \"7\"      create, mod, ver or lease: a number\n"
     "    value(\"shape\") != \"round\"  = != < >\n"
     "\n"
     "    put colour \"dark red\"\n"
     "    del shape\n"
     "\n"
     "    get colour\n"
     "\n"
     "Commands take their own flags, as on the command line. The command\n"
     "txn begins a nested transaction: its three lists follow.\n",
     .expected = "no arguments; the transaction is read from standard input",
     .writes_keys = true, .prepare = prepare_txn, .run = run_txn,
     .flags = {CTL_FLAG(interactive), CTL_FENCE_FLAGS}},
    {},
};
