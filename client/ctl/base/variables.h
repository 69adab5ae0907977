/*
 * variables.h - pawlctl's environment variables, each of which has two names.
 *
 * PAWLCTL_X takes precedence over ETCDCTL_X, with one exception: in a command
 * that pawlctl runs, a variable that the command has changed takes precedence
 * over one that it has inherited. PAWLCTL_INHERITED tells them apart. For each
 * inherited variable, it has the first 8 hex digits of the SHA-256 of
 * "NAME=VALUE", up to any password. The Python, Go and Java libraries apply the
 * same rule.
 *
 * Exporting only the ETCDCTL_ names would need no such list, but would redirect
 * a real etcdctl in the command. Main thread.
 */
#ifndef PAWLCTL_VARIABLES_H
#define PAWLCTL_VARIABLES_H

#include <stdio.h>

/*
 * Returns the value for a name without its prefix, such as "ENDPOINTS", or NULL
 * if neither variable is set. The value belongs to the environment.
 */
const char *ctl_variable(const char *name);
/* Prints a warning for each ETCDCTL_ variable that a different value hides. */
void ctl_variables_warn(FILE *err);
/*
 * Before a command is started, the first function unsets the PAWLCTL_ variables
 * that do not apply. The caller may then set variables, and the second function
 * marks all as inherited. No other thread may be running.
 */
void ctl_variables_unset_overridden(void);
void ctl_variables_mark_inherited(void);

#endif
