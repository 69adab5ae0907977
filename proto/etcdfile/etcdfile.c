/*
 * etcdfile.c - opens and checks a snapshot file, and decodes its revisions.
 */
#include "proto/etcdfile/etcdfile.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/evp.h>

#include "proto/base/arena.h"
#include "proto/base/bytes.h"

/* The newest minor version of etcd 3 whose files were tested. */
#define MINOR_VERSION_MAX 7
/*
 * Page sizes are multiples of this number, so any bytes of a file beyond such a
 * multiple are its hash.
 */
#define SECTOR_BYTES 512
/*
 * Higher revisions are rejected, so that the revision cannot overflow after a
 * restore.
 */
#define REVISION_MAX (INT64_MAX / 2)

const char *const etcdfile_buckets[BUCKET_COUNT] = {
    [BUCKET_ALARM] = "alarm",
    [BUCKET_AUTH] = "auth",
    [BUCKET_ROLES] = "authRoles",
    [BUCKET_USERS] = "authUsers",
    [BUCKET_CLUSTER] = "cluster",
    [BUCKET_KEY] = "key",
    [BUCKET_LEASE] = "lease",
    [BUCKET_MEMBERS] = "members",
    [BUCKET_MEMBERS_REMOVED] = "members_removed",
    [BUCKET_META] = "meta",
    [BUCKET_PAWL] = "pawl",
};

/* Only the first error is kept, because it is the most specific. */
__attribute__((format(printf, 2, 3))) static bool fail(struct etcdfile *f,
                                                       const char *format, ...)
{
    va_list args;

    if (f->error[0] == '\0') {
        va_start(args, format);
        (void)vsnprintf(f->error, sizeof(f->error), format, args);
        va_end(args);
    }
    return false;
}

/* ---- numbers ------------------------------------------------------------- */

void etcdfile_put_number(struct buffer *to, int64_t number)
{
    uint64_t bytes = htobe64((uint64_t)number);

    buffer_append(to, &bytes, sizeof(bytes));
}

bool etcdfile_take_number(struct slice *from, int64_t *number)
{
    uint64_t bytes;

    if (from->size < sizeof(bytes)) {
        return false;
    }
    memcpy(&bytes, from->data, sizeof(bytes));
    *number = (int64_t)be64toh(bytes);
    from->data += sizeof(bytes);
    from->size -= sizeof(bytes);
    return true;
}

void etcdfile_put_revision(struct buffer *to, int64_t revision, int64_t sub,
                           bool deleted)
{
    etcdfile_put_number(to, revision);
    buffer_append(to, "_", 1);
    etcdfile_put_number(to, sub);
    if (deleted) {
        buffer_append(to, "t", 1);
    }
}

static bool take_byte(struct slice *from, uint8_t byte)
{
    if (from->size == 0 || from->data[0] != byte) {
        return false;
    }
    from->data++;
    from->size--;
    return true;
}

static bool parse_revision(struct slice s, struct etcdfile_change *c)
{
    if (!etcdfile_take_number(&s, &c->revision) || !take_byte(&s, '_') ||
        !etcdfile_take_number(&s, &c->sub)) {
        return false;
    }
    c->deleted = take_byte(&s, 't');
    return s.size == 0 && c->revision >= 0 && c->revision <= REVISION_MAX &&
           c->sub >= 0;
}

/* ---- buckets ------------------------------------------------------------- */

bool etcdfile_each(struct etcdfile *f, enum etcdfile_bucket bucket,
                   bolt_visit *visit, void *context)
{
    const char *name = etcdfile_buckets[bucket];

    switch (bolt_each(&f->bolt, name, visit, context)) {
    case BOLT_OK:
        return true;
    case BOLT_STOPPED:
        return fail(f,
                    "the file is corrupt: bucket %s contains an invalid record",
                    name);
    case BOLT_NO_BUCKET:
        return bucket == BUCKET_PAWL ||
               fail(f,
                    "the file is corrupt or is not an etcd snapshot: bucket %s "
                    "is missing",
                    name);
    default:
        return fail(f, "the file is corrupt: %s", f->bolt.error);
    }
}

/* text is a version such as "3.7.0". */
static bool check_version(struct etcdfile *f, struct slice text)
{
    struct arena arena;

    if (text.size > 4 && slice_begins_with(text, slice_of_text("3.")) &&
        text.data[2] <= '0' + MINOR_VERSION_MAX && text.data[3] == '.') {
        return true;
    }
    arena_init(&arena);
    (void)fail(f,
               "the file was written by etcd %s, but this version of pawl only "
               "supports files up to etcd 3.%d",
               arena_printable(&arena, text), MINOR_VERSION_MAX);
    arena_release(&arena);
    return false;
}

