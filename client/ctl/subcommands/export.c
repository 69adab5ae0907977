/*
 * export.c - export and import. The file is a JSON array with one key on each
 * line, in key order:
 *
 *     [
 *       {"key": "app/colour", "value": "blue"},
 *       {"key": "app/logo", "value_base64": "iVBORw=="}
 *     ]
 *
 * It has no revisions and no timestamps, so the same keys give the same file.
 * An import also reads the exports of Consul and etcdctl, and directories.
 */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <json-c/json.h>
#include <openssl/asn1.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/base/diff.h"
#include "client/ctl/base/fence.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/arena.h"
#include "proto/base/array.h"
#include "proto/h2/grpc.h"
#include "proto/json/strict.h"

#define FILE_BYTES_MAX ((size_t)1 << 30)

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

/* After a failure the JSON array is left unterminated, so that no import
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
        fprintf(ctl->err,
                "Keys skipped because they are attached to a lease: %zu.\n",
                e.n_leased);
    }
    return CTL_OK;
}

/* ---- what an import reads ------------------------------------------------ */

struct ctl_import {
    struct arena arena; /* has the bytes of all keys and values */
    struct pawl_kv *kvs;
    size_t n, capacity;
};

static void import_free(void *object)
{
    struct ctl_import *im = object;

    arena_release(&im->arena);
    free(im->kvs);
    free(im);
}

/* Reads a file into ctl->input, in place of the previous file. */
static int read_file(struct ctl *ctl, const char *name)
{
    FILE *in = fopen(name, "re");
    int code;

    if (in == NULL) {
        return ctl_error(ctl, "%s: %s", name, strerror(errno));
    }
    free(ctl->input);
    code = ctl_read_input(ctl, in, name, FILE_BYTES_MAX);
    fclose(in);
    return code;
}

/* ---- reading a directory ------------------------------------------------- */

/* Rejects a directory whose path has a symbolic link. Any part of the path may
 * belong to a repository, where a commit can replace it by a link to secrets.
 * root is the real path of the directory. */
static int check_path(struct ctl *ctl, const char *path, const char *root)
{
    for (size_t n = 0; path[n] != '\0';) {
        struct stat s;
        char *part;

        n += 1 + strcspn(path + n + 1, "/"); /* the end of the next name */
        part = ctl_keep(ctl, mem_printf("%.*s", (int)n, path));
        if (lstat(part, &s) == 0 && S_ISLNK(s.st_mode)) {
            return ctl_error(ctl,
                             "nothing was changed: %s is a symbolic link; to "
                             "import the directory %s, use that path",
                             part, root);
        }
    }
    return CTL_OK;
}

/* Rejects a link that leads out of root, or into git's metadata, which may
 * contain credentials. */
static int check_link(struct ctl *ctl, const char *link, const char *root)
{
    size_t n = strlen(root);
    char target[PATH_MAX];
    bool is_below_root;

    if (realpath(link, target) == NULL) {
        return ctl_error(ctl, "%s: %s", link, strerror(errno));
    }
    is_below_root = strncmp(target, root, n) == 0 && target[n] == '/';
    if (!is_below_root || strstr(target + n, "/.git") != NULL) {
        return ctl_error(ctl,
                         "nothing was changed: the symbolic link %s points "
                         "outside the imported files, to %s",
                         link, target);
    }
    return CTL_OK;
}

/* Kubernetes keeps the files of a volume in directories such as ..data, and
 * adds a link with the proper name for each file. */
static bool is_ignored(const char *name)
{
    return strncmp(name, ".git", 4) == 0 || strncmp(name, "..", 2) == 0;
}

static const char *why_not_imported(const FTSENT *f)
{
    if (f->fts_errno != 0) {
        return strerror(f->fts_errno);
    }
    /* FTS_DC is a link to a directory that contains the link. */
    return f->fts_info == FTS_DC ? strerror(ELOOP)
                                 : "only regular files can be imported";
}

static int add_file(struct ctl *ctl, const FTSENT *f, const char *relative)
{
    struct ctl_import *im = ctl->import;
    struct pawl_kv kv = {0};

    if (f->fts_info != FTS_F) {
        return ctl_error(ctl, "%s: %s", f->fts_path, why_not_imported(f));
    }
    if (read_file(ctl, f->fts_path) != CTL_OK) {
        return CTL_FAILED;
    }
    kv.key = pawl_text(
        arena_printf(&im->arena, "%s%s", ctl->arguments[1], relative));
    kv.value = pawl_bytes_of(
        arena_copy(&im->arena, ctl->input, ctl->input_size), ctl->input_size);
    ARRAY_PUSH(im->kvs, im->n, im->capacity, kv);
    return CTL_OK;
}

/* Kubernetes updates a volume by replacing its link ..data. That link is held
 * open while the directory is read, so its inode number is not reused. */
