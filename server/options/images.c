/*
 * images.c - the paths and variables of etcd's own image and of Bitnami's.
 */
#include "server/options/images.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/options/report.h"

#define BITNAMI_CONFIG_FILE "/opt/bitnami/etcd/conf/etcd.yaml"
#define ENABLE_AUTH                                                            \
    "pawld would accept clients without a password. Remove the variable, and " \
    "enable authentication with pawlctl (see docs/deploy/users.md)"
#define USE_RESTORE                                                            \
    "pawld would start without the snapshot. Remove the variable, and use "    \
    "--restore-from (see docs/recover/restore.md)"

const char *images_own_volume(void)
{
    return getenv("PAWLD_IMAGE_VOLUME"); /* see the Containerfile */
}

void images_exec_tool(int argc, char **argv)
{
    static const char *const tools[] = {
        "/usr/local/bin/etcdctl", "/usr/local/bin/etcdutl", "/usr/bin/pawlctl"};

    if (argc < 2 || images_own_volume() == nullptr) {
        return;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(tools); i++) {
        if (strcmp(argv[1], tools[i]) == 0 ||
            strcmp(argv[1], strrchr(tools[i], '/') + 1) == 0) {
            execv(tools[i], argv + 1);
            log_die("cannot run %s: %s", tools[i], strerror(errno));
        }
    }
}

/*
 * pawl's image has none of these paths, so one that exists is a volume. pawld
 * does not use it by default: a volume that is added later would then hide the
 * member's data.
 */
static bool check_no_volume(const struct options *o, const char *path,
                            const char *instead)
{
    if (!files_exist(path)) {
        return true;
    }
    report_line(
        LOG_ERROR,
        "this container has %s, where etcd would store its data, but the data "
        "directory would be %s. To use etcd's location, set --data-dir or "
        "ETCD_DATA_DIR to %s; otherwise set it to another absolute path",
        path, o->data_dir, instead);
    return false;
}

/*
 * A container that has its own working directory may rely on etcd's default
 * data directory, which is relative. But the working directory need not be a
 * volume, so pawld cannot choose between it and the image's volume.
 */
static bool check_working_directory(const struct options *o)
{
    char *directory = getcwd(nullptr, 0);
    bool ok = directory == nullptr || strcmp(directory, "/") == 0 ||
              strcmp(directory, images_own_volume()) == 0;

    if (!ok) {
        char *of_etcd = mem_printf("%s/%s.etcd", directory, o->name);

        ok = check_no_volume(o, directory, of_etcd);
        free(of_etcd);
    }
    free(directory);
    return ok;
}

static bool has_member(const struct options *o)
{
    char *path = mem_printf("%s/state.db", o->member_dir);
    bool exists = files_exist(path);

    free(path);
    return exists;
}

/* etcd's default is the relative path NAME.etcd. The working directory of its
 * image is /var/lib/etcd, or / in older versions. */
bool images_check_volumes(const struct options *o, bool is_default)
{
    char *in_root, *in_var;
    bool ok;

    if (images_own_volume() == nullptr ||
        (!is_default && o->data_dir[0] == '/') || has_member(o)) {
        return true;
    }
    in_root = is_default ? mem_printf("/%s.etcd", o->name)
                         : mem_printf("/%s", o->data_dir);
    in_var = mem_printf("/var/lib/etcd%s", in_root);
    ok = check_no_volume(o, in_root, in_root) &&
         check_no_volume(o, "/default.etcd", "/default.etcd") &&
         check_no_volume(o, "/var/lib/etcd", in_var) &&
         check_no_volume(o, "/bitnami", "/bitnami/etcd/data") &&
         (!is_default || check_working_directory(o));
    free(in_root);
    free(in_var);
    return ok;
}

bool images_is_off(const char *value)
{
    static const char *const words[] = {"no", "false", "off", "0"};

    for (size_t i = 0; i < ARRAY_LENGTH(words); i++) {
        if (strcasecmp(value, words[i]) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_on(const char *value)
{
    return !images_is_off(value);
}

static bool is_anything(const char *value)
{
    (void)value;
    return true;
}

static const struct {
    const char *name;
    bool (*is_rejected)(const char *value);
    const char *advice;
} variables[] = {
    {"ETCD_ROOT_PASSWORD", is_anything, ENABLE_AUTH},
    {"ETCD_ROOT_PASSWORD_FILE", is_anything, ENABLE_AUTH},
    {"ALLOW_NONE_AUTHENTICATION", images_is_off, ENABLE_AUTH},
    {"ALLOW_NONE_AUTHENTICATION_FILE", is_anything, ENABLE_AUTH},
    {"ETCD_START_FROM_SNAPSHOT", is_on, USE_RESTORE},
    {"ETCD_DISASTER_RECOVERY", is_on, USE_RESTORE},
    {"ETCD_CONF_FILE", is_anything,
     "pawld would not read the file. Rename the variable to ETCD_CONFIG_FILE"},
};

/* Values are not printed, because one of them is a password. */
bool images_check_variables(void)
{
    for (size_t i = 0; i < ARRAY_LENGTH(variables); i++) {
        const char *value = getenv(variables[i].name);

        if (value != nullptr && *value != '\0' &&
            variables[i].is_rejected(value)) {
            report_line(LOG_ERROR,
                        "%s is only supported by Bitnami's etcd image; %s",
                        variables[i].name, variables[i].advice);
            return false;
        }
    }
    return true;
}

bool images_check_no_config_file(void)
{
    if (files_exist(BITNAMI_CONFIG_FILE)) {
        report_line(
            LOG_ERROR,
            "pawld would not read " BITNAMI_CONFIG_FILE
            "; pass it with --config-file or ETCD_CONFIG_FILE, or remove it");
        return false;
    }
    return true;
}
