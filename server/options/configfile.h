/*
 * configfile.h - etcd's configuration file: YAML (or JSON, which is YAML) with
 * the names of the flags as keys.
 */
#ifndef PAWL_CONFIGFILE_H
#define PAWL_CONFIGFILE_H

#include <stdbool.h>

/*
 * section: the key above this one, or NULL. value is never empty; NULL: it is a
 * mapping, or a list of more than strings. All are borrowed for the call. False
 * stops reading.
 */
typedef bool (*configfile_set)(void *context, const char *section,
                               const char *name, const char *value);

/*
 * Call set for each setting of the file, under the name of its flag: cert-file
 * in the section peer-transport-security is peer-cert-file. A list becomes one
 * value with commas. False if set returned false, or if the file cannot be
 * read; then one line with the position was written to standard error.
 */
bool configfile_read(const char *path, configfile_set set, void *context);

#endif
