/*
 * expiry.h - decides which certificates need renewal, for the log, the metrics
 * and doctor. examples/alerts.yml has the same limits. Times are in seconds
 * since 1970. Main thread.
 */
#ifndef PAWL_EXPIRY_H
#define PAWL_EXPIRY_H

#include "proto/tls/tls.h"

/*
 * Returns true if a certificate has expired, or if its renewal is overdue: less
 * than 30 days remain, and less than a quarter of its lifetime. Automatic
 * renewal usually happens when a third remains.
 */
bool expiry_needs_renewal(struct tls_validity validity, int64_t now_s);
/*
 * Returns true if a should be reported in place of b. Each is judged by its own
 * lifetime first, because a short-lived certificate always expires first, but
 * must not hide one that needs renewal.
 */
bool expiry_is_more_urgent(struct tls_validity a, struct tls_validity b,
                           int64_t now_s);

/*
 * Calls each() for every file with certificates in use, with its most urgent
 * certificate. tls may be NULL. file is borrowed from tls.
 *
 * A bundle often keeps retired CAs. So an expired CA is ignored while the file
 * has a valid one. If the file has the issuer of this side's own certificate,
 * that issuer must be the valid one. A CA that has expired since the file was
 * loaded may still have clients, so it is ignored only after three days.
 */
void expiry_each_file(const struct tls *tls, int64_t now_s,
                      void (*each)(void *context, const char *file,
                                   struct tls_validity validity),
                      void *context);

/*
 * Logs a warning for each file with a certificate that needs renewal, and
 * repeats it once a day. Call it often, because a certificate may last only for
 * minutes. *warned_ms is the time of the last warning, or 0 while there is no
 * reason for one.
 */
void expiry_warn(const struct tls *tls, uint64_t *warned_ms);

#endif
