/* inspect.c - reads and corrupts the files of a simulated disk. */
#include <string.h>

#include "tests/sim/disk/internal.h"

const char *disk_file_name(const struct disk *d, size_t i)
{
    for (size_t k = 0; k < NAMES_MAX; k++) {
        if (d->names[k].seen != nullptr && i-- == 0) {
            return d->names[k].text;
        }
    }
    return nullptr;
}

bool disk_has_many_files(const struct disk *d)
{
    return disk_file_name(d, NAMES_MAX / 2) != nullptr;
}

long disk_file_size(const struct disk *d, const char *name)
{
    const struct file *f = disk_find_file(d, name);

    return f == nullptr ? -1 : (long)f->seen.size;
}

const uint8_t *disk_file_bytes(const struct disk *d, const char *name)
{
    const struct file *f = disk_find_file(d, name);

    return f == nullptr ? nullptr : f->seen.data;
}

size_t disk_unsynced(const struct disk *d, const char *name)
{
    const struct file *f = disk_find_file(d, name);
    size_t n = 0;

    for (size_t i = 0; f != nullptr && i < f->n_changes; i++) {
        n += f->changes[i].data == nullptr ? 1 : f->changes[i].size;
    }
    return n;
}

void disk_put_bytes(struct disk *d, const char *name, size_t offset,
                    const void *bytes, size_t size)
{
    struct file *f = disk_find_file(d, name);

    ASSERT(f != nullptr && f->n_changes == 0);
    disk_bytes_put(&f->seen, offset, bytes, size);
    disk_bytes_put(&f->durable, offset, bytes, size);
}

void disk_flip_bit(struct disk *d, const char *name, size_t offset,
                   unsigned bit)
{
    struct file *f = disk_find_file(d, name);
    uint8_t byte;

    ASSERT(f != nullptr && offset < f->seen.size);
    byte = (uint8_t)(f->seen.data[offset] ^ (1u << bit));
    disk_put_bytes(d, name, offset, &byte, 1);
}

void disk_remember(struct disk *d)
{
    d->remembers = true;
}

static size_t n_remembered(const struct file *f)
{
    return f->n_overwritten < REMEMBERED_MAX ? f->n_overwritten
                                             : REMEMBERED_MAX;
}

size_t disk_n_overwritten(const struct disk *d, const char *name)
{
    const struct file *f = disk_find_file(d, name);

    return f == nullptr ? 0 : n_remembered(f);
}

static const struct overwritten *overwritten_at(const struct file *f, size_t i)
{
    return &f->overwritten[(f->n_overwritten - n_remembered(f) + i) %
                           REMEMBERED_MAX];
}

void disk_overwritten(const struct disk *d, const char *name, size_t i,
                      size_t *offset, size_t *size)
{
    const struct overwritten *o = overwritten_at(disk_find_file(d, name), i);

    *offset = o->offset;
    *size = o->size;
}

bool disk_take_back(struct disk *d, const char *name, size_t i)
{
    struct file *f = disk_find_file(d, name);
    struct overwritten o = *overwritten_at(f, i);

    if (f->n_changes > 0 || o.offset + o.size > f->durable.size ||
        memcmp(o.data, f->durable.data + o.offset, o.size) == 0) {
        return false;
    }
    disk_put_bytes(d, name, o.offset, o.data, o.size);
    return true;
}

void disk_truncate_file(struct disk *d, const char *name, size_t size)
{
    struct file *f = disk_find_file(d, name);

    ASSERT(f != nullptr && f->n_changes == 0 && size <= f->seen.size);
    disk_bytes_resize(&f->seen, size);
    disk_bytes_resize(&f->durable, size);
}
