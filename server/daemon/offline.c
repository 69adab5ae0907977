/*
 * offline.c - --restore-from and --init, which prepare a data directory and run
 * no member.
 */
#include "server/daemon/pawld.h"

#include "server/backup/restore.h"
#include "server/base/logger.h"
#include "server/recovery/claim.h"

int offline_restore(struct options *o)
{
    int lock; /* the lock is held until the process exits */
    char *error = claim_check_data_dir(o->data_dir, o->member_dir);

    if (error == nullptr) {
        error = claim_lock(o->member_dir, true, &lock);
    }
    if (error == nullptr) {
        error = claim_check_writable(o->member_dir);
    }
    if (error != nullptr) {
        log_die("%s", error);
    }
    process_configure_sqlite();
    restore_check_log(o->restore_from);
    restore_backup(o);
    claim_mark(o->member_dir);
    claim_end_restore(o->data_dir);
    options_release(o);
    return 0;
}

int offline_request_init(struct options *o)
{
    static const char *const of_waiting_member[] = {"peerkey*", nullptr};
    char *error = claim_check_data_dir(o->data_dir, o->member_dir);

    if (error == nullptr) {
        error = claim_check_unused(o->member_dir, of_waiting_member);
    }
    if (error == nullptr) {
        error = claim_create_for_owner(o->data_dir, o->member_dir);
    }
    if (error == nullptr) {
        error = markers_write_init(o->member_dir);
    }
    if (error != nullptr) {
        log_die("--init: %s", error);
    }
    log_line(LOG_INFO,
             "the member in %s will create a new, empty cluster once all "
             "initial members are running, provided that none of them has data",
             o->data_dir);
    options_release(o);
    return 0;
}
