/*
 * images.c - the paths and variables of etcd's own image and of Bitnami's.
 */
#include "server/options/images.h"

#include <stdlib.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/options/report.h"

const char *images_own_volume(void)
{
    return getenv("PAWLD_IMAGE_VOLUME"); /* see the Containerfile */
}

/* pawl's image has none of these paths, so one that exists is a volume. pawld
 * does not use it unasked: a volume that is added later would then hide the
 * member's data. */
static bool check_no_volume(const struct options *o, const char *path,
                            const char *instead)
{
    if (!files_exist(path)) {
        return true;
    }
    report_line(LOG_ERROR,
                "this container has %s, where an image of etcd keeps its data, "
                "but the data directory would be %s. To use that volume, set "
                "--data-dir or ETCD_DATA_DIR to %s; otherwise set it to "
                "another absolute path",
                path, o->data_dir, instead);
    return false;
}

/* etcd's default is the relative path NAME.etcd. The working directory of its
 * image is /var/lib/etcd, or / in older versions. */
bool images_check_volumes(const struct options *o, bool is_default)
{
    char *in_root, *in_var;
    bool ok;

    if (images_own_volume() == NULL || (!is_default && o->data_dir[0] == '/')) {
        return true;
    }
    in_root = is_default ? mem_printf("/%s.etcd", o->name)
                         : mem_printf("/%s", o->data_dir);
    in_var = mem_printf("/var/lib/etcd%s", in_root);
    ok = check_no_volume(o, in_root, in_root) &&
         check_no_volume(o, "/default.etcd", "/default.etcd") &&
         check_no_volume(o, "/var/lib/etcd", in_var) &&
         check_no_volume(o, "/bitnami", "/bitnami/etcd/data");
    free(in_root);
    free(in_var);
    return ok;
}
