/*
 * export.c - export and import. The file is a JSON array with one key on each
 * line, in key order:
 *
 *     [
 *       {"key": "app/colour", "value": "blue"},
 *       {"key": "app/logo", "value_base64": "iVBORw=="}
 *     ]
 *
 * It has no revisions and no times, so the same keys give the same file.
 */
#include <errno.h>
#include <json-c/json.h>
#include <openssl/evp.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/verbs/kv.h"
#include "client/ctl/verbs/verbs.h"
#include "proto/base/arena.h"

#define FILE_BYTES_MAX ((size_t)1 << 30)
/* The limits of one transaction. Servers accept this much by default. */
#define BATCH_KEYS 128
#define BATCH_BYTES ((size_t)1 << 20)

/* ---- export -------------------------------------------------------------- */

struct exporter {
    FILE *out;
    size_t n_written, n_leased;
};

static void write_bytes(FILE *out, const char *name, struct pawl_bytes b)
{
    bool is_text = ctl_is_text(b);

    fprintf(out, "\"%s%s\": ", name, is_text ? "" : "_base64");
    (is_text ? ctl_json_text : ctl_json_base64)(out, b);
}

static bool write_piece(void *context, const struct pawl_get_result *piece)
{
    struct exporter *e = context;

    for (size_t i = 0; i < piece->n_kvs; i++) {
        if (piece->kvs[i].lease != 0) {
            e->n_leased++;
            continue;
        }
        fputs(e->n_written++ == 0 ? "[\n  {" : ",\n  {", e->out);
        write_bytes(e->out, "key", piece->kvs[i].key);
        fputs(", ", e->out);
        write_bytes(e->out, "value", piece->kvs[i].value);
        fputc('}', e->out);
    }
    return !ferror(e->out);
}

/* After a failure the JSON array is left without its end, so that no import
 * accepts the incomplete file. */
static int run_export(struct ctl *ctl)
{
    struct exporter e = {.out = ctl->out};
    enum pawl_status st = ctl_find_revision(ctl, &ctl->options.at);
    const struct pawl_get_options o = {.prefix = true,
                                       .revision = ctl->options.at.revision};

    if (st == PAWL_OK) {
        st = pawl_get_stream(ctl->pawl, pawl_text(ctl->arguments[0]), &o,
                             write_piece, &e);
    }
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    fputs(e.n_written > 0 ? "\n]\n" : "[]\n", ctl->out);
    if (fflush(ctl->out) != 0 || ferror(ctl->out)) {
        return CTL_FAILED;
    }
    if (e.n_leased > 0) {
        fprintf(ctl->err, "Keys with a lease were left out: %zu.\n",
                e.n_leased);
    }
    return CTL_OK;
}

/* ---- reading a file ------------------------------------------------------ */

struct pair {
    struct pawl_bytes key, value;
};

/* OpenSSL accepts some texts that are not valid base64, so the result is
 * encoded again and compared. */
static bool decode_base64(struct pawl_bytes *b, struct arena *arena)
{
    const unsigned char *text = b->data;
    unsigned char *bytes = arena_alloc(arena, b->size + 1);
    unsigned char *again = mem_alloc(b->size + 5, 1);
    int size = EVP_DecodeBlock(bytes, text, (int)b->size);
    bool ok;

    for (size_t i = b->size; size > 0 && i > 0 && text[i - 1] == '='; i--) {
        size--;
    }
    ok = size >= 0 && EVP_EncodeBlock(again, bytes, size) == (int)b->size &&
         memcmp(again, text, b->size) == 0;
    *b = pawl_bytes_of(bytes, ok ? (size_t)size : 0);
    free(again);
    return ok;
}

/* Reads the string called name or name_base64 from item. *b points into item or
 * arena. */
static bool read_bytes(struct json_object *item, const char *name,
                       struct arena *arena, struct pawl_bytes *b)
{
    struct json_object *s;
    bool is_text = json_object_object_get_ex(item, name, &s);

    if (!is_text) {
        s = json_object_object_get(item,
                                   arena_printf(arena, "%s_base64", name));
    }
    if (!json_object_is_type(s, json_type_string)) {
        return false;
    }
    *b = pawl_bytes_of(json_object_get_string(s),
                       (size_t)json_object_get_string_len(s));
    return is_text || decode_base64(b, arena);
}

static bool read_pair(struct json_object *item, struct arena *arena,
                      struct pair *pair)
{
    return json_object_is_type(item, json_type_object) &&
           json_object_object_length(item) == 2 &&
           read_bytes(item, "key", arena, &pair->key) && pair->key.size > 0 &&
           read_bytes(item, "value", arena, &pair->value);
}

static int compare_keys(const void *a, const void *b)
{
    const struct pair *x = a, *y = b;

    return slice_compare((struct slice){x->key.data, x->key.size},
                         (struct slice){y->key.data, y->key.size});
}

/* Sorts the pairs. Prints an error and returns false if a key occurs twice. */
static bool sort_unique(struct ctl *ctl, struct pair *pairs, size_t n)
{
    qsort(pairs, n, sizeof(*pairs), compare_keys);
    for (size_t i = 1; i < n; i++) {
        if (compare_keys(&pairs[i - 1], &pairs[i]) == 0) {
            fputs("Error: nothing was imported: the key ", ctl->err);
            ctl_print_escaped(ctl->err, pairs[i].key);
            fputs(" occurs twice\n", ctl->err);
            return false;
        }
    }
    return true;
}

/* Parses ctl->input. Prints an error and returns NULL if it is not a JSON
 * array. */
