/*
 * images.h - checks for containers that were set up for an etcd image, and now
 * run pawld. Those images have defaults and settings that are not etcd flags.
 * If pawld ignored them, the container could lose its data or its protection.
 *
 * The checks report their error (report.h), and then return false.
 */
#ifndef PAWL_IMAGES_H
#define PAWL_IMAGES_H

#include "server/options/options.h"

/* Returns the volume of pawl's image, which is the default data directory
 * there, or NULL if pawld does not run in that image. */
const char *images_own_volume(void);

/* In pawl's image, replace this process with the command-line client if argv[1]
 * names it. pawld is the entry point, so it gets `docker run IMAGE etcdctl`. */
void images_exec_tool(int argc, char **argv);

/*
 * In pawl's image, check that no volume is mounted where an etcd image would
 * store the data, unless --data-dir is an absolute path. is_default says that
 * --data-dir was not set.
 */
bool images_check_volumes(const struct options *o, bool is_default);

/* Check that no variable asks for authentication, a restore or a configuration
 * file in a way that only the start script of Bitnami's image understands. */
bool images_check_variables(void);
/*
 * Check that the configuration file which that script reads by default does not
 * exist. It may set up TLS.
 */
bool images_check_no_config_file(void);

/* Is this a value with which a variable turns its feature off? */
bool images_is_off(const char *value);

#endif
