#!/usr/bin/env bash
# test_tls.sh - the certificate of the members expires, and an upgrade renews it.
. tests/kubernetes/chart/release.bash

# The chart's CA signs the certificate again. The change has Helm's name as its author, so that
# the next upgrade finds no conflict.
let_it_expire_in() { # SECONDS
    k get secret pawl-ca -o json | jq -r '.data["tls.crt", "tls.key"] | @base64d' >ca.pem
    k get secret pawl-tls -o json >secret.json
    jq -r '.data["tls.crt", "tls.key"] | @base64d' secret.json >member.pem
    openssl x509 -x509toreq -in member.pem -key member.pem -copy_extensions copy |
        faketime -f $(($1 - 86400)) \
            openssl x509 -req -CA ca.pem -copy_extensions copy -days 1 -out short.crt &&
        jq --rawfile new short.crt '.data["tls.crt"] = ($new | @base64)
            | del(.metadata.resourceVersion)' secret.json |
        k apply --server-side --force-conflicts --field-manager helm -f -
}

step "the chart is installed" install --wait --set replicas=1
ctl_as root put /shop/k v
step "the certificate is replaced" let_it_expire_in 150
step "doctor warns" eventually prints_line 'warning: [^>]*certificate' ctl_as root doctor
step "it expires, and clients reject it" eventually prints_line expired ctl_as root get k --command-timeout 3s
step "an upgrade renews it" upgrade --wait
check "clients connect again" eventually has_value v
check "the pod was not restarted" prints_line 'Running +0 ' k get pod pawl-0
