/*
 * cause.h - what an error means to libpawl and pawlctl.
 *
 * pawld sends the name of an error. etcd sends only a message, which is mapped
 * to the same name here. All other code acts on the causes and symptoms that
 * this module returns, never on messages.
 */
#ifndef PAWL_CLIENT_CALL_CAUSE_H
#define PAWL_CLIENT_CALL_CAUSE_H

#include "client/c/pawl.h"
#include "proto/base/status.h"

/* The errors on which libpawl or pawlctl acts. */
enum cause {
    CAUSE_NONE,
    CAUSE_BUSY,        /* not applied; a retry may succeed */
    CAUSE_UNHEALTHY,   /* not applied; a retry is useless */
    CAUSE_TOO_LATE,    /* the request may have been applied before this error */
    CAUSE_TOKEN,       /* the token is invalid or missing */
    CAUSE_NO_AUTH,     /* authentication is off */
    CAUSE_PERMISSION,  /* the user does not have a permission */
    CAUSE_SESSION,     /* the session cannot be used any more */
    CAUSE_NO_METADATA, /* the server received no fence and no sequence number */
    CAUSE_NO_LEASE,
    CAUSE_COMPACTED,
    CAUSE_TOO_LARGE,    /* the request has too many bytes */
    CAUSE_TOO_MANY_OPS, /* the transaction has too many operations */
    CAUSE_NOT_LEADER,
    CAUSE_NO_ROOT_ROLE,
};

struct known_error {
    enum pawl_status status; /* PAWL_OK: the gRPC code gives the status */
    enum cause cause;
};

/*
 * Looks up an error. All fields of the result are zero if the error needs no
 * handling beyond its gRPC code and class.
 */
struct known_error cause_find(enum status error);
/*
 * Returns true for a rejection that stops once the cluster has capacity again,
 * or is no longer frozen.
 */
bool cause_is_transient(enum status error);
/*
 * Returns the error that has this message in etcd, or ST_OK if there is none.
 * text may be NULL.
 */
enum status cause_parse_etcd_text(const char *text);
/* The cause with which a server has cancelled a watch. */
enum cause cause_of_cancel_reason(const char *reason);

/* Why an endpoint cannot be used. pawlctl chooses its advice by these. An error
 * may have several symptoms; the most specific one is first here. */
enum symptom {
    SYMPTOM_STARTING,
    SYMPTOM_NO_LEADER,
    SYMPTOM_NO_USER,
    SYMPTOM_BAD_LOGIN,
    SYMPTOM_DENIED,
    SYMPTOM_PEER_PORT,
    SYMPTOM_NO_CERTIFICATE,
    SYMPTOM_UNKNOWN_CA,
    SYMPTOM_BAD_CERTIFICATE,
    SYMPTOM_TLS,
    N_SYMPTOMS,
};

#define HAS_SYMPTOM(set, symptom) (((set) >> (symptom)) & 1U)

/* Returns a set with a bit for each symptom. text counts only if error is
 * ST_OK, and may be NULL. */
unsigned symptoms_of(enum status error, const char *text);

#endif
