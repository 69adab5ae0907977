/*
 * certificates.c - reloads the TLS files while the member runs.
 */
#include "server/daemon/pawld.h"

#include "server/base/logger.h"
#include "server/monitor/expiry.h"
#include "server/options/tls.h"

/* A check that lasts for this many intervals is logged. */
#define CERTIFICATES_LATE_TICKS 5

void certificates_check(struct pawld *p)
{
    if (p->tls != nullptr && tls_refresh(p->tls)) {
        rpc_loop_check_certificates(p->loop);
        tlsoptions_warn_of_urls(p->tls, "cert-file", false,
                                p->options.advertise_client_urls);
    }
    if (tls_refresh(p->peertls.tls)) {
        rpc_loop_check_certificates(p->loop);
        tlsoptions_warn_of_urls(p->peertls.tls, "peer-cert-file", true,
                                p->options.initial_advertise_peer_urls);
    }
    expiry_warn(p->tls, &p->expiry_warned_ms[0]);
    expiry_warn(p->peertls.tls, &p->expiry_warned_ms[1]);
}

/*
 * Runs on its own thread, because a secrets volume may hang while the data disk
 * still works.
 */
static void read_certificates(void *context, const struct job_list *jobs)
{
    const struct pawld *p = context;

    (void)jobs; /* only p->tls_job */
    if (p->tls != nullptr) {
        tls_read_files(p->tls);
    }
    tls_read_files(p->peertls.tls);
}

static void on_certificates_read(struct job *j)
{
    struct pawld *p = CONTAINER_OF(j, struct pawld, tls_job);

    ASSERT(p->is_reading_tls);
    p->is_reading_tls = false;
    certificates_check(p);
}

void certificates_on_due(void *context)
{
    struct pawld *p = context;

    if (!p->is_reading_tls) {
        p->is_reading_tls = true;
        p->tls_job_ticks = 0;
        worker_submit(p->tls_reader, &p->tls_job);
        return;
    }
    p->tls_job_ticks++;
    if (p->tls_job_ticks == CERTIFICATES_LATE_TICKS) {
        log_line(LOG_WARN, "the file system containing the certificates is not "
                           "responding; certificates and revocation lists "
                           "cannot be reloaded until it recovers");
    }
}

void certificates_start_reader(struct pawld *p)
{
    const struct worker_config config = {
        .name = "certificates", .run = read_certificates, .context = p};

    if (p->tls != nullptr) {
        tls_leave_reading_to_owner(p->tls);
    }
    tls_leave_reading_to_owner(p->peertls.tls);
    p->tls_job.done = on_certificates_read;
    p->tls_reader = worker_new(p->base, &config);
}
