/*
 * pem.h - counts the blocks of a PEM file. OpenSSL skips whatever it does not
 * recognize, so a reader compares this count with its own. Any thread.
 */
#ifndef PAWL_PEM_H
#define PAWL_PEM_H

#include "proto/base/base.h"

/* The ends of the labels in a BEGIN line. */
#define PEM_CERTIFICATE "CERTIFICATE-"
#define PEM_CRL "CRL-"
#define PEM_PRIVATE_KEY "PRIVATE KEY-"
#define PEM_PUBLIC_KEY "PUBLIC KEY-"

#define PEM_BINARY SIZE_MAX

/* Returns the number of lines that look like the start of a block with this
 * label, except after '#'. Returns PEM_BINARY if there is DER or UTF-16. */
size_t pem_count(struct slice file, const char *label);

#endif
