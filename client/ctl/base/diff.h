/*
 * diff.h - prints how values differ. Text is compared by lines, and shown in
 * the unified format of diff(1).
 */
#ifndef PAWL_CTL_DIFF_H
#define PAWL_CTL_DIFF_H

#include "client/ctl/base/ctl.h"
#include "client/ctl/base/sync.h"

/* Returns true if both values are text, and at least one contains a newline. */
bool ctl_has_lines(struct pawl_bytes before, struct pawl_bytes after);
/* Prints the lines that differ between two texts, with three lines of context.
 * Each printed line begins with indent. */
void ctl_print_lines(FILE *out, const char *indent, struct pawl_bytes before,
                     struct pawl_bytes after);
/* Prints all lines of a text, as ctl_print_lines() prints unchanged ones. */
void ctl_print_text(FILE *out, const char *indent, struct pawl_bytes value);
/* Prints a value, escaped, on one line. For a long binary value, it prints only
 * the size. */
void ctl_print_short(FILE *out, struct pawl_bytes value);

/* Prints the difference of one key. The context is a struct ctl. */
ctl_on_difference ctl_print_difference;

/* Calls ctl_record() for the result of a revert or an import. The line begins
 * with text, which may use {put}, {deleted}, {from} and {to}. */
void ctl_sync_record(struct ctl_printer *p, const struct ctl_sync_result *r,
                     const char *text);

#endif
