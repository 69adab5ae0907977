/*
 * kv.c - put, get, del.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/ctl/ctl.h"

/* More than a server accepts; a power of 2 times 4096. */
#define STDIN_BYTES_MAX ((size_t)64 << 20)

/* ---- guarded writes ------------------------------------------------------ */

static bool fence_from_environment(struct ctl *ctl, const struct ctl_verb *v)
{
    struct ctl_options *o = &ctl->options;
    const char *key = getenv("PAWL_LOCK_KEY");
    const char *token = getenv("PAWL_FENCING_TOKEN");

    if (key == NULL || token == NULL ||
        !ctl_parse_int(token, 1, INT64_MAX, &o->fence_token)) {
        ctl_usage(ctl, v,
                  "--fenced needs PAWL_LOCK_KEY and PAWL_FENCING_TOKEN, as "
                  "'pawlctl lock NAME -- COMMAND' sets them");
        return false;
    }
    o->fence_key = key;
    o->has_fence_token = true;
    return true;
}

bool ctl_fence_of(struct ctl *ctl, const struct ctl_verb *v,
                  struct pawl_fence *fence, const struct pawl_fence **use)
{
    struct ctl_options *o = &ctl->options;
    bool given = o->fence_key != NULL || o->has_fence_token;

    *use = NULL;
    if (o->fenced && given) {
        ctl_usage(ctl, v, "--fenced excludes --fence-key and --fence-token");
        return false;
    }
    if (o->fenced && !fence_from_environment(ctl, v)) {
        return false;
    }
    if (!o->fenced && !given) {
        return true;
    }
    if (o->fence_key == NULL || !o->has_fence_token) {
        ctl_usage(ctl, v,
                  "--fence-key and --fence-token must be given together");
        return false;
    }
    *fence = (struct pawl_fence){
        .key = pawl_text(o->fence_key),
        .token = o->fence_token,
    };
    *use = fence;
    return true;
}

/* ---- put ----------------------------------------------------------------- */

/* All of standard input; the caller frees it. NULL: an error was printed. */
static char *grow(char *data, size_t size)
{
    char *grown = realloc(data, size);

    if (grown == NULL) {
        free(data);
    }
    return grown;
}

static char *read_input(struct ctl *ctl, size_t *size)
{
    size_t capacity = 4096;
    char *data = malloc(capacity);

    *size = 0;
    while (data != NULL) {
        *size += fread(data + *size, 1, capacity - *size, stdin);
        if (*size < capacity) {
            break;
        }
        if (capacity == STDIN_BYTES_MAX) {
            errno = EFBIG;
            break;
        }
        capacity *= 2;
        data = grow(data, capacity);
    }
    if (data == NULL || *size == capacity || ferror(stdin)) {
        fprintf(ctl->err, "Error: standard input: %s\n", strerror(errno));
        free(data);
        return NULL;
    }
    return data;
}

struct pawl_put_options ctl_put_options(const struct ctl_options *o)
{
    return (struct pawl_put_options){
        .size = sizeof(struct pawl_put_options),
        .lease = o->lease,
        .prev_kv = o->prev_kv,
        .ignore_value = o->ignore_value,
        .ignore_lease = o->ignore_lease,
    };
}

