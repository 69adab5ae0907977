/*
 * disk.c - the simulated disk: files in memory, and the VFS that SQLite uses.
 * inspect.c reads and corrupts the files.
 */
#include "tests/sim/disk/disk.h"

#include <stdio.h>
#include <string.h>

#include <sqlite3.h>

#include "tests/sim/disk/internal.h"

/* ---- bytes --------------------------------------------------------------- */

void disk_bytes_resize(struct bytes *b, size_t size)
{
    if (size > b->capacity) {
        b->capacity = size + size / 2;
        b->data = raft_mem_realloc(b->data, b->capacity, 1);
    }
    if (size > b->size) {
        memset(b->data + b->size, 0, size - b->size);
    }
    b->size = size;
}

void disk_bytes_put(struct bytes *b, size_t offset, const void *data,
                    size_t size)
{
    if (size == 0) {
        return;
    }
    if (offset + size > b->size) {
        disk_bytes_resize(b, offset + size);
    }
    memcpy(b->data + offset, data, size);
}

static void bytes_copy(struct bytes *to, const struct bytes *from)
{
    disk_bytes_resize(to, 0);
    disk_bytes_put(to, 0, from->data, from->size);
}

/* ---- names and files ----------------------------------------------------- */

static struct name *find_name(const struct disk *d, const char *text)
{
    for (size_t i = 0; i < NAMES_MAX; i++) {
        if (d->names[i].text[0] == text[0] &&
            strcmp(d->names[i].text, text) == 0) {
            return (struct name *)&d->names[i];
        }
    }
    return nullptr;
}

struct file *disk_find_file(const struct disk *d, const char *name)
{
    const struct name *n = find_name(d, name);

    return n != nullptr ? n->seen : nullptr;
}

/* Find or create the name, which may have no file. */
static struct name *take_name(struct disk *d, const char *text)
{
    struct name *n = find_name(d, text);

    if (n == nullptr) {
        n = find_name(d, "");
        ASSERT(n != nullptr && strlen(text) < sizeof n->text);
        memcpy(n->text, text, strlen(text) + 1);
    }
    return n;
}

static struct file *new_file(struct disk *d)
{
    struct file *f = raft_mem_alloc(1, sizeof *f);

    f->next = d->files;
    d->files = f;
    return f;
}

static void add_renaming(struct disk *d, const struct renaming *r)
{
    if (d->n_renamings == d->renamings_capacity) {
        d->renamings_capacity = 2 * d->renamings_capacity + 8;
        d->renamings = raft_mem_realloc(d->renamings, d->renamings_capacity,
                                        sizeof *d->renamings);
    }
    d->renamings[d->n_renamings++] = *r;
}

/* Change one name, or two at once. second may be NULL. */
static void set_names(struct disk *d, struct name *first, struct file *file,
                      struct name *second, struct file *second_file)
{
    struct renaming r = {{first, second}, {file, second_file}};

    add_renaming(d, &r);
    first->seen = file;
    if (second != nullptr) {
        second->seen = second_file;
    }
}

static struct file *create_file(struct disk *d, const char *text)
{
    struct name *n = take_name(d, text);

    set_names(d, n, new_file(d), nullptr, nullptr);
    n->seen->is_log = strcmp(text, "raft.db") == 0;
    return n->seen;
}

static void add_change(struct file *f, size_t offset, const void *data,
                       size_t size)
{
    struct change c = {.offset = offset, .size = size};

    if (data != nullptr) {
        c.data = raft_mem_alloc(size, 1);
        memcpy(c.data, data, size);
    }
    if (f->n_changes == f->changes_capacity) {
        f->changes_capacity =
            f->changes_capacity == 0 ? 64 : 2 * f->changes_capacity;
        f->changes = raft_mem_realloc(f->changes, f->changes_capacity,
                                      sizeof *f->changes);
    }
    f->changes[f->n_changes++] = c;
}

static void drop_changes(struct file *f)
{
    for (size_t i = 0; i < f->n_changes; i++) {
        raft_mem_free(f->changes[i].data);
    }
    f->n_changes = 0;
}

/*
 * Remember the durable storage's content in this range, before a write replaces
 * it.
 */
