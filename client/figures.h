/*
 * figures.h - what pawlctl shows of a member beside its status. Not part
 * of the interface of libpawl, and not installed.
 */
#ifndef PAWL_CLIENT_FIGURES_H
#define PAWL_CLIENT_FIGURES_H

#include "client/pawl.h"

struct pawl_lag {
    uint64_t member, ms;
};

/* FiguresResponse of proto/pawl.proto explains them. */
struct pawl_figures {
    const char *pawl_version;
    unsigned level, cluster_level;
    uint64_t requests;
    uint64_t disk_free_bytes;
    uint64_t locks_held, locks_waiting, oldest_wait_ms;
    const struct pawl_lag *lags;
    size_t n_lags;
};

/* As pawl_endpoint_status(). PAWL_UNSUPPORTED: the server is not pawld. */
enum pawl_status pawl_endpoint_figures(struct pawl *p, size_t endpoint,
                                       struct pawl_figures **result);

enum pawl_severity {
    PAWL_SEVERITY_NOTE,
    PAWL_SEVERITY_WARNING,
    PAWL_SEVERITY_ERROR
};

/* Problem of proto/pawl.proto explains it. */
struct pawl_problem {
    enum pawl_severity severity;
    const char *check;
    uint64_t member;
    const char *title, *advice;
};

struct pawl_problems {
    const struct pawl_problem *list;
    size_t n;
};

/* Those of the cluster, as one member sees them. As pawl_endpoint_figures(). */
enum pawl_status pawl_endpoint_problems(struct pawl *p, size_t endpoint,
                                        struct pawl_problems **result);

#endif
