/*
 * import.c - the subcommand import, and the formats that it reads: those of
 * export.c, Consul and etcdctl.
 */
#include "client/ctl/subcommands/import.h"

#include <ctype.h>
#include <errno.h>
#include <json-c/json.h>
#include <sys/stat.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/base/diff.h"
#include "client/ctl/base/fence.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/array.h"
#include "proto/base/base64.h"
#include "proto/json/strict.h"

#define FILE_BYTES_MAX ((size_t)1 << 30)

static void import_free(void *object)
{
    struct ctl_import *im = object;

    arena_release(&im->arena);
    free(im->kvs);
    free(im);
}

int ctl_import_read_file(struct ctl *ctl, const char *name)
{
    FILE *in = fopen(name, "re");
    int code;

    if (in == nullptr) {
        return ctl_error(ctl, "%s: %s", name, strerror(errno));
    }
    free(ctl->input);
    code = ctl_read_input(ctl, in, name, FILE_BYTES_MAX);
    fclose(in);
    return code;
}

/* ---- reading an export --------------------------------------------------- */

/* Reads the string called name from item into *b. Returns false if the string
 * is missing, or is not the base64 that it should be. */
static bool read_string(struct json_object *item, const char *name,
                        bool is_base64, struct arena *arena,
                        struct pawl_bytes *b)
{
    struct json_object *s = json_object_object_get(item, name);
    struct slice text = {(const uint8_t *)json_object_get_string(s),
                         (size_t)json_object_get_string_len(s)};
    uint8_t *bytes;

    if (!json_object_is_type(s, json_type_string)) {
        return false;
    }
    bytes = is_base64 ? arena_alloc(arena, text.size + 3)
                      : arena_copy(arena, text.data, text.size);
    *b = pawl_bytes_of(bytes, text.size);
    return !is_base64 || base64_decode(bytes, &b->size, text);
}

/* Reads a field of Consul or etcdctl, whose name does not say that it is in
 * base64. Both write padding and no line breaks, so any other string is
 * probably text. */
static bool read_padded(struct json_object *item, const char *name,
                        struct arena *arena, struct pawl_bytes *b)
{
    struct json_object *s = json_object_object_get(item, name);

    return json_object_get_string_len(s) % 4 == 0 &&
           read_string(item, name, true, arena, b) &&
           strpbrk(json_object_get_string(s), "\r\n") == nullptr;
}

static bool has(struct json_object *object, const char *name)
{
    return json_object_object_get_ex(object, name, nullptr);
}

/* Returns a numeric field of the object, or 0 if the field is missing. */
static int64_t number_of(struct json_object *object, const char *name)
{
    return json_object_get_int64(json_object_object_get(object, name));
}

/* Reads one item of an export. Returns NULL, or a description of what is
 * missing. */
static const char *read_item(struct json_object *item, enum ctl_source source,
                             struct arena *a, struct pawl_kv *kv)
{
    bool ok;

    if (source == CTL_FROM_ETCDCTL) { /* etcdctl leaves out an empty value */
        kv->lease = number_of(item, "lease");
        ok = read_padded(item, "key", a, &kv->key) &&
             (!has(item, "value") || read_padded(item, "value", a, &kv->value));
        return ok ? nullptr : "a base64-encoded key and value";
    }
    if (source == CTL_FROM_CONSUL) {
        ok = read_string(item, "key", false, a, &kv->key) &&
             read_padded(item, "value", a, &kv->value);
        return ok ? nullptr : "a key and a base64-encoded value";
    }
    ok = (read_string(item, "key", false, a, &kv->key) ||
          read_string(item, "key_base64", true, a, &kv->key)) &&
         (read_string(item, "value", false, a, &kv->value) ||
          read_string(item, "value_base64", true, a, &kv->value)) &&
         json_object_object_length(item) == 2;
    return ok ? nullptr
              : "two strings: key or key_base64, and value or value_base64";
}

/*
 * Finds the format of an array of n items. Only Consul has the field "flags",
 * but does not require it. So a file without it fits both formats if all its
 * values are valid base64. Words such as "true" are valid by chance, but rarely
 * decode to text; they get a warning in place of CTL_FROM_UNKNOWN.
 */
static enum ctl_source find_format(struct ctl *ctl, struct json_object *items,
                                   size_t n)
{
    bool fits_both = true, has_value = false, has_text = false;

    for (size_t i = 0; i < n; i++) {
        struct json_object *item = json_object_array_get_idx(items, i);
        struct pawl_kv kv = {};

        if (has(item, "flags")) {
            return CTL_FROM_CONSUL;
        }
        fits_both = fits_both && read_item(item, CTL_FROM_CONSUL,
                                           &ctl->import->arena, &kv) == nullptr;
        if (fits_both && kv.value.size > 0) {
            has_value = true;
            has_text |= ctl_is_text(kv.value);
        }
    }
    if (fits_both && has_value && !has_text) {
        fprintf(ctl->err, "Warning: assuming --format pawlctl; if the values "
                          "are base64-encoded, use --format consul\n");
    }
    return fits_both && has_text ? CTL_FROM_UNKNOWN : CTL_FROM_PAWLCTL;
}

