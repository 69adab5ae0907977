/*
 * unknown.h - names of settings that pawld does not know: which one was meant,
 * and is it safe to start without it? Names are written as flags, without the
 * dashes in front. This module does no I/O.
 */
#ifndef PAWL_UNKNOWN_H
#define PAWL_UNKNOWN_H

/* Could name be a misspelling of flag? */
bool unknown_is_close(const char *name, const char *flag);

/* Does the name have a word such as "cert", "auth" or "tls"? */
bool unknown_is_about_security(const char *name);

/* Kubernetes sets variables for each service: for one with the name etcd,
 * ETCD_PORT, ETCD_SERVICE_HOST and so on. name is without the prefix. */
bool unknown_is_kubernetes_variable(const char *name, const char *value);

#endif