static void remember(struct file *f, size_t offset, size_t size)
{
    struct overwritten *o = &f->overwritten[f->n_overwritten % REMEMBERED_MAX];

    raft_mem_free(o->data);
    *o = (struct overwritten){offset, size, raft_mem_alloc(size, 1)};
    memset(o->data, 0, size);
    if (offset < f->durable.size) {
        size_t here = f->durable.size - offset;

        memcpy(o->data, f->durable.data + offset, here < size ? here : size);
    }
    f->n_overwritten++;
}

/* The probability that unsynced data reaches the durable storage. */
struct chance {
    unsigned percent; /* of the sectors */
    /* If set, every truncation is durable, whatever the percentage. */
    bool keeps_size;
};

static void settle_change(struct disk *d, struct file *f,
                          const struct change *c, struct chance chance)
{
    size_t at = c->offset;

    if (c->data == nullptr) {
        if (rng_below(&d->rng, 100) < chance.percent || chance.keeps_size) {
            disk_bytes_resize(&f->durable, c->size);
        }
        return;
    }
    while (at < c->offset + c->size) {
        size_t end = (at / d->sector_size + 1) * d->sector_size;

        if (end > c->offset + c->size) {
            end = c->offset + c->size;
        }
        if (rng_below(&d->rng, 100) < chance.percent) {
            if (d->remembers) {
                remember(f, at, end - at);
            }
            disk_bytes_put(&f->durable, at, c->data + (at - c->offset),
                           end - at);
        }
        at = end;
    }
}

static void settle_file(struct disk *d, struct file *f, struct chance chance)
{
    for (size_t i = 0; i < f->n_changes; i++) {
        settle_change(d, f, &f->changes[i], chance);
    }
    drop_changes(f);
}

static bool is_in_use(const struct disk *d, const struct file *f)
{
    for (size_t i = 0; i < NAMES_MAX; i++) {
        if (d->names[i].seen == f || d->names[i].durable == f) {
            return true;
        }
    }
    for (size_t i = 0; i < d->n_renamings; i++) {
        if (d->renamings[i].files[0] == f || d->renamings[i].files[1] == f) {
            return true;
        }
    }
    return f->handles != nullptr;
}

static void free_file(struct file *f)
{
    drop_changes(f);
    raft_mem_free(f->changes);
    for (size_t i = 0; i < REMEMBERED_MAX; i++) {
        raft_mem_free(f->overwritten[i].data);
    }
    raft_mem_free(f->seen.data);
    raft_mem_free(f->durable.data);
    raft_mem_free(f);
}

static void free_unused(struct disk *d)
{
    struct file **p = &d->files;

    while (*p != nullptr) {
        struct file *f = *p;

        if (is_in_use(d, f)) {
            p = &f->next;
        } else {
            *p = f->next;
            free_file(f);
        }
    }
}

static void settle_names(const struct renaming *r)
{
    for (size_t i = 0; i < 2 && r->names[i] != nullptr; i++) {
        r->names[i]->durable = r->files[i];
    }
}

static size_t length_of_directory(const char *name)
{
    const char *slash = strrchr(name, '/');

    return slash != nullptr ? (size_t)(slash - name) : 0;
}

static bool is_in_same_directory(const struct name *n, const char *name)
{
    size_t length = length_of_directory(name);

    return n != nullptr && length_of_directory(n->text) == length &&
           strncmp(n->text, name, length) == 0;
}

/* Sync the directory that contains the named file. */
static void sync_directory(struct disk *d, const char *name)
{
    size_t n = 0;

    for (size_t i = 0; i < d->n_renamings; i++) {
        struct renaming r = d->renamings[i];

        if (is_in_same_directory(r.names[0], name) ||
            is_in_same_directory(r.names[1], name)) {
            settle_names(&r);
        } else {
            d->renamings[n++] = r;
        }
    }
    d->n_renamings = n;
    free_unused(d);
}

/*
 * The share of unsynced sectors that survive a crash. All and none are special
 * cases, so they are drawn often.
 */
static unsigned draw_percent(struct disk *d)
{
    switch (rng_below(&d->rng, 4)) {
    case 0:
        return 0;
    case 1:
        return 100;
    default:
        return (unsigned)rng_below(&d->rng, 101);
    }
}

