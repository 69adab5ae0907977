/*
 * kv.h - what other subcommands share with put, get and del.
 */
#ifndef PAWL_CTL_KV_H
#define PAWL_CTL_KV_H

#include "client/ctl/base/ctl.h"

/* ctl_check_range() is for a subcommand with the arguments KEY [END]. It
 * rejects more than one of END, --prefix and --from-key. */
#define CTL_RANGE_EXPECTED "a key and an optional range end"
int ctl_check_range(struct ctl *ctl);
struct pawl_bytes ctl_range_end(const struct ctl *ctl); /* empty: none */
/* Rejects an empty prefix without --all-keys. It is for subcommands that delete
 * or grant, where a script's unset variable must not select every key. */
int ctl_check_all_keys(struct ctl *ctl, const char *prefix);

/* Reads all of in into ctl->input. name is the name of the input in an
 * error. */
int ctl_read_input(struct ctl *ctl, FILE *in, const char *name,
                   size_t bytes_max);
/* If *point is a time rather than a revision, looks up the revision that the
 * first argument, a key or a prefix, had at that time, and stores it there. */
enum pawl_status ctl_find_revision(struct ctl *ctl,
                                   struct ctl_history_point *point);

/* These build the options of a request from the flags and arguments. */
struct pawl_put_options ctl_put_options(const struct ctl *ctl);
struct pawl_get_options ctl_get_options(const struct ctl *ctl);
struct pawl_delete_options ctl_delete_options(const struct ctl *ctl);

#endif
