/*
 * configfile.h - etcd's configuration file: YAML (or JSON, which is YAML) with
 * the names of the flags as keys.
 */
#ifndef PAWL_CONFIGFILE_H
#define PAWL_CONFIGFILE_H

/* The end of the error for an unknown key. */
#define CONFIGFILE_ANCHOR_ADVICE                                               \
    ". If it only defines an anchor, begin it with x-, and use the anchor"

/*
 * section is the parent key, or NULL. value may be empty; it is NULL for a
 * mapping, or for a list with items other than strings. All are borrowed for
 * the call. Return false to report an error.
 */
typedef bool (*configfile_set)(void *context, const char *section,
                               const char *name, const char *value);

/*
 * Call set for each setting of the file, under the name of its flag: cert-file
 * in the section peer-transport-security is peer-cert-file. A list becomes one
 * value with commas. A key that begins with "x-" is skipped, unless it has a
 * single value that no setting uses. Returns false if set returned false, or if
 * the file cannot be read; then one line with the position was written to
 * standard error.
 */
bool configfile_read(const char *path, configfile_set set, void *context);

#endif
