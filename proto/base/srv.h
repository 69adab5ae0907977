/*
 * srv.h - finds servers by DNS SRV records, with the names that etcd uses:
 *
 *     _SERVICE-ssl[-SUFFIX]._tcp.DOMAIN    https://target:port
 *     _SERVICE[-SUFFIX]._tcp.DOMAIN        http://target:port
 *
 * It blocks until the system's resolver has a response. Thread-safe.
 */
#ifndef PAWL_SRV_H
#define PAWL_SRV_H

struct srv_query {
    const char *service; /* "etcd-server" or "etcd-client" */
    const char *suffix;  /* NULL or "": none */
    const char *domain;
    bool tls_only; /* look up only the name with -ssl */
    /* The records of one name suffice if the lookup of the other fails. */
    bool may_be_partial;
};

/*
 * The URLs of all records, separated by commas; priorities and weights are
 * ignored. Returns NULL if there is no record, or if a lookup has failed and
 * may_be_partial is not set. Then *error has the reason. The caller frees both.
 */
char *srv_lookup(const struct srv_query *q, char **error);

#endif
