/*
 * etcdctl.h - the command line and the exit statuses of etcdctl 3.7, which
 * pawlctl follows if it is invoked under that name. Differences in the output
 * are next to each result: search for as_etcdctl. Main thread only.
 */
#ifndef PAWL_CTL_ETCDCTL_H
#define PAWL_CTL_ETCDCTL_H

#include "client/ctl/base/ctl.h"

/* Sets as_etcdctl and as_etcdutl from the last component of path. */
void ctl_etcdctl_check_name(struct ctl_options *o, const char *path);
/* Returns true if sub, which may be NULL, is available under the name etcdutl.
 */
bool ctl_etcdutl_has(const struct ctl_subcommand *sub);
/* Moves the first word that is not a flag or its value to words[0], because
 * etcdctl accepts flags before and between the words of a subcommand. words
 * ends with NULL. Returns false if there is no such word. */
bool ctl_etcdctl_hoist_word(char **words);
/* Reads the ETCDCTL_ variables that have no PAWLCTL_ counterpart. Under the
 * name pawlctl, it only warns about those that would change the result. Call it
 * before the flags are parsed. Returns an exit code. */
int ctl_etcdctl_read_variables(struct ctl *ctl);
/* Changes the parsed options to those that etcdctl uses for ctl->subcommand. */
void ctl_etcdctl_adjust_options(struct ctl *ctl);
/* Translates an exit code of ctl->subcommand, which may be NULL. */
int ctl_etcdctl_exit(const struct ctl *ctl, int code);

#endif
