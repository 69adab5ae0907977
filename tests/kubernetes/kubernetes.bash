# shellcheck shell=bash
# kubernetes.bash - a real API server, for tests to source after tests/lib.bash.
#
#     kubernetes_fetch             puts Kubernetes' programs and helm into PATH. They
#                                  are in $KUBERNETES/bin (build/kubernetes/bin); if not,
#                                  micromamba installs them from conda-forge
#     apiserver_start DIR FLAG...  starts one with these flags for its storage, and waits
#                                  until it is ready; kubectl uses it from now on. It is the
#                                  server `apiserver` of DIR for cluster.bash

kubernetes_fetch() {
    local prefix
    prefix=$(realpath -m "${KUBERNETES:-build/kubernetes}")
    if [ ! -x "$prefix/bin/kube-apiserver" ] || [ ! -x "$prefix/bin/coredns" ]; then
        scripts/deps --micromamba >&2
        if ! command -v micromamba >/dev/null; then
            echo "install micromamba, or set KUBERNETES to a directory whose bin/ has" \
                "the programs of Kubernetes, helm and coredns" >&2
            return 1
        fi
        micromamba create -q -y -p "$prefix" -c conda-forge kubernetes-{server,node,client}=1.34 \
            kubernetes-helm=4 coredns >&2 || return
    fi
    PATH=$prefix/bin:$PATH
}

apiserver_start() {
    local files=$1/apiserver port
    port=$(free_ports 1)
    mkdir -p "$files"
    openssl ecparam -name prime256v1 -genkey -noout -out "$files/accounts.key"
    echo 'test-token,admin,1,system:masters' >"$files/tokens.csv"
    # No controller creates service accounts, so the admission must not look for them.
    printf '%s\n' kube-apiserver --bind-address=127.0.0.1 --secure-port="$port" \
        --advertise-address=127.0.0.1 --endpoint-reconciler-type=none \
        --cert-dir="$files" --token-auth-file="$files/tokens.csv" \
        --service-account-issuer=https://test --service-cluster-ip-range=10.96.0.0/16 \
        --service-account-key-file="$files/accounts.key" \
        --service-account-signing-key-file="$files/accounts.key" \
        --disable-admission-plugins=ServiceAccount "${@:2}" >"$1/apiserver.command"
    member_restart "$1" apiserver

    export KUBECONFIG=$files/config KUBECACHEDIR=$files/cache
    cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:$port", insecure-skip-tls-verify: true}}]
users: [{name: admin, user: {token: test-token}}]
END
    until_true apiserver_is_ready "$port" && return
    echo "the API server is not ready; the end of its log:" >&2
    tail -n 20 "$1/apiserver.log" >&2
    return 1
}

apiserver_is_ready() { # PORT
    sleep 0.3 # it needs seconds, and each attempt costs a handshake
    curl -fsk -o /dev/null -H 'Authorization: Bearer test-token' "https://127.0.0.1:$1/readyz"
}