static void cut_power(struct disk *d, bool lose_all)
{
    for (size_t i = 0; i < d->n_renamings; i++) {
        if (!lose_all && rng_below(&d->rng, 2)) {
            settle_names(&d->renamings[i]);
        }
    }
    d->n_renamings = 0;
    for (size_t i = 0; i < NAMES_MAX; i++) {
        d->names[i].seen = d->names[i].durable;
    }
    free_unused(d);
    for (struct file *f = d->files; f != nullptr; f = f->next) {
        settle_file(d, f,
                    (struct chance){lose_all ? 0 : draw_percent(d), false});
        bytes_copy(&f->seen, &f->durable);
    }
}

/* ---- space --------------------------------------------------------------- */

void disk_set_capacity(struct disk *d, uint64_t bytes)
{
    d->capacity = bytes;
}

uint64_t disk_capacity(const struct disk *d)
{
    return d->capacity;
}

void disk_set_ballast(struct disk *d, uint64_t bytes)
{
    d->ballast = bytes;
}

/* A file without a name keeps its space while it is open. */
uint64_t disk_free_bytes(const struct disk *d)
{
    uint64_t used = d->ballast;

    for (const struct file *f = d->files; f != nullptr; f = f->next) {
        bool is_there = f->handles != nullptr;

        for (size_t i = 0; !is_there && i < NAMES_MAX; i++) {
            is_there = d->names[i].seen == f;
        }
        used += is_there ? f->seen.size : 0;
    }
    return d->capacity > used ? d->capacity - used : 0;
}

/* ---- faults -------------------------------------------------------------- */

static bool happens(struct disk *d, uint32_t chance)
{
    return chance > 0 && rng_below(&d->rng, 1000000) < chance;
}

/* The result of an operation of this kind: SQLITE_OK, or the injected error. */
static int fault_of(struct disk *d, enum disk_operation kind, uint32_t chance,
                    int code)
{
    d->n_operations++;
    if (d->stopping && !d->stopped && d->stop_in-- == 0) {
        d->stopped = true;
    }
    if (d->stopped) {
        return code;
    }
    if ((d->fail_kinds & kind) && d->fail_in > 0 && --d->fail_in == 0) {
        d->n_errors++;
        return d->fail_code;
    }
    if (happens(d, chance)) {
        d->n_errors++;
        return code;
    }
    return SQLITE_OK;
}

/* ---- the methods of a file ----------------------------------------------- */

static int shm_unmap(sqlite3_file *base, int delete)
{
    struct handle *h = (struct handle *)base;

    (void)delete; /* shared memory is not a file here */
    h->has_shm = false;
    h->shm_shared = h->shm_exclusive = 0;
    for (const struct handle *o = h->file->handles; o != nullptr; o = o->next) {
        if (o->has_shm) {
            return SQLITE_OK;
        }
    }
    for (size_t i = 0; i < SHM_REGIONS_MAX; i++) {
        raft_mem_free(h->file->shm[i]);
        h->file->shm[i] = nullptr;
    }
    return SQLITE_OK;
}

static int file_close(sqlite3_file *base)
{
    struct handle *h = (struct handle *)base;

    struct handle **p = &h->file->handles;

    shm_unmap(base, 0);
    while (*p != h) {
        p = &(*p)->next;
    }
    *p = h->next;
    h->disk->n_open--;
    if (h->file->handles == nullptr) {
        free_unused(h->disk); /* its name may be gone */
    }
    return SQLITE_OK;
}

static int file_read(sqlite3_file *base, void *to, int n, sqlite3_int64 at)
{
    struct handle *h = (struct handle *)base;
    const struct bytes *b = &h->file->seen;
    size_t size = (size_t)n, offset = (size_t)at;
    size_t here = offset >= b->size ? 0 : b->size - offset;
    int rc = fault_of(h->disk, DISK_READ, h->disk->faults.read_error,
                      SQLITE_IOERR_READ);

    if (rc != SQLITE_OK) {
        return rc;
    }
    here = here < size ? here : size;
    if (here > 0) {
        memcpy(to, b->data + offset, here);
    }
    memset((uint8_t *)to + here, 0, size - here);
    return here == size ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
}

