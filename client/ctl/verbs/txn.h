/*
 * txn.h - the input of pawlctl txn.
 */
#ifndef PAWL_CTL_TXN_H
#define PAWL_CTL_TXN_H

#include "client/ctl/base/ctl.h"

/* Adds the three lists in that file to t. False: an error was printed. */
bool ctl_read_txn(struct ctl *ctl, FILE *in, struct pawl_txn *t);

#endif
