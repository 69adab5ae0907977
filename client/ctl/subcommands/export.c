/*
 * export.c - the subcommand export. The file is a JSON array with one key on
 * each line, in key order:
 *
 *     [
 *       {"key": "app/colour", "value": "blue"},
 *       {"key": "app/logo", "value_base64": "iVBORw=="}
 *     ]
 *
 * It has no revisions and no timestamps, so the same keys give the same file.
 */
#include "client/ctl/base/connect.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"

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

const struct ctl_subcommand ctl_export_subcommands[] = {
    {"export", nullptr, "PREFIX", "print keys as JSON, for import",
     "Prints one line per key, in key order, all from the same revision.\n"
     "Binary data is base64-encoded. Keys that are attached to a lease,\n"
     "such as locks, are omitted.\n",
     .min = 1, .max = 1, .expected = "a prefix (use '' for all keys)",
     .flags = {CTL_FLAG(at)}, .run = run_export},
    {},
};