static int put(struct ctl *ctl, struct pawl_bytes key, struct pawl_bytes value,
               const struct pawl_fence *fence)
{
    const struct ctl_options *o = &ctl->options;
    struct pawl_put_options options = ctl_put_options(o);
    struct pawl_put_result *r;
    enum pawl_status st;
    int code;

    options.fence = fence;
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_put(ctl->pawl, key, value, &options, &r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_print_put(ctl->out, o, r);
    pawl_free(r);
    return CTL_OK;
}

static int run_put(struct ctl *ctl, int n, char **arguments)
{
    const struct ctl_verb *v = &ctl_kv_verbs[0];
    const struct ctl_options *o = &ctl->options;
    struct pawl_bytes value = pawl_bytes_of(NULL, 0);
    struct pawl_fence fence;
    const struct pawl_fence *use;
    char *input = NULL;
    int code;

    if (n < 1 || n > 2) {
        return ctl_usage(ctl, v, "expected a key and a value");
    }
    if (o->ignore_value && n == 2) {
        return ctl_usage(ctl, v, "--ignore-value excludes a value");
    }
    if (!ctl_fence_of(ctl, v, &fence, &use)) {
        return CTL_USAGE;
    }
    if (n == 2 && strcmp(arguments[1], "-") != 0) {
        value = pawl_text(arguments[1]);
    } else if (!o->ignore_value) {
        size_t size;

        if (isatty(STDIN_FILENO)) {
            fprintf(ctl->err, "Type the value; Ctrl-D at the beginning of a "
                              "line ends it.\n");
        }
        input = read_input(ctl, &size);
        if (input == NULL) {
            return CTL_FAILED;
        }
        value = pawl_bytes_of(input, size);
    }
    code = put(ctl, pawl_text(arguments[0]), value, use);
    free(input);
    return code;
}

/* ---- get ----------------------------------------------------------------- */

bool ctl_range_end(struct ctl *ctl, const struct ctl_verb *v, int n,
                   char **arguments, struct pawl_bytes *end)
{
    const struct ctl_options *o = &ctl->options;

    *end = pawl_bytes_of(NULL, 0);
    if (n < 1 || n > 2) {
        ctl_usage(ctl, v, "expected a key, or a key and the end of a range");
        return false;
    }
    if ((n == 2) + o->prefix + o->from_key > 1) {
        ctl_usage(ctl, v,
                  "only one of END, --prefix and --from-key can be given");
        return false;
    }
    if (n == 2) {
        *end = pawl_text(arguments[1]);
    }
    return true;
}

bool ctl_get_options(struct ctl *ctl, const struct ctl_verb *v, int n,
                     char **arguments, struct pawl_get_options *out)
{
    const struct ctl_options *o = &ctl->options;

    *out = (struct pawl_get_options){
        .size = sizeof(*out),
        .prefix = o->prefix,
        .from_key = o->from_key,
        .serializable = o->serializable,
        .keys_only = o->keys_only,
        .count_only = o->count_only,
        .limit = o->limit,
        .revision = o->revision,
        .order = o->order,
        .sort_by = o->sort_by,
        .min_mod_revision = o->min_mod_revision,
        .max_mod_revision = o->max_mod_revision,
        .min_create_revision = o->min_create_revision,
        .max_create_revision = o->max_create_revision,
    };
    if (!ctl_range_end(ctl, v, n, arguments, &out->end)) {
        return false;
    }
    if (o->keys_only && o->print_value_only) {
        ctl_usage(ctl, v, "--keys-only excludes --print-value-only");
        return false;
    }
    if (o->sort_by != PAWL_SORT_BY_KEY && o->order == PAWL_ORDER_DEFAULT) {
        out->order = PAWL_ORDER_ASCEND; /* or the limit would come first */
    }
    return true;
}

static bool print_piece(void *context, const struct pawl_get_result *piece)
{
    struct ctl *ctl = context;

    ctl_print_get(ctl->out, &ctl->options, piece);
    return !ferror(ctl->out);
}

static int get_stream(struct ctl *ctl, struct pawl_bytes key,
                      const struct pawl_get_options *options)
{
    enum pawl_status st =
        pawl_get_stream(ctl->pawl, key, options, print_piece, ctl);

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    return ferror(ctl->out) ? CTL_FAILED : CTL_OK;
}

static int run_get(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_get_options options;
    struct pawl_get_result *r;
    enum pawl_status st;
    int code;

    if (!ctl_get_options(ctl, &ctl_kv_verbs[1], n, arguments, &options)) {
        return CTL_USAGE;
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    if (ctl->options.stream) {
        return get_stream(ctl, pawl_text(arguments[0]), &options);
    }
    st = pawl_get(ctl->pawl, pawl_text(arguments[0]), &options, &r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_print_get(ctl->out, &ctl->options, r);
    pawl_free(r);
    return CTL_OK;
}

/* ---- del ----------------------------------------------------------------- */

bool ctl_delete_options(struct ctl *ctl, const struct ctl_verb *v, int n,
                        char **arguments, struct pawl_delete_options *out)
{
    const struct ctl_options *o = &ctl->options;

    *out = (struct pawl_delete_options){
        .size = sizeof(*out),
        .prefix = o->prefix,
        .from_key = o->from_key,
        .prev_kv = o->prev_kv,
    };
    return ctl_range_end(ctl, v, n, arguments, &out->end);
}

static int run_del(struct ctl *ctl, int n, char **arguments)
{
    const struct ctl_verb *v = &ctl_kv_verbs[2];
    struct pawl_delete_options options;
    struct pawl_delete_result *r;
    struct pawl_fence fence;
    enum pawl_status st;
    int code;

    if (!ctl_delete_options(ctl, v, n, arguments, &options) ||
        !ctl_fence_of(ctl, v, &fence, &options.fence)) {
        return CTL_USAGE;
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_delete(ctl->pawl, pawl_text(arguments[0]), &options, &r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_print_delete(ctl->out, &ctl->options, r);
    pawl_free(r);
    return CTL_OK;
}

static const int put_flags[] = {
    FLAG_LEASE,     FLAG_PREV_KV,     FLAG_IGNORE_VALUE, FLAG_IGNORE_LEASE,
    FLAG_FENCE_KEY, FLAG_FENCE_TOKEN, FLAG_FENCED,       0};
static const int get_flags[] = {FLAG_PREFIX,         FLAG_FROM_KEY,
                                FLAG_LIMIT,          FLAG_COUNT_ONLY,
                                FLAG_KEYS_ONLY,      FLAG_PRINT_VALUE_ONLY,
                                FLAG_CONSISTENCY,    FLAG_REV,
                                FLAG_ORDER,          FLAG_SORT_BY,
                                FLAG_MIN_MOD_REV,    FLAG_MAX_MOD_REV,
                                FLAG_MIN_CREATE_REV, FLAG_MAX_CREATE_REV,
                                FLAG_STREAM,         0};
static const int del_flags[] = {FLAG_PREFIX,
                                FLAG_FROM_KEY,
                                FLAG_PREV_KV,
                                FLAG_FENCE_KEY,
                                FLAG_FENCE_TOKEN,
                                FLAG_FENCED,
                                0};
static const int txn_flags[] = {FLAG_INTERACTIVE, FLAG_FENCE_KEY,
                                FLAG_FENCE_TOKEN, FLAG_FENCED, 0};

const struct ctl_verb ctl_kv_verbs[] = {
    {"put", NULL, "KEY [VALUE]", "store a value",
     "Without VALUE, or if it is -, the value is read from standard input up\n"
     "to its end. Put -- before a value that begins with a dash.\n\n"
     "Exit code 6: no response; the value may be stored or not. 7: the write\n"
     "is guarded, and its fencing token is not the holder's.\n",
     put_flags, run_put},
    {"get", NULL, "KEY [END]", "print keys and values",
     "With END, all keys from KEY up to, but not including, END. If there is\n"
     "no such key, nothing is printed and the exit code is 0.\n\n"
     "A response has at most 256 MiB. --stream reads any number of keys, all\n"
     "of one revision, without a time limit. It excludes other orders and the\n"
     "--min and --max flags. Each piece is one line of JSON, or one table.\n",
     get_flags, run_get},
    {"del", NULL, "KEY [END]", "delete keys and print their number",
     "With END, all keys from KEY up to, but not including, END.\n", del_flags,
     run_del},
    {"txn", NULL, "", "compare, read and write in one step",
     "Reads three lists from standard input, each ended by an empty line:\n"
     "comparisons, the commands if all of them hold, the commands if not.\n"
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
     txn_flags, ctl_run_txn},
    {0},
};
