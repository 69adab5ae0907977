/*
 * txn.h - the input of pawlctl txn.
 */
#ifndef PAWL_CTL_TXN_H
#define PAWL_CTL_TXN_H

#include "client/ctl/base/ctl.h"

/* Reads the comparisons and the two lists of commands from in, and adds them to
 * t. Prints an error and returns false on failure. */
bool ctl_read_txn(struct ctl *ctl, FILE *in, struct pawl_txn *t);

#endif
