/*
 * output.c - writes a backup, or the keys as JSON.
 */
#include "server/salvage/output.h"

#include <errno.h>
#include <openssl/evp.h>
#include <string.h>

#include "proto/base/base64.h"
#include "proto/base/outfile.h"
#include "proto/base/text.h"
#include "server/backup/export.h"
#include "server/base/logger.h"

#define CHUNK_BYTES (1 << 16)

/* The arguments are the result of a function of outfile.h, and its path. */
static void check_write(bool is_written, const char *path)
{
    if (!is_written) {
        log_die("cannot write %s: %s", path, strerror(errno));
    }
}

static void check_export(enum statedb_status st, const struct exporter *e)
{
    if (st != STATEDB_OK) {
        log_die("%s", export_error(e));
    }
}

void output_backup(const char *path, const char *state_path, bool is_stale)
{
    struct exporter *e = export_new(state_path, is_stale);
    EVP_MD_CTX *hash = EVP_MD_CTX_new();
    bool is_hashed =
        hash != nullptr && EVP_DigestInit_ex(hash, EVP_sha256(), nullptr) == 1;
    uint8_t chunk[CHUNK_BYTES];
    unsigned hash_size;
    struct outfile out;

    check_write(outfile_create(&out, path, 0600), path);
    while (export_size(e) == 0) {
        check_export(export_measure(e, CHUNK_BYTES), e);
    }
    for (uint64_t at = 0; at < export_size(e); at += CHUNK_BYTES) {
        size_t size = (size_t)MIN(export_size(e) - at, CHUNK_BYTES);

        check_export(export_read(e, chunk, size), e);
        check_write(outfile_write(&out, chunk, size), path);
        is_hashed = is_hashed && EVP_DigestUpdate(hash, chunk, size) == 1;
    }
    if (!is_hashed || EVP_DigestFinal_ex(hash, chunk, &hash_size) != 1) {
        log_die("SHA-256 is not available");
    }
    check_write(outfile_write(&out, chunk, hash_size) && outfile_commit(&out),
                path);
    outfile_close(&out);
    EVP_MD_CTX_free(hash);
    export_free(e);
}

/* Add a JSON field: as text if it is printable ASCII, and otherwise in
 * base64. */
static void add_field(struct buffer *json, const char *name, struct slice s)
{
    bool is_text = true;

    for (size_t i = 0; i < s.size; i++) {
        is_text &= s.data[i] >= ' ' && s.data[i] <= '~';
    }
    text_printf(json, "\"%s%s\": \"", name, is_text ? "" : "_base64");
    if (is_text) {
        for (size_t i = 0; i < s.size; i++) {
            text_add(json, s.data[i] == '"' || s.data[i] == '\\' ? "\\" : "");
            buffer_append(json, &s.data[i], 1);
        }
    } else {
        base64_append(json, s);
    }
    text_add(json, "\"");
}

struct exported output_keys(const char *path, const struct merge *m)
{
    struct exported counts = {};
    struct buffer line = {};
    struct outfile out;

    check_write(outfile_create(&out, path, 0600) && outfile_write(&out, "[", 1),
                path);
    for (size_t i = 0; i < m->n_newest; i++) {
        struct kv_change pair = statefile_read(m->newest[i]).kv;

        if (pair.deleted || m->newest[i]->lacks_value) {
            continue;
        }
        if (pair.lease != 0) { /* without its lease it would never expire */
            counts.n_leased++;
            continue;
        }
        line.size = 0;
        text_add(&line, counts.n_written++ == 0 ? "\n  {" : ",\n  {");
        add_field(&line, "key", pair.key);
        text_add(&line, ", ");
        add_field(&line, "value", pair.value);
        text_add(&line, "}");
        check_write(outfile_write(&out, line.data, line.size), path);
    }
    check_write(outfile_write(&out, "\n]\n", 3) && outfile_commit(&out), path);
    outfile_close(&out);
    buffer_release(&line);
    return counts;
}