static int check_version(struct ctl *ctl, FTSENT *directory)
{
    char *link = ctl_keep(ctl, mem_printf("%s/..data", directory->fts_path));
    struct stat before, now;
    bool is_same;

    if (directory->fts_info == FTS_D) {
        directory->fts_number = open(link, O_PATH | O_NOFOLLOW | O_CLOEXEC);
        return CTL_OK;
    }
    if (directory->fts_number < 0) {
        return CTL_OK;
    }
    is_same = fstat((int)directory->fts_number, &before) == 0 &&
              lstat(link, &now) == 0 && before.st_ino == now.st_ino;
    close((int)directory->fts_number);
    return is_same ? CTL_OK
                   : ctl_error(ctl,
                               "nothing was changed: %s was updated while it "
                               "was read; try again",
                               directory->fts_path);
}

/* Any error fails the import, because --delete would remove the keys of the
 * files that were not read. */
static int read_directory(struct ctl *ctl)
{
    char *roots[] = {ctl->arguments[0], NULL};
    char root[PATH_MAX];
    FTS *walk;
    FTSENT *f;
    int code;

    if (realpath(roots[0], root) == NULL) {
        return ctl_error(ctl, "%s: %s", roots[0], strerror(errno));
    }
    code = check_path(ctl, roots[0], root);
    if (code != CTL_OK) {
        return code;
    }
    walk = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    ASSERT(walk != NULL); /* fails only without memory */
    for (errno = 0; code == CTL_OK && (f = fts_read(walk)) != NULL; errno = 0) {
        const char *relative = f->fts_path + strlen(roots[0]);

        if (f->fts_level > 0 && is_ignored(f->fts_name)) {
            (void)fts_set(walk, f, FTS_SKIP); /* cannot fail with FTS_SKIP */
        } else if (f->fts_info == FTS_SL) {
            code = check_link(ctl, f->fts_path, root);
            (void)fts_set(walk, f, FTS_FOLLOW); /* cannot fail either */
        } else if (f->fts_info == FTS_D || f->fts_info == FTS_DP) {
            code = check_version(ctl, f);
        } else {
            code = add_file(ctl, f, relative + (relative[0] == '/'));
        }
    }
    if (errno != 0) {
        code = ctl_error(ctl, "%s: %s", roots[0], strerror(errno));
    }
    fts_close(walk);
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
    return !is_base64 || grpc_base64_decode(bytes, &b->size, text);
}

/* Reads a field of Consul or etcdctl, whose name does not say that it is in
 * base64. Both write padding, so a string without it was probably typed in. */
static bool read_padded(struct json_object *item, const char *name,
                        struct arena *arena, struct pawl_bytes *b)
{
    int size = json_object_get_string_len(json_object_object_get(item, name));

    return size % 4 == 0 && read_string(item, name, true, arena, b);
}