/* A failed write may have written some whole sectors. Returns their size. */
static size_t size_of_rejected(struct disk *d, size_t offset, size_t size)
{
    size_t end = offset + rng_below(&d->rng, size + 1);

    end -= end % d->sector_size;
    return end > offset ? end - offset : 0;
}

static int file_write(sqlite3_file *base, const void *data, int n,
                      sqlite3_int64 at)
{
    struct handle *h = (struct handle *)base;
    struct disk *d = h->disk;
    size_t size = (size_t)n, offset = (size_t)at;
    bool grows = offset + size > h->file->seen.size;
    int rc = fault_of(d, DISK_WRITE, d->faults.write_error, SQLITE_IOERR_WRITE);

    if (rc == SQLITE_OK && grows && d->capacity > 0 &&
        offset + size - h->file->seen.size > disk_free_bytes(d)) {
        return SQLITE_FULL;
    }
    if (rc == SQLITE_OK && grows && happens(d, d->faults.full)) {
        d->n_errors++;
        rc = SQLITE_FULL;
    }
    if (rc != SQLITE_OK) {
        size = d->stopped ? 0 : size_of_rejected(d, offset, size);
    }
    if (size > 0) {
        disk_bytes_put(&h->file->seen, offset, data, size);
        add_change(h->file, offset, data, size);
    }
    return rc;
}

static int file_truncate(sqlite3_file *base, sqlite3_int64 size)
{
    struct handle *h = (struct handle *)base;
    int rc = fault_of(h->disk, DISK_TRUNCATE, h->disk->faults.write_error,
                      SQLITE_IOERR_TRUNCATE);

    if (rc == SQLITE_OK) {
        disk_bytes_resize(&h->file->seen, (size_t)size);
        add_change(h->file, 0, nullptr, (size_t)size);
    }
    return rc;
}

static int file_sync(sqlite3_file *base, int flags)
{
    struct handle *h = (struct handle *)base;
    struct disk *d = h->disk;
    int rc = fault_of(d, DISK_SYNC, d->faults.sync_error, SQLITE_IOERR_FSYNC);

    (void)flags;
    if (d->stopped) {
        return rc;
    }
    if (rc != SQLITE_OK) {
        /*
         * A file system whose journal cannot be written stops permanently. If
         * it continues, only data was lost.
         */
        settle_file(d, h->file, (struct chance){draw_percent(d), true});
        if (rng_below(&d->rng, 2)) { /* some file systems forget the rest */
            bytes_copy(&h->file->seen, &h->file->durable);
        }
        return rc;
    }
    settle_file(d, h->file, (struct chance){100, true});
    if (h->syncs_directory) { /* as in SQLite's own VFS */
        sync_directory(d, h->name);
        h->syncs_directory = false;
    }
    return SQLITE_OK;
}

static int file_size(sqlite3_file *base, sqlite3_int64 *size)
{
    struct handle *h = (struct handle *)base;
    int rc = fault_of(h->disk, DISK_SIZE, 0, SQLITE_IOERR_FSTAT);

    *size = (sqlite3_int64)h->file->seen.size;
    return rc;
}

/*
 * SQLite's lock rules, among the handles of one file: many may read, one may be
 * about to write, and a writer excludes all others.
 */
static bool lock_conflicts(const struct handle *h, int lock)
{
    for (const struct handle *o = h->file->handles; o != nullptr; o = o->next) {
        if (o == h) {
            continue;
        }
        if ((lock == SQLITE_LOCK_SHARED && o->lock >= SQLITE_LOCK_PENDING) ||
            (lock >= SQLITE_LOCK_RESERVED && o->lock >= SQLITE_LOCK_RESERVED) ||
            (lock == SQLITE_LOCK_EXCLUSIVE && o->lock >= SQLITE_LOCK_SHARED)) {
            return true;
        }
    }
    return false;
}

static int file_lock(sqlite3_file *base, int lock)
{
    struct handle *h = (struct handle *)base;
    int rc = fault_of(h->disk, DISK_LOCK, 0, SQLITE_IOERR_LOCK);

    if (rc != SQLITE_OK) {
        return rc;
    }
    if (lock > h->lock && lock_conflicts(h, lock)) {
        return SQLITE_BUSY;
    }
    h->lock = lock > h->lock ? lock : h->lock;
    return SQLITE_OK;
}

