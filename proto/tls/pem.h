/*
 * pem.h - finds the blocks of a PEM file. OpenSSL skips whatever it does not
 * recognize, so a reader gives it one block at a time, or compares the number
 * of blocks with its own. Any thread.
 */
#ifndef PAWL_PEM_H
#define PAWL_PEM_H

#include "proto/base/base.h"

/* The ends of the labels in a BEGIN line. */
#define PEM_CERTIFICATE "CERTIFICATE-"
#define PEM_CRL "CRL-"
#define PEM_PRIVATE_KEY "PRIVATE KEY-"
#define PEM_PUBLIC_KEY "PUBLIC KEY-"

/* A position in a file, which is borrowed. Set only `rest` at first. */
struct pem_cursor {
    struct slice rest;
    size_t lines_read;
    /* pem_next() sets these two. */
    struct slice block; /* up to its END line, or to the next block */
    size_t line;        /* the number of its first line, from 1 */
};

/*
 * Moves to the next line that looks like the start of a block with this label,
 * and is not commented out with '#', ';' or "//". The block may be malformed:
 * an END line without a BEGIN line counts as one, so that no reader skips it.
 * Returns false at the end of the file.
 */
bool pem_next(struct pem_cursor *c, const char *label);

/* Returns true if the file contains DER or UTF-16. */
bool pem_is_binary(struct slice file);

#define PEM_BINARY SIZE_MAX

/* Returns the number of blocks that pem_next() finds, or PEM_BINARY. */
size_t pem_count(struct slice file, const char *label);

#endif