static bool read_cluster(void *context, struct slice key, struct slice value)
{
    return !slice_is(key, "clusterVersion") || check_version(context, value);
}

static void raise_compacted(struct etcdfile *f, int64_t revision)
{
    f->compacted = revision > f->compacted ? revision : f->compacted;
    f->revision = revision > f->revision ? revision : f->revision;
}

static bool read_meta(void *context, struct slice key, struct slice value)
{
    struct etcdfile *f = context;
    struct etcdfile_change c;

    if (slice_is(key, "storageVersion")) {
        return check_version(f, value);
    }
    /* Pawl never writes this key, but etcd's restore does. */
    if (slice_is(key, "consistent_index")) {
        f->is_of_pawl = false;
    }
    /*
     * A compaction that has only begun counts as finished, because some of its
     * rows are gone.
     */
    if (slice_is(key, ETCDFILE_COMPACTED) ||
        slice_is(key, ETCDFILE_COMPACTING)) {
        if (!parse_revision(value, &c)) {
            return false;
        }
        raise_compacted(f, c.revision);
    }
    return true;
}

static bool read_marks(void *context, struct slice key, struct slice value)
{
    struct etcdfile *f = context;

    if (slice_is(key, ETCDFILE_FORMAT) &&
        !slice_is(value, ETCDFILE_FORMAT_NOW)) {
        return fail(f, "the file was written by a newer version of pawl");
    }
    f->is_stale |= slice_is(key, ETCDFILE_STALE);
    return !slice_is(key, ETCDFILE_CLUSTER_ID) ||
           etcdfile_take_number(&value, (int64_t *)&f->cluster_id);
}

/* ---- the file ------------------------------------------------------------ */

static bool check_hash(struct etcdfile *f, struct slice database)
{
    uint8_t digest[EVP_MAX_MD_SIZE];

    if (EVP_Digest(database.data, database.size, digest, nullptr, EVP_sha256(),
                   nullptr) != 1) {
        return fail(f, "cannot verify the file: SHA-256 is not available");
    }
    f->hash =
        (struct slice){database.data + database.size, ETCDFILE_HASH_BYTES};
    return memcmp(digest, f->hash.data, f->hash.size) == 0 ||
           fail(f, "the file is corrupt: SHA-256 mismatch");
}

static bool check(struct etcdfile *f)
{
    size_t rest = f->bytes.size % SECTOR_BYTES;
    struct slice database = {f->bytes.data, f->bytes.size - rest};

    if (!bolt_has_magic(f->bytes)) {
        return fail(f, "the file is not a pawl backup or an etcd snapshot");
    }
    if (rest != 0 && rest != ETCDFILE_HASH_BYTES) {
        return fail(f, "the file is corrupt: unexpected end of file");
    }
    if (!bolt_open(&f->bolt, database)) {
        return fail(f, "the file is corrupt: %s", f->bolt.error);
    }
    /* read_meta() clears this if etcd has opened the file. */
    f->is_of_pawl = true;
    return (rest == 0 || check_hash(f, database)) &&
           etcdfile_each(f, BUCKET_META, read_meta, f) &&
           etcdfile_each(f, BUCKET_CLUSTER, read_cluster, f) &&
           (!f->is_of_pawl || etcdfile_each(f, BUCKET_PAWL, read_marks, f));
}

/* A failed read of a mapped file is reported only by SIGBUS. */
static void on_failed_read(int signal_number)
{
    static const char text[] =
        "Error: cannot read the backup: the disk failed, or the file was "
        "truncated while being read\n";
    ssize_t n = write(STDERR_FILENO, text, sizeof(text) - 1);

    (void)signal_number;
    (void)n; /* ignore a failed write: the exit status reports the error too */
    _exit(1);
}

static bool map_descriptor(struct etcdfile *f, int fd)
{
    struct stat st;
    void *data;

    if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode)) {
        return fail(f, "not a regular file");
    }
    /*
     * A running etcd holds this lock. This process keeps it while the file is
     * mapped.
     */
    if (flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        return fail(f,
                    "the file is in use; stop etcd, or use a snapshot instead");
    }
    if (st.st_size == 0) {
        return fail(f, "the file is empty");
    }
    data = mmap(nullptr, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
    if (data == MAP_FAILED) {
        return fail(f, "cannot read the file: %s", strerror(errno));
    }
    f->bytes = (struct slice){data, (size_t)st.st_size};
    f->is_mapped = true;
    (void)sigaction(SIGBUS, &(struct sigaction){.sa_handler = on_failed_read},
                    &f->previous_action); /* fails only for an invalid signal */
    return true;
}

