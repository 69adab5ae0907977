/*
 * main.h - pawlctl, the command-line client. See README.md for an overview.
 */
#ifndef PAWL_CTL_MAIN_H
#define PAWL_CTL_MAIN_H

#include "client/ctl/base/ctl.h"

/* Runs a command line; argv ends with NULL. The caller only has to set ctl->out
 * and ctl->err. Returns the exit code. */
int ctl_main(struct ctl *ctl, int argc, char **argv);
/* Finds a subcommand by its words, for example "lease" and "grant". subname may
 * be NULL. Returns NULL if there is no such subcommand. */
const struct ctl_subcommand *ctl_find_subcommand(const char *name,
                                                 const char *subname);
/* Returns subcommand number n in the order of --help, or NULL after the last
 * one. */
const struct ctl_subcommand *ctl_subcommand_at(size_t n);

#endif
