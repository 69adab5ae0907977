/*
 * download.h - saves a backup of the cluster to a file.
 */
#ifndef PAWL_CTL_DOWNLOAD_H
#define PAWL_CTL_DOWNLOAD_H

#include "client/c/pawl.h"

struct ctl_download_options {
    /* Called after each received message; may be NULL. */
    void (*progress)(void *context, uint64_t received_bytes,
                     uint64_t remaining_bytes);
    void *context;
    /* The download is cancelled with PAWL_TIMEOUT when this descriptor becomes
     * readable. May be NULL. */
    const int *cancel_fd;
    bool stale; /* save one member's state; needs no quorum */
};

/*
 * Downloads a backup to path. The file is created or replaced only after the
 * data is complete, verified against its SHA-256, and synced. See
 * outfile_open_private() for the file's mode, and for the paths that are
 * written as the data arrives.
 *
 * The handle's call timeout limits the retries while no member is available.
 * The transfer has no timeout; a lost connection is detected. options may be
 * NULL. Returns PAWL_LIMIT_EXCEEDED if the file cannot be written, or would
 * leave less than 64 MiB free.
 */
enum pawl_status ctl_download(struct pawl *p, const char *path,
                              const struct ctl_download_options *options);

#endif