static struct json_object *parse_array(struct ctl *ctl)
{
    struct json_tokener *t = json_tokener_new();
    struct json_object *array;
    enum json_tokener_error error;
    size_t line = 1;

    json_tokener_set_flags(t, JSON_TOKENER_STRICT | JSON_TOKENER_VALIDATE_UTF8);
    array = json_tokener_parse_ex(t, ctl->input, (int)ctl->input_size);
    error = json_tokener_get_error(t);
    if (error != json_tokener_success ||
        !json_object_is_type(array, json_type_array)) {
        for (size_t i = 0; i < json_tokener_get_parse_end(t); i++) {
            line += ctl->input[i] == '\n';
        }
        ctl_error(ctl, "nothing was imported: line %zu: %s", line,
                  error == json_tokener_success ? "expected an array"
                  : error == json_tokener_continue
                      ? "the input is incomplete"
                      : json_tokener_error_desc(error));
        json_object_put(array);
        array = NULL;
    }
    json_tokener_free(t);
    return array;
}

/* ---- import -------------------------------------------------------------- */

/* Puts as many pairs as fit into one transaction, and adds their number to
 * *n_done. */
static enum pawl_status put_batch(struct ctl *ctl, const struct pair *pairs,
                                  size_t n, size_t *n_done)
{
    struct pawl_txn *t = pawl_txn_new();
    size_t i = 0, bytes = 0;
    enum pawl_status st;

    for (; i < n && i < BATCH_KEYS; i++) {
        bytes += pairs[i].key.size + pairs[i].value.size;
        if (i > 0 && bytes > BATCH_BYTES) {
            break;
        }
        pawl_txn_put(t, pairs[i].key, pairs[i].value, NULL);
    }
    st = pawl_txn_commit(ctl->pawl, t, ctl_fence(ctl), NULL);
    *n_done += st == PAWL_OK ? i : 0;
    pawl_txn_free(t);
    return st;
}

static void describe_import(struct ctl_printer *p, const void *result)
{
    const size_t *n = result;
    const struct ctl_field fields[] = {
        {"imported", NULL, CTL_NUMBER(*n), .json = CTL_ALWAYS}, {0}};

    ctl_record(p, fields,
               *n == 1 ? "imported 1 key\n" : "imported {imported} keys\n");
}

static int put_all(struct ctl *ctl, const struct pair *pairs, size_t n)
{
    bool shows_progress = n > BATCH_KEYS && isatty(fileno(ctl->err));
    enum pawl_status st = PAWL_OK;
    size_t n_done = 0;

    while (st == PAWL_OK && n_done < n) {
        st = put_batch(ctl, pairs + n_done, n - n_done, &n_done);
        if (shows_progress) {
            fprintf(ctl->err, "\r%zu of %zu keys", n_done, n);
        }
    }
    fputs(shows_progress ? "\n" : "", ctl->err);
    if (st != PAWL_OK) {
        fprintf(ctl->err,
                "The first %zu of %zu keys were imported. The import can be "
                "repeated.\n",
                n_done, n);
        return ctl_fail(ctl, st);
    }
    ctl_print(ctl->out, &ctl->options, describe_import, &n);
    return CTL_OK;
}

static int prepare_import(struct ctl *ctl)
{
    bool is_file = ctl->n > 0 && strcmp(ctl->arguments[0], "-") != 0;
    const char *name = is_file ? ctl->arguments[0] : "standard input";
    FILE *in;
    int code;

    if (ctl_prepare_fence(ctl) != CTL_OK) {
        return CTL_USAGE;
    }
    in = is_file ? fopen(name, "re") : stdin;
    if (in == NULL) {
        return ctl_error(ctl, "%s: %s", name, strerror(errno));
    }
    code = ctl_read_input(ctl, in, name, FILE_BYTES_MAX);
    if (is_file) {
        fclose(in);
    }
    return code;
}

/* All of the file is checked before the first write. */
static int run_import(struct ctl *ctl)
{
    struct json_object *array = parse_array(ctl);
    size_t n = array != NULL ? json_object_array_length(array) : 0, i = 0;
    struct pair *pairs = ctl_keep(ctl, mem_alloc(n + 1, sizeof(*pairs)));
    int code = CTL_FAILED;
    struct arena arena;

    arena_init(&arena);
    while (i < n &&
           read_pair(json_object_array_get_idx(array, i), &arena, &pairs[i])) {
        i++;
    }
    if (i < n) {
        ctl_error(ctl,
                  "nothing was imported: item %zu must have two strings: key "
                  "or key_base64, and value or value_base64",
                  i + 1);
    } else if (array != NULL && sort_unique(ctl, pairs, n)) {
        code = put_all(ctl, pairs, n);
    }
    arena_release(&arena);
    json_object_put(array);
    return code;
}

const struct ctl_verb ctl_export_verbs[] = {
    {"export", NULL, "PREFIX", "print keys as JSON, for import",
     "One line for each key, in key order, all of one revision. Binary data\n"
     "is in base64. Keys with a lease, such as locks, are left out.\n",
     .min = 1, .max = 1, .expected = "a prefix; '' for all keys",
     .flags = {CTL_FLAG(at)}, .run = run_export},
    {"import", NULL, "[FILE]", "store the keys of an export",
     "Without FILE, it reads standard input. Other keys are not changed. Up "
     "to\n"
     "128 keys and 1 MiB are one transaction; more are written in several.\n",
     .max = 1, .expected = "at most one file", .prepare = prepare_import,
     .flags = {CTL_FENCE_FLAGS}, .run = run_import},
    {0},
};
