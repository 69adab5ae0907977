/*
 * addresses.c - the last known addresses, read at start and written when they
 * change.
 */
#include "server/peers/addresses.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/files.h"
#include "server/base/logger.h"

/* This size is enough for DNS_CACHE_MAX lines. */
#define FILE_BYTES_MAX ((size_t)64 << 10)

struct addressfile {
    char *path;
    struct dns_cache *names;
    /* The version of the DNS cache that was last written to the file. */
    uint64_t version;
    /* The text that the state thread is writing to the file, or NULL. */
    char *text;
};

struct addressfile *addressfile_new(const char *member_dir,
                                    struct dns_cache *names)
{
    struct addressfile *f = mem_alloc(1, sizeof(*f));
    char *text = mem_alloc(1, FILE_BYTES_MAX + 1);
    size_t size;
    /*
     * If names were resolved before this call, as at a first start, the file
     * does not have them and must be written.
     */
    bool has_new_names = dns_cache_version(names) > 0;
    int error;

    f->path = mem_printf("%s/addresses", member_dir);
    f->names = names;
    error = files_read(f->path, text, FILE_BYTES_MAX, &size);
    if (error == 0) {
        dns_cache_parse(names, text);
    } else if (error != ENOENT) {
        log_line(LOG_WARN, "cannot read %s: %s", f->path, strerror(error));
    }
    f->version = has_new_names ? 0 : dns_cache_version(names);
    free(text);
    return f;
}

void addressfile_free(struct addressfile *f)
{
    if (f != nullptr) {
        free(f->text);
        free(f->path);
        free(f);
    }
}

/* Runs on the state thread. */
static void write_text(void *context, struct statedb *db)
{
    const struct addressfile *f = context;
    int error = files_replace(f->path, f->text, strlen(f->text));

    (void)db;
    if (error != 0) {
        log_line(LOG_WARN,
                 "cannot save the member addresses to %s: %s; DNS may be "
                 "needed to find the members after a restart",
                 f->path, strerror(error));
    }
}

static void written(void *context)
{
    struct addressfile *f = context;

    free(f->text);
    f->text = nullptr;
}

void addressfile_update(struct addressfile *f, struct statethread *t)
{
    if (f->text == nullptr && dns_cache_version(f->names) != f->version) {
        f->version = dns_cache_version(f->names);
        f->text = dns_cache_format(f->names);
        statethread_call(t, write_text, written, f);
    }
}
