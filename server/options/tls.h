/*
 * tls.h - the flags for TLS on the client port. Main thread.
 */
#ifndef PAWL_TLSOPTIONS_H
#define PAWL_TLSOPTIONS_H

#include "proto/tls/tls.h"
#include "server/options/options.h"

/*
 * Returns false after reporting an error. Only tlsoptions_load() reads files.
 */
bool options_check_tls(const struct options *o);

/*
 * The certificates for https:// URLs, or NULL if there are no such URLs. If a
 * file cannot be used, the process exits.
 */
struct tls *tlsoptions_load(const struct options *o);

/*
 * Logs a warning for each advertised URL in a list whose host the certificate
 * does not cover, and for tls_own_rejection(). flag is the flag of the
 * certificate's file. With always, http:// URLs are checked too, because the
 * port uses TLS anyway.
 */
void tlsoptions_warn_of_urls(const struct tls *tls, const char *flag,
                             bool always, const char *list);

#endif
