/*
 * verbs.h - the verbs, in tables that main.c puts into the groups of --help.
 */
#ifndef PAWL_CTL_VERBS_H
#define PAWL_CTL_VERBS_H

#include "client/ctl/base/ctl.h"

extern const struct ctl_verb ctl_kv_verbs[];
extern const struct ctl_verb ctl_txn_verbs[];
extern const struct ctl_verb ctl_history_verbs[];
extern const struct ctl_verb ctl_export_verbs[];
extern const struct ctl_verb ctl_lock_verbs[];
extern const struct ctl_verb ctl_guard_verbs[];
extern const struct ctl_verb ctl_lease_verbs[];
extern const struct ctl_verb ctl_member_verbs[];
extern const struct ctl_verb ctl_snapshot_verbs[];
extern const struct ctl_verb ctl_compare_verbs[];
extern const struct ctl_verb ctl_watch_verbs[];
extern const struct ctl_verb ctl_endpoint_verbs[];
extern const struct ctl_verb ctl_maintenance_verbs[];
extern const struct ctl_verb ctl_top_verbs[];
extern const struct ctl_verb ctl_doctor_verbs[];
extern const struct ctl_verb ctl_cert_verbs[];
extern const struct ctl_verb ctl_auth_verbs[];

#endif
