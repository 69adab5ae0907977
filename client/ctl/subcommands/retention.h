/*
 * retention.h - the part of retention.c that the subcommand compaction uses.
 */
#ifndef PAWL_CTL_RETENTION_H
#define PAWL_CTL_RETENTION_H

#include "client/ctl/base/ctl.h"

/* Prints a line to ctl->err for each prefix that retains history from before
 * this revision. */
void ctl_print_uncompacted_prefixes(struct ctl *ctl, int64_t revision);

#endif