static int file_unlock(sqlite3_file *base, int lock)
{
    ((struct handle *)base)->lock = lock;
    return SQLITE_OK;
}

static int file_check_reserved(sqlite3_file *base, int *out)
{
    const struct handle *h = (const struct handle *)base;

    *out = 0;
    for (const struct handle *o = h->file->handles; o != nullptr; o = o->next) {
        *out |= o->lock >= SQLITE_LOCK_RESERVED;
    }
    return SQLITE_OK;
}

/* ---- shared memory ------------------------------------------------------- */

/*
 * Shared memory exists while a handle maps it; after a crash it is created
 * again.
 */

static int shm_map(sqlite3_file *base, int region, int size, int extend,
                   void volatile **out)
{
    struct handle *h = (struct handle *)base;
    struct file *f = h->file;

    *out = nullptr;
    if (h->disk->stopped) {
        return SQLITE_IOERR_SHMMAP;
    }
    /* raft.db has one connection, which must not use shared memory (G1). */
    ASSERT(region < SHM_REGIONS_MAX && !f->is_log);
    h->has_shm = true;
    if (f->shm[region] == nullptr && extend) {
        f->shm[region] = raft_mem_alloc((size_t)size, 1);
    }
    *out = f->shm[region];
    return SQLITE_OK;
}

static int shm_lock(sqlite3_file *base, int offset, int n, int flags)
{
    struct handle *h = (struct handle *)base;
    uint8_t mask = (uint8_t)(((1u << n) - 1) << offset);

    if (flags & SQLITE_SHM_UNLOCK) {
        h->shm_shared &= (uint8_t)~mask;
        h->shm_exclusive &= (uint8_t)~mask;
        return SQLITE_OK;
    }
    for (const struct handle *o = h->file->handles; o != nullptr; o = o->next) {
        if (o != h &&
            ((o->shm_exclusive & mask) ||
             ((flags & SQLITE_SHM_EXCLUSIVE) && (o->shm_shared & mask)))) {
            return SQLITE_BUSY;
        }
    }
    if (flags & SQLITE_SHM_EXCLUSIVE) {
        h->shm_exclusive |= mask;
    } else {
        h->shm_shared |= mask;
    }
    return SQLITE_OK;
}

static void shm_barrier(sqlite3_file *base)
{
    (void)base; /* one thread */
}

static int file_control(sqlite3_file *base, int which, void *arg)
{
    struct handle *h = (struct handle *)base;
    int *value = arg;

    if (which == SQLITE_FCNTL_PERSIST_WAL) {
        if (*value >= 0) {
            h->persist_wal = *value;
        }
        *value = h->persist_wal;
        return SQLITE_OK;
    }
    return SQLITE_NOTFOUND;
}

static int file_sector_size(sqlite3_file *base)
{
    return (int)((struct handle *)base)->disk->sector_size;
}

static int file_characteristics(sqlite3_file *base)
{
    (void)base;
    return SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

static const sqlite3_io_methods METHODS = {
    .iVersion = 2,
    .xClose = file_close,
    .xRead = file_read,
    .xWrite = file_write,
    .xTruncate = file_truncate,
    .xSync = file_sync,
    .xFileSize = file_size,
    .xLock = file_lock,
    .xUnlock = file_unlock,
    .xCheckReservedLock = file_check_reserved,
    .xFileControl = file_control,
    .xSectorSize = file_sector_size,
    .xDeviceCharacteristics = file_characteristics,
    .xShmMap = shm_map,
    .xShmLock = shm_lock,
    .xShmBarrier = shm_barrier,
    .xShmUnmap = shm_unmap,
};

/* ---- the methods of the VFS ---------------------------------------------- */

static int vfs_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *base,
                    int flags, int *out_flags)
{
    struct disk *d = vfs->pAppData;
    struct handle *h = (struct handle *)base;
    struct file *f = disk_find_file(d, name);
    int rc = fault_of(d, DISK_OPEN, 0, SQLITE_CANTOPEN);

    h->base.pMethods = nullptr;
    if (rc != SQLITE_OK) {
        return rc;
    }
    if (f == nullptr) {
        if (!(flags & SQLITE_OPEN_CREATE)) {
            return SQLITE_CANTOPEN;
        }
        f = create_file(d, name);
    }
    *h = (struct handle){.base.pMethods = &METHODS, .disk = d, .file = f};
    memcpy(h->name, name, strlen(name) + 1);
    h->is_database = (flags & SQLITE_OPEN_MAIN_DB) != 0;
    h->syncs_directory = !h->is_database && (flags & SQLITE_OPEN_CREATE) != 0;
    h->next = f->handles;
    f->handles = h;
    d->n_open++;
    if (out_flags != nullptr) {
        *out_flags = flags;
    }
    return SQLITE_OK;
}

