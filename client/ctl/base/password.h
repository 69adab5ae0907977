/*
 * password.h - reads passwords, and keeps them from other users and from
 * unverified servers. Main thread only, except for ctl_may_send_password().
 */
#ifndef PAWL_CTL_PASSWORD_H
#define PAWL_CTL_PASSWORD_H

#include "client/ctl/base/ctl.h"

/* Overwrites the passwords in argv, which every user of the machine can read.
 * Returns a copy of argv as it was, for url_list_free() with argc. */
char **ctl_hide_passwords(int argc, char **argv);

/* Reads a line from standard input, without a byte order mark. On a terminal it
 * prints the prompt, and turns the echo off. The password ends at the first
 * zero byte or carriage return; *is_whole says whether that was the end of the
 * line. ctl owns the result, which is NULL at the end of the input. */
char *ctl_read_password(struct ctl *ctl, const char *prompt, bool *is_whole);

/*
 * Returns true if the password of --user, if any, may go to url. A member can
 * advertise any URL, such as a loopback address at which another program
 * listens on this machine. So url must be one of ctl->given_endpoints, or have
 * a certificate that is verified. With --cluster, it suffices that url is as
 * well protected as the given endpoints.
 */
bool ctl_may_send_password(const struct ctl *ctl, const char *url);
/* Returns true if one of ctl->given_endpoints uses TLS. */
bool ctl_was_given_tls(const struct ctl *ctl);

#endif
