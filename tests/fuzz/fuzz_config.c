/*
 * fuzz_config.c - the YAML file of pawld --config-file.
 */
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/options/configfile.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool set(void *context, const char *section, const char *name,
                const char *value)
{
    (void)context;
    (void)section;
    ASSERT(value == nullptr || strlen(value) < SIZE_MAX); /* it is readable */
    return strcmp(name, "rejected") != 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    int fd = memfd_create("fuzz", MFD_CLOEXEC);
    char path[64];

    ASSERT(fd >= 0 && write(fd, data, size) == (ssize_t)size);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    (void)configfile_read(path, set, nullptr); /* most inputs are invalid */
    close(fd);
    return 0;
}