static bool map(struct etcdfile *f, const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    bool ok;

    *f = (struct etcdfile){.revision = 1, .compacted = -1};
    if (fd < 0) {
        return fail(f, "cannot open the file: %s", strerror(errno));
    }
    ok = map_descriptor(f, fd);
    close(fd);
    return ok;
}

bool etcdfile_open(struct etcdfile *f, const char *path)
{
    return map(f, path) && check(f);
}

bool etcdfile_open_bytes(struct etcdfile *f, struct slice bytes)
{
    *f = (struct etcdfile){.bytes = bytes, .revision = 1, .compacted = -1};
    return check(f);
}

void etcdfile_close(struct etcdfile *f)
{
    if (f->is_mapped) {
        /* An error does not matter, because nothing was written. */
        (void)munmap((void *)f->bytes.data, f->bytes.size);
        (void)sigaction(SIGBUS, &f->previous_action, nullptr); /* cannot fail */
        f->is_mapped = false;
    }
}

static bool read_last_key(void *context, struct slice key, struct slice value)
{
    struct etcdfile *f = context;
    struct etcdfile_change c;

    (void)value;
    if (!parse_revision(key, &c)) {
        return false;
    }
    f->revision = c.revision > f->revision ? c.revision : f->revision;
    return true;
}

struct etcdfile_origin etcdfile_peek(const char *path)
{
    struct etcdfile f;
    bool ok = map(&f, path) && bolt_open(&f.bolt, f.bytes) &&
              etcdfile_each(&f, BUCKET_META, read_meta, &f) &&
              etcdfile_each(&f, BUCKET_PAWL, read_marks, &f) &&
              bolt_last(&f.bolt, etcdfile_buckets[BUCKET_KEY], read_last_key,
                        &f) == BOLT_OK;

    etcdfile_close(&f);
    return ok ? (struct etcdfile_origin){f.revision, f.cluster_id}
              : (struct etcdfile_origin){};
}

/* ---- changes ------------------------------------------------------------- */

struct changes {
    struct etcdfile *file;
    etcdfile_visit *visit;
    void *context;
    struct arena arena; /* memory for decoding one row */
};

static bool is_valid_put(const struct etcdfile_change *c)
{
    const Mvccpb__KeyValue *p = c->pair;

    return p->mod_revision == c->revision && p->version > 0 &&
           p->version <= REVISION_MAX && p->create_revision > 0 &&
           p->create_revision <= c->revision;
}

static bool read_change(void *context, struct slice key, struct slice value)
{
    struct changes *walk = context;
    struct etcdfile *f = walk->file;
    struct etcdfile_change c;

    if (!parse_revision(key, &c)) {
        return false;
    }
    if (value.size == 0) { /* a marker from etcdutl --bump-revision */
        raise_compacted(f, c.revision);
        return true;
    }
    /* Without a hash, a gap in the revisions is the only sign of a lost row. */
    if (f->hash.size == 0 && c.revision > f->revision + 1) {
        return fail(f, "the file is corrupt: revision %" PRId64 " is missing",
                    f->revision + 1);
    }
    arena_reset(&walk->arena);
    c.pair = mvccpb__key_value__unpack(&walk->arena.allocator, value.size,
                                       value.data);
    if (c.pair == nullptr || c.pair->key.len == 0) {
        return false;
    }
    if (!c.deleted && !is_valid_put(&c)) {
        return fail(f,
                    "the file is corrupt: the put at revision %" PRId64
                    " has inconsistent metadata: create_revision %" PRId64
                    ", mod_revision %" PRId64 ", version %" PRId64,
                    c.revision, c.pair->create_revision, c.pair->mod_revision,
                    c.pair->version);
    }
    f->revision = c.revision > f->revision ? c.revision : f->revision;
    walk->visit(walk->context, &c);
    return true;
}

bool etcdfile_each_change(struct etcdfile *f, etcdfile_visit *visit,
                          void *context)
{
    struct changes walk = {.file = f, .visit = visit, .context = context};
    bool ok;

    arena_init(&walk.arena);
    ok = etcdfile_each(f, BUCKET_KEY, read_change, &walk);
    arena_release(&walk.arena);
    return ok;
}
