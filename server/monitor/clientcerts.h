/*
 * clientcerts.h - remembers the client certificates that needed renewal at a
 * recent handshake. Open connections do not count, because their certificates
 * may have been renewed on disk. Times are in seconds since 1970. Main thread.
 */
#ifndef PAWL_CLIENTCERTS_H
#define PAWL_CLIENTCERTS_H

#include "proto/tls/tls.h"

#define CLIENTCERTS_MAX 16

struct clientcert {
    char *name; /* the common name, which may be empty; NULL: unused */
    struct tls_validity validity;
    int64_t until_s;  /* it is reported before this time */
    int64_t logged_s; /* each slot logs at most one warning a day */
};

/* Has one slot for each name, and keeps the most urgent. Zero is empty. */
struct clientcerts {
    struct clientcert slots[CLIENTCERTS_MAX];
};

/*
 * Records a handshake; name is copied. A certificate that needs renewal is
 * reported for 25 hours, which covers a daily job, or for its lifetime if that
 * is shorter. A later certificate of the same name ends the report.
 */
void clientcerts_record(struct clientcerts *c, const char *name,
                        struct tls_validity validity, int64_t now_s);
/* Iterates over the reported certificates; *cursor begins at 0. Returns NULL at
 * the end. A result is valid until the next clientcerts_record(). */
const struct clientcert *clientcerts_next(const struct clientcerts *c,
                                          size_t *cursor, int64_t now_s);
void clientcerts_release(struct clientcerts *c);

#endif