static bool has(struct json_object *object, const char *name)
{
    return json_object_object_get_ex(object, name, NULL);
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
        return ok ? NULL : "a base64-encoded key and value";
    }
    if (source == CTL_FROM_CONSUL) {
        ok = read_string(item, "key", false, a, &kv->key) &&
             read_padded(item, "value", a, &kv->value);
        return ok ? NULL : "a key and a base64-encoded value";
    }
    ok = (read_string(item, "key", false, a, &kv->key) ||
          read_string(item, "key_base64", true, a, &kv->key)) &&
         (read_string(item, "value", false, a, &kv->value) ||
          read_string(item, "value_base64", true, a, &kv->value)) &&
         json_object_object_length(item) == 2;
    return ok ? NULL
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
        struct pawl_kv kv = {0};

        if (has(item, "flags")) {
            return CTL_FROM_CONSUL;
        }
        fits_both = fits_both && read_item(item, CTL_FROM_CONSUL,
                                           &ctl->import->arena, &kv) == NULL;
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
        struct pawl_kv kv = {0};
        const char *expected = read_item(json_object_array_get_idx(items, i),
                                         source, &im->arena, &kv);

        if (expected != NULL) {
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

/* Returns the value of the escape \uXXXX at text, or 0 if there is none. */
static unsigned long unit_at(const char *text, const char *end)
{
    char digits[5] = "";

    if (end - text >= 6 && text[0] == '\\' && text[1] == 'u') {
        memcpy(digits, text + 2, 4);
    }
    return strspn(digits, "0123456789abcdefABCDEF") == 4
               ? strtoul(digits, NULL, 16)
               : 0;
}

/* Replaces each escaped surrogate pair in ctl->input by its UTF-8. json-c would
 * store U+FFFD for some valid pairs, and for half of a pair. */
static int decode_surrogates(struct ctl *ctl)
{
    const char *from = ctl->input, *end = from + ctl->input_size;
    char *to = ctl->input;

    for (size_t line = 1; from < end;) {
        unsigned long high = *from == '\\' ? unit_at(from, end) : 0;

        if ((high & 0xf800) != 0xd800) {
            line += *from == '\n';
            if (*from == '\\' && from + 1 < end) {
                *to++ = *from++;
            }
            *to++ = *from++;
        } else if (high < 0xdc00 && unit_at(from + 6, end) >> 10 == 0x37) {
            to += UTF8_putc((unsigned char *)to, 4,
                            0x10000 + ((high & 0x3ff) << 10) +
                                (unit_at(from + 6, end) & 0x3ff));
            from += 12;
        } else {
            return ctl_error(ctl,
                             "nothing was changed: line %zu: %.6s is half of "
                             "a surrogate pair; use value_base64 for binary "
                             "data",
                             line, from);
        }
    }
    ctl->input_size = (size_t)(to - ctl->input);
    return CTL_OK;
}

/* Parses ctl->input. Programs on Windows often write a byte order mark, or
 * UTF-16, which has zero bytes. json-c would ignore everything after a zero
 * byte. */
static int read_export(struct ctl *ctl)
{
    struct json_tokener *t;
    struct json_object *root;
    enum json_tokener_error error;
    size_t line = 1;
    int code;

    if (memchr(ctl->input, 0, ctl->input_size) != NULL) {
        return ctl_error(ctl,
                         "nothing was changed: the input is UTF-16 or binary; "
                         "convert UTF-16 with 'iconv -f UTF-16 -t UTF-8'");
    }
    if (ctl->input_size >= 3 && memcmp(ctl->input, "\xef\xbb\xbf", 3) == 0) {
        memset(ctl->input, ' ', 3); /* the byte order mark of UTF-8 */
    }
    if (decode_surrogates(ctl) != CTL_OK) {
        return CTL_FAILED;
    }
    t = json_tokener_new();
    root = json_parse_strictly(
        t, (struct slice){(const uint8_t *)ctl->input, ctl->input_size},
        JSON_TOKENER_VALIDATE_UTF8);
    error = json_tokener_get_error(t);
    for (size_t i = 0; i < json_tokener_get_parse_end(t); i++) {
        line += ctl->input[i] == '\n';
    }
    code = error == json_tokener_success
               ? read_items(ctl, root)
               : ctl_error(ctl,
                           "nothing was changed: line %zu: %s; expected a JSON "
                           "export or a directory",
                           line,
                           error == json_tokener_continue
                               ? "the input is incomplete"
                               : json_tokener_error_desc(error));
    json_object_put(root);
    json_tokener_free(t);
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
        code = read_file(ctl, name);
    } else if (prefix == NULL) {
        return ctl_usage(ctl, ctl->subcommand,
                         "PREFIX is required when importing a directory");
    } else if (ctl->options.source != CTL_FROM_UNKNOWN) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--format cannot be used with a directory");
    } else {
        code = check_separator(ctl, prefix);
        return code == CTL_OK ? read_directory(ctl) : code;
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
    const char *prefix = ctl->n == 2 ? ctl->arguments[1] : NULL;
    bool needs_keys = ctl->options.delete_others && !ctl->options.allow_empty;
    int code;

    if (ctl->options.delete_others && prefix == NULL) {
        return ctl_usage(ctl, ctl->subcommand, "--delete requires a PREFIX");
    }
    if ((ctl->options.delete_others &&
         (ctl_check_all_keys(ctl, prefix) != CTL_OK ||
          check_separator(ctl, prefix) != CTL_OK)) ||
        ctl_prepare_fence(ctl) != CTL_OK) {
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
        .on_difference = ctl->options.dry_run ? ctl_print_difference : NULL,
        .context = ctl,
        .fence = ctl_fence(ctl),
    };
    struct ctl_sync_result *r;
    enum pawl_status st =
        ctl_sync(ctl->pawl, ctl->import->kvs, ctl->import->n, &o, &r);

    return ctl_report(ctl, st, describe_import, r);
}

const struct ctl_subcommand ctl_export_subcommands[] = {
    {"export", NULL, "PREFIX", "print keys as JSON, for import",
     "Prints one line per key, in key order, all from the same revision.\n"
     "Binary data is base64-encoded. Keys that are attached to a lease,\n"
     "such as locks, are omitted.\n",
     .min = 1, .max = 1, .expected = "a prefix (use '' for all keys)",
     .flags = {CTL_FLAG(at)}, .run = run_export},
    {"import", NULL, "[FILE|DIR] [PREFIX]",
     "import keys from a file or directory",
     "FILE is the output of 'pawlctl export', 'consul kv export' or\n"
     "'etcdctl get --prefix -w json'; all its keys must begin with PREFIX.\n"
     "If FILE is omitted or is -, standard input is read.\n\n"
     "Each file under DIR becomes a key: PREFIX, followed by the file's\n"
     "path relative to DIR. Names that begin with .git or .. are ignored.\n"
     "Symbolic links must not point outside DIR, and the path DIR itself\n"
     "must not contain any.\n\n"
     "Only keys that differ are written, in one transaction, or in several\n"
     "if the server's limits require it. Keys that are attached to a lease\n"
     "are not changed.\n",
     .max = 2, .expected = "a file or a directory, and a prefix",
     .prepare = prepare_import,
     .flags = {CTL_FLAG(delete_others), CTL_FLAG(all_keys),
               CTL_FLAG(allow_empty), CTL_FLAG(dry_run), CTL_FLAG(source),
               CTL_FENCE_FLAGS},
     .run = run_import},
    {0},
};
