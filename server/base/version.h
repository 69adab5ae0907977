/*
 * version.h - the version of etcd whose API pawld serves. Clients of etcd look
 * for it to choose their features. pawl's own is PAWL_VERSION, from the file
 * VERSION.
 */
#ifndef PAWL_VERSION_H
#define PAWL_VERSION_H

#define ETCD_VERSION "3.7.4"

#endif