static int vfs_delete(sqlite3_vfs *vfs, const char *name, int sync_dir)
{
    struct disk *d = vfs->pAppData;
    struct name *n = find_name(d, name);
    int rc = fault_of(d, DISK_DELETE, 0, SQLITE_IOERR_DELETE);

    if (rc != SQLITE_OK) {
        return rc;
    }
    if (n == nullptr || n->seen == nullptr) {
        return SQLITE_IOERR_DELETE_NOENT;
    }
    set_names(d, n, nullptr, nullptr, nullptr);
    if (sync_dir) {
        sync_directory(d, name);
    }
    return SQLITE_OK;
}

static int vfs_access(sqlite3_vfs *vfs, const char *name, int flags, int *out)
{
    struct disk *d = vfs->pAppData;
    const struct file *f = disk_find_file(d, name);
    int rc = fault_of(d, DISK_ACCESS, 0, SQLITE_IOERR_ACCESS);

    *out = f != nullptr;
    if (flags == SQLITE_ACCESS_EXISTS && *out && f->seen.size == 0) {
        *out = 0; /* as in SQLite's own VFS, an empty file does not exist */
    }
    return rc;
}

static int vfs_full_pathname(sqlite3_vfs *vfs, const char *name, int n,
                             char *out)
{
    (void)vfs;
    (void)snprintf(out, (size_t)n, "%s", name);
    return SQLITE_OK;
}

static int vfs_randomness(sqlite3_vfs *vfs, int n, char *out)
{
    struct disk *d = vfs->pAppData;

    for (int i = 0; i < n; i++) {
        out[i] = (char)rng_next(&d->rng);
    }
    return n;
}

static int vfs_sleep(sqlite3_vfs *vfs, int us)
{
    (void)vfs;
    return us;
}

static int vfs_current_time(sqlite3_vfs *vfs, double *out)
{
    (void)vfs;
    *out = 2460000.5;
    return SQLITE_OK;
}

static int vfs_last_error(sqlite3_vfs *vfs, int n, char *out)
{
    (void)vfs;
    (void)n;
    (void)out;
    return 0;
}

/* ---- creating and freeing ------------------------------------------------ */

struct disk *disk_new(uint64_t seed, size_t sector_size)
{
    struct disk *d = raft_mem_alloc(1, sizeof *d);

    rng_init(&d->rng, seed);
    d->sector_size = sector_size;
    (void)snprintf(d->vfs_name, sizeof d->vfs_name, "sim-%p", (void *)d);
    d->vfs = (sqlite3_vfs){
        .iVersion = 1,
        .szOsFile = sizeof(struct handle),
        .mxPathname = NAME_MAX_SIZE,
        .zName = d->vfs_name,
        .pAppData = d,
        .xOpen = vfs_open,
        .xDelete = vfs_delete,
        .xAccess = vfs_access,
        .xFullPathname = vfs_full_pathname,
        .xRandomness = vfs_randomness,
        .xSleep = vfs_sleep,
        .xCurrentTime = vfs_current_time,
        .xGetLastError = vfs_last_error,
    };
    ASSERT(sqlite3_vfs_register(&d->vfs, 0) == SQLITE_OK);
    return d;
}

void disk_free(struct disk *d)
{
    if (d == nullptr) {
        return;
    }
    ASSERT(d->n_open == 0);
    (void)sqlite3_vfs_unregister(&d->vfs); /* never fails */
    while (d->files != nullptr) {
        struct file *f = d->files;

        d->files = f->next;
        free_file(f);
    }
    raft_mem_free(d->renamings);
    raft_mem_free(d);
}

const char *disk_vfs(const struct disk *d)
{
    return d->vfs_name;
}

