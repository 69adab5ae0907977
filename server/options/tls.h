/*
 * tls.h - the flags for TLS on the client port. Main thread.
 */
#ifndef PAWL_TLSOPTIONS_H
#define PAWL_TLSOPTIONS_H

#include "proto/tls/tls.h"
#include "server/options/options.h"

/* False: options_bad() was called. Files are read by tlsoptions_load() only. */
bool options_check_tls(const struct options *o);

/* The certificates for https:// URLs; NULL: there are no such URLs. If a file
 * cannot be used, the process ends. */
struct tls *tlsoptions_load(const struct options *o);

/* Logs a warning once a day for each file whose certificate expires within 30
 * days. Call it from time to time. *warned_ms: when it did so; first 0. */
void tlsoptions_warn(const struct tls *tls, uint64_t *warned_ms);
/* Logs a warning for each advertised URL of a list whose host the certificate
 * lacks. flag names its file. always: with TLS, also for http:// */
void tlsoptions_warn_of_urls(const struct tls *tls, const char *flag,
                             bool always, const char *list);

#endif
