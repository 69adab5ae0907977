/*
 * subcommands.h - the subcommands, in tables that main.c puts into the groups
 * of --help.
 */
#ifndef PAWL_CTL_SUBCOMMANDS_H
#define PAWL_CTL_SUBCOMMANDS_H

#include "client/ctl/base/ctl.h"

extern const struct ctl_subcommand ctl_kv_subcommands[];
extern const struct ctl_subcommand ctl_txn_subcommands[];
extern const struct ctl_subcommand ctl_history_subcommands[];
extern const struct ctl_subcommand ctl_export_subcommands[],
    ctl_import_subcommands[];
extern const struct ctl_subcommand ctl_lock_subcommands[];
extern const struct ctl_subcommand ctl_guard_subcommands[];
extern const struct ctl_subcommand ctl_retention_subcommands[];
extern const struct ctl_subcommand ctl_lease_subcommands[];
extern const struct ctl_subcommand ctl_member_subcommands[];
extern const struct ctl_subcommand ctl_snapshot_subcommands[];
extern const struct ctl_subcommand ctl_compare_subcommands[];
extern const struct ctl_subcommand ctl_watch_subcommands[];
extern const struct ctl_subcommand ctl_endpoint_subcommands[];
extern const struct ctl_subcommand ctl_maintenance_subcommands[];
extern const struct ctl_subcommand ctl_top_subcommands[];
extern const struct ctl_subcommand ctl_doctor_subcommands[];
extern const struct ctl_subcommand ctl_cert_subcommands[];
extern const struct ctl_subcommand ctl_auth_subcommands[];

#endif
