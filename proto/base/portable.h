/*
 * portable.h - makes the programs independent of the host.
 */
#ifndef PAWL_PORTABLE_H
#define PAWL_PORTABLE_H

/*
 * In a build with PAWL_STATIC, this keeps glibc and OpenSSL from loading the
 * host's modules, which were built for other versions and can crash the
 * program.
 *
 * Host names are then looked up in /etc/hosts and in DNS, and users in
 * /etc/passwd, whatever nsswitch.conf says. openssl.cnf is not read.
 *
 * In any build, a missing /etc/host.conf counts as "multi on". Otherwise glibc
 * would return only the first address of a name in /etc/hosts.
 *
 * Call it from main(), before any thread is started, and after
 * tls_count_memory() if that is used.
 */
void portable_init(void);

#endif