int disk_handle_size(void)
{
    return (int)sizeof(struct handle);
}

/* Return the file in the copy that corresponds to f. */
static struct file *counterpart_of(struct disk *copy, const struct disk *d,
                                   const struct file *f)
{
    struct file *counterpart = copy->files;

    if (f == nullptr) {
        return nullptr;
    }
    for (const struct file *g = d->files; g != f; g = g->next) {
        ASSERT(g != nullptr && counterpart != nullptr); /* f is one of d's */
        counterpart = counterpart->next;
    }
    return counterpart;
}

static void clone_file(struct file *to, const struct file *from)
{
    to->is_log = from->is_log;
    bytes_copy(&to->seen, &from->seen);
    bytes_copy(&to->durable, &from->durable);
    for (size_t k = 0; k < from->n_changes; k++) {
        add_change(to, from->changes[k].offset, from->changes[k].data,
                   from->changes[k].size);
    }
}

struct disk *disk_clone(const struct disk *d, uint64_t seed)
{
    struct disk *copy = disk_new(seed, d->sector_size);
    struct file *to;

    ASSERT(d->n_open == 0);
    for (const struct file *f = d->files; f != nullptr; f = f->next) {
        (void)new_file(copy); /* this only adds it to the list */
    }
    to = copy->files;
    for (const struct file *f = d->files; f != nullptr; f = f->next) {
        clone_file(to, f);
        to = to->next;
    }
    for (size_t i = 0; i < NAMES_MAX; i++) {
        copy->names[i] = d->names[i];
        copy->names[i].seen = counterpart_of(copy, d, d->names[i].seen);
        copy->names[i].durable = counterpart_of(copy, d, d->names[i].durable);
    }
    for (size_t i = 0; i < d->n_renamings; i++) {
        struct renaming r = d->renamings[i];

        for (size_t k = 0; k < 2 && r.names[k] != nullptr; k++) {
            r.names[k] = &copy->names[r.names[k] - d->names];
            r.files[k] = counterpart_of(copy, d, r.files[k]);
        }
        add_renaming(copy, &r);
    }
    return copy;
}

int disk_rename(struct disk *d, const char *from, const char *to)
{
    int rc =
        fault_of(d, DISK_RENAME, d->faults.write_error, SQLITE_IOERR_WRITE);
    struct file *f = disk_find_file(d, from);

    if (rc != SQLITE_OK) {
        return rc;
    }
    if (f == nullptr) {
        return SQLITE_CANTOPEN;
    }
    set_names(d, take_name(d, from), nullptr, take_name(d, to), f);
    return SQLITE_OK;
}

int disk_sync_directory(struct disk *d, const char *name)
{
    int rc =
        fault_of(d, DISK_SYNC, d->faults.sync_error, SQLITE_IOERR_DIR_FSYNC);

    if (rc == SQLITE_OK) {
        sync_directory(d, name);
    }
    return rc;
}

void disk_set_faults(struct disk *d, const struct disk_faults *faults)
{
    d->faults = *faults;
}

bool disk_can_be_full(const struct disk *d)
{
    return d->capacity > 0 || d->faults.full > 0;
}

void disk_fail_operation(struct disk *d, unsigned kinds, uint64_t n, int code)
{
    d->fail_kinds = kinds;
    d->fail_in = n;
    d->fail_code = code;
}

void disk_stop_at(struct disk *d, uint64_t n)
{
    d->stopping = true;
    d->stop_in = n - 1;
}

bool disk_stopped(const struct disk *d)
{
    return d->stopped;
}

void disk_cancel_stop(struct disk *d)
{
    ASSERT(!d->stopped);
    d->stopping = false;
}

uint64_t disk_operations(const struct disk *d)
{
    return d->n_operations;
}

uint64_t disk_errors(const struct disk *d)
{
    return d->n_errors;
}

static void start_again(struct disk *d)
{
    ASSERT(d->n_open == 0);
    d->stopping = d->stopped = false;
    d->fail_in = 0;
}

void disk_restart(struct disk *d, bool power_failure)
{
    start_again(d);
    if (power_failure) {
        cut_power(d, false);
    }
}

void disk_restart_and_lose_all(struct disk *d)
{
    start_again(d);
    cut_power(d, true);
}
