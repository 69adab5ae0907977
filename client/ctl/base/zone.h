/*
 * zone.h - detects a local time zone that the C library cannot load, and would
 * silently replace with UTC. Main thread only.
 */
#ifndef PAWL_CTL_ZONE_H
#define PAWL_CTL_ZONE_H

#include "client/ctl/base/ctl.h"

/* Prints an error if TZ, or else the link /etc/localtime, names a zone whose
 * file is missing. UTC and POSIX rules need no file. Returns an exit code. */
int ctl_zone_check(struct ctl *ctl);

#endif