/* An export is an array, or the output of 'etcdctl get -w json'. */
static int read_items(struct ctl *ctl, struct json_object *root)
{
    struct ctl_import *im = ctl->import;
    enum ctl_source source = ctl->options.source;
    bool is_etcdctl = has(root, "header");
    struct json_object *items =
        is_etcdctl ? json_object_object_get(root, "kvs") : root;
    bool is_array = json_object_is_type(items, json_type_array);
    size_t n = is_array ? json_object_array_length(items) : 0;
    bool has_value = !is_etcdctl || n == 0 || ctl->options.allow_empty;

    if (!is_array && !is_etcdctl) {
        return ctl_error(ctl, "nothing was changed: the input is not a "
                              "pawlctl, etcdctl or Consul export");
    }
    if (is_etcdctl && number_of(root, "count") > (int64_t)n) {
        return ctl_error(ctl, "nothing was changed: the export is incomplete; "
                              "create it again without --limit");
    }
    if (source == CTL_FROM_UNKNOWN) {
        source = is_etcdctl ? CTL_FROM_ETCDCTL : find_format(ctl, items, n);
    }
    if (source == CTL_FROM_UNKNOWN) {
        return ctl_error(ctl,
                         "nothing was changed: the values may be "
                         "base64-encoded; use --format consul to decode them, "
                         "or --format pawlctl to store them as they are");
    }
    if (is_etcdctl != (source == CTL_FROM_ETCDCTL)) {
        return ctl_error(
            ctl, "nothing was changed: the input does not match --format");
    }
    for (size_t i = 0; i < n; i++) {
        struct pawl_kv kv = {};
        const char *expected = read_item(json_object_array_get_idx(items, i),
                                         source, &im->arena, &kv);

        if (expected != nullptr) {
            return ctl_error(ctl, "nothing was changed: item %zu must have %s",
                             i + 1, expected);
        }
        ARRAY_PUSH(im->kvs, im->n, im->capacity, kv);
        has_value |= kv.value.size > 0;
    }
    if (!has_value) {
        return ctl_error(ctl, "nothing was changed: the export has no values; "
                              "create it again without --keys-only, or add "
                              "--allow-empty if all values are empty");
    }
    return CTL_OK;
}

/* Parses ctl->input. Programs on Windows often write a byte order mark, or
 * UTF-16, which has zero bytes. json-c would ignore everything after a zero
 * byte. */
static int read_export(struct ctl *ctl)
{
    struct json_object *root;
    struct json_failure failure;
    size_t line = 1;
    int code;

    if (memchr(ctl->input, 0, ctl->input_size) != nullptr) {
        return ctl_error(ctl,
                         "nothing was changed: the input is UTF-16 or binary; "
                         "convert UTF-16 with 'iconv -f UTF-16 -t UTF-8'");
    }
    if (ctl->input_size >= 3 && memcmp(ctl->input, "\xef\xbb\xbf", 3) == 0) {
        memset(ctl->input, ' ', 3); /* the byte order mark of UTF-8 */
    }
    root = json_parse_strictly(
        (struct slice){(const uint8_t *)ctl->input, ctl->input_size},
        JSON_TOKENER_DEFAULT_DEPTH, JSON_TOKENER_VALIDATE_UTF8, &failure);
    for (size_t i = 0; failure.what != nullptr && i < failure.at; i++) {
        line += ctl->input[i] == '\n';
    }
    code = failure.what == nullptr
               ? read_items(ctl, root)
               : ctl_error(ctl,
                           "nothing was changed: line %zu: %s; expected a JSON "
                           "export or a directory",
                           line,
                           failure.is_incomplete ? "the input is incomplete"
                                                 : failure.what);
    json_object_put(root);
    return code;
}

/* ---- import -------------------------------------------------------------- */

/* Rejects a prefix that ends within a word: "app" is a prefix of "apple/x" too.
 * Characters outside of ASCII count as letters. */
static int check_separator(struct ctl *ctl, const char *prefix)
{
    int last =
        prefix[0] != '\0' ? (unsigned char)prefix[strlen(prefix) - 1] : '/';

    if (!isascii(last) || isalnum(last)) {
        return ctl_usage(ctl, ctl->subcommand,
                         "PREFIX must end with a separator; did you mean "
                         "'%s/'?",
                         prefix);
    }
    return CTL_OK;
}

