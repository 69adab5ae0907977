/*
 * completion.h - shell completion.
 *
 * The scripts in shells/ contain no subcommands or flags. They run `pawlctl
 * __complete WORD...`, which reads pawlctl's own tables, so they need no change
 * when a table changes. Keys, locks and members come from the servers that the
 * command would use.
 */
#ifndef PAWL_CTL_COMPLETION_H
#define PAWL_CTL_COMPLETION_H

#include "client/ctl/base/ctl.h"

/*
 * argv is the command line up to the cursor; argv[0] is skipped. The last word
 * is incomplete, and may be empty. subcommands and argv end with NULL.
 *
 * Prints a line for each candidate: the word, optionally followed by a tab and
 * a description. Returns 0; or 1 if the shell should offer file names instead.
 */
int ctl_complete(struct ctl *ctl,
                 const struct ctl_subcommand *const *subcommands, char **argv);

extern const struct ctl_subcommand ctl_program_subcommands[];

#endif