static int read_source(struct ctl *ctl, const char *name, const char *prefix)
{
    struct stat s;
    int code;

    if (strcmp(name, "-") == 0) {
        code = ctl_read_input(ctl, stdin, "standard input", FILE_BYTES_MAX);
    } else if (stat(name, &s) != 0 || !S_ISDIR(s.st_mode)) {
        code = ctl_import_read_file(ctl, name);
    } else if (prefix == nullptr) {
        return ctl_usage(ctl, ctl->subcommand,
                         "PREFIX is required when importing a directory");
    } else if (ctl->options.source != CTL_FROM_UNKNOWN) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--format cannot be used with a directory");
    } else {
        code = check_separator(ctl, prefix);
        return code == CTL_OK ? ctl_import_directory(ctl) : code;
    }
    if (code == CTL_OK && ctl->options.strip_newline) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--strip-newline requires a directory");
    }
    return code == CTL_OK ? read_export(ctl) : code;
}

/* Keys with a lease do not count, because they are not imported. */
static bool is_empty(const struct ctl_import *im)
{
    for (size_t i = 0; i < im->n; i++) {
        if (im->kvs[i].lease == 0) {
            return false;
        }
    }
    return true;
}

/* The whole input is read and parsed before a server is contacted. */
static int prepare_import(struct ctl *ctl)
{
    const char *prefix = ctl->n == 2 ? ctl->arguments[1] : nullptr;
    bool needs_keys = ctl->options.delete_others && !ctl->options.allow_empty;
    int code;

    if (ctl->options.exit_code && !ctl->options.dry_run) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--exit-code requires --dry-run");
    }
    if (ctl->options.delete_others && prefix == nullptr) {
        return ctl_usage(ctl, ctl->subcommand, "--delete requires a PREFIX");
    }
    if (ctl->options.delete_others &&
        (ctl_check_all_keys(ctl, prefix) != CTL_OK ||
         check_separator(ctl, prefix) != CTL_OK)) {
        return CTL_USAGE;
    }
    ctl->import = mem_alloc(1, sizeof(*ctl->import));
    arena_init(&ctl->import->arena);
    ctl_defer(ctl, import_free, ctl->import);
    code = read_source(ctl, ctl->n > 0 ? ctl->arguments[0] : "-", prefix);
    /* An empty source is more likely to be a failed checkout than
     * intentional. */
    if (code == CTL_OK && needs_keys && is_empty(ctl->import)) {
        return ctl_error(
            ctl, "nothing was changed: the input has no keys to import; to "
                 "delete all keys under the prefix, add --allow-empty");
    }
    return code;
}

static void describe_import(struct ctl_printer *p, const void *result)
{
    const struct ctl_sync_result *r = result;

    ctl_sync_record(p, r,
                    r->put + r->deleted + r->leased == 0 ? "no changes"
                    : p->options->dry_run
                        ? "dry run: {put} to put, {deleted} to delete"
                        : "imported on top of revision {from}: {put} put, "
                          "{deleted} deleted");
}

static int run_import(struct ctl *ctl)
{
    const struct ctl_sync_options o = {
        .prefix = pawl_text(ctl->n == 2 ? ctl->arguments[1] : ""),
        .delete_others = ctl->options.delete_others,
        .dry_run = ctl->options.dry_run,
        .on_difference = ctl->options.dry_run ? ctl_print_difference : nullptr,
        .context = ctl,
        .notices = ctl->err,
        .fence = ctl_fence(ctl),
    };
    struct ctl_sync_result *r;
    enum pawl_status st =
        ctl_sync(ctl->pawl, ctl->import->kvs, ctl->import->n, &o, &r);

    ctl->has_printed_difference |= st == PAWL_OK && r->unresolved > 0;
    return ctl_report(ctl, st, describe_import, r);
}

const struct ctl_subcommand ctl_import_subcommands[] = {
    {"import", nullptr, "[FILE|DIR] [PREFIX]",
     "import keys from a file or directory",
     "FILE is the output of 'pawlctl export', 'consul kv export' or\n"
     "'etcdctl get --prefix -w json'; all its keys must begin with PREFIX.\n"
     "If FILE is omitted or is -, standard input is read.\n\n"
     "Each file under DIR becomes a key: PREFIX, followed by the file's\n"
     "path relative to DIR. Names that begin with .git or .. are ignored.\n"
     "Symbolic links must not point outside DIR, and the path DIR itself\n"
     "must not contain any.\n\n"
     "Only keys that differ are written, in one transaction, or in several\n"
     "if the server's limits require it. They become permanent. --delete\n"
     "keeps keys with a lease. The records of --once-per, and keys that have\n"
     "a lease in FILE, are never written. Each key of the input that is\n"
     "skipped is named, and counts as a difference for --exit-code.\n",
     .max = 2, .expected = "a file or a directory, and a prefix",
     .writes_keys = true, .prepare = prepare_import,
     .flags = {CTL_FLAG(delete_others), CTL_FLAG(all_keys),
               CTL_FLAG(allow_empty), CTL_FLAG(dry_run), CTL_FLAG(exit_code),
               CTL_FLAG(strip_newline), CTL_FLAG(source), CTL_FENCE_FLAGS},
     .run = run_import},
    {},
};
