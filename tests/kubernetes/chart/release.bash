# shellcheck shell=bash
# release.bash - begins a test on the node. The test gets a namespace with restricted pod
# security, and works in $dir. Its release has the name pawl.

set -uo pipefail
. tests/lib.bash
. tests/kubernetes/kubernetes.bash
test_begin
namespace=$(basename "${0#*/test_}" .sh)-$$
chart=pawl-$(cat VERSION).tgz
# The pods of all tests must fit on two cores.
small=resources.requests.cpu=1m,resources.requests.memory=16Mi
export HELM_NAMESPACE=$namespace
ln -s "$PWD"/{docs,packaging} "$dir"
cd "$dir" || exit
helm package packaging/kubernetes/chart &>package.log
kubectl create namespace "$namespace"
kubectl label namespace "$namespace" pod-security.kubernetes.io/enforce=restricted

k() {
    kubectl -n "$namespace" "$@"
}

clean_up() {
    if [ "$failed" -gt 0 ]; then
        k get pods,pvc,jobs
        k logs -l app.kubernetes.io/name=pawl --all-containers --prefix --ignore-errors --tail 8
    fi
    reconnect 2>/dev/null
    kubectl delete namespace "$namespace" --wait=false
}

# ---- checks ----------------------------------------------------------------------------

# A check that the later ones need. They would wait for minutes without it.
step() { # NAME COMMAND...
    echo "== $SECONDS s: $1"
    require "$@"
}

# As until_true, but for Kubernetes, which takes minutes.
eventually() {
    local end=$((SECONDS + 600))
    until "$@" &>eventually.log; do
        [ "$SECONDS" -lt "$end" ] || return 1
        sleep 3
    done
}

# Runs a block of either guide for Kubernetes, in the namespace of the test.
follow_the_document() { # HEADING [N]
    local commands page=deploy/kubernetes.md
    grep -qxE "#+ $1" "$sources/docs/$page" || page=operate/kubernetes.md
    commands=$(guide "$page" "$@" |
        sed "/create namespace/d; s/-n pawl/-n $namespace/; s/\.pawl\.svc/.$namespace.svc/g
            s,namespaces/pawl,namespaces/$namespace,")
    bash -c "$commands"
}

# ---- the release -----------------------------------------------------------------------

install() { # FLAG...
    helm install pawl "$chart" --timeout 10m --set $small "$@" >helm.log && fetch_user root
}

upgrade() { # FLAG...
    helm upgrade pawl "$chart" --timeout 10m --reuse-values "$@" >helm.log
}

# With --wait, Helm 4 may report an error while the objects are still being deleted.
uninstall() {
    helm uninstall pawl && eventually has_pods 0 .
}

# Writes the files of a user's certificate to the directory USER.
fetch_user() { # USER
    local file data
    mkdir -p "$1"
    k get secret "pawl-user-$1" -o json | jq -r '.data | to_entries[] | "\(.key) \(.value)"' |
        while read -r file data; do
            base64 -d <<<"$data" >"$1/$file"
        done
}

url_of() { # POD
    echo "https://$1.pawl-members.$namespace.svc:2379"
}

ctl_as() { # USER COMMAND...: through the Service
    pawlctl --cacert "$1/ca.crt" --cert "$1/tls.crt" --key "$1/tls.key" --command-timeout 1m \
        --endpoints "https://pawl.$namespace.svc:2379" "${@:2}"
}

has_value() { # VALUE FLAG...
    [ "$(ctl_as root get /shop/k --print-value-only "${@:2}")" = "$1" ]
}

# Prints a line "NAME READY STATUS RESTARTS" for each member. kubectl would take most of the
# CPU time of the tests.
pods() {
    curl -fs -H 'Accept: application/json;as=Table;g=meta.k8s.io;v=v1' \
        "127.0.0.1:8001/api/v1/namespaces/$namespace/pods?labelSelector=pawl/member" |
        jq -r '.rows[]?.cells[:4] | join(" ")'
}

has_pods() { # N PATTERN
    local list
    list=$(pods) && [ "$(grep -cE "$2" <<<"$list")" = "$1" ]
}

has_ready_pods() { # N
    has_pods "$1" '1/1 Running'
}

pod_is() { # POD STATUS
    eventually has_pods 1 "^$1 .*($2)"
}

has_members() { # VOTERS LEARNERS
    [ "$(ctl_as root member list -w json | jq -r '.members | map(.isLearner // false)
        | "\(map(select(not)) | length) \(map(select(.)) | length)"')" = "$*" ]
}

settles() { # VOTERS [LEARNERS]
    eventually has_ready_pods $(($1 + ${2:-0})) && eventually has_members "$1" "${2:-0}"
}

# kubectl may wait forever for the deletion of a pod that was created again.
lose_volumes() { # POD...
    k delete pvc "${@/#/data-}" --wait=false && k delete pod "$@" --wait=false
}

# Prints a line for each member, which changes if its pod is replaced.
pod_ids() {
    k get pods -l pawl/member -o json | jq -r '.items[].metadata | "\(.uid) \(.deletionTimestamp)"'
}

has_same_pods() { # IDS: an earlier output of pod_ids
    [ -n "$1" ] && [ "$(pod_ids)" = "$1" ]
}

waits_for_init() { # POD
    curl -sm 5 "http://$1.pawl-members.$namespace.svc:2381/readyz" | grep -q 'pawld --init'
}

# A pod reports this only after all others have responded that they have no data either.
all_wait_for_init() {
    local pod
    for pod in pawl-{0,1,2}; do
        eventually waits_for_init "$pod" || return
    done
}

# No other pod reaches these pods, until `reconnect` or until they get a new address.
disconnect() { # POD...
    local pod addresses=
    for pod; do
        addresses+=${addresses:+,}$(k get pod "$pod" -o 'jsonpath={.status.podIP}')
    done
    nft "table inet $namespace { chain pods { type filter hook forward priority -10;
        ip saddr { $addresses } drop; ip daddr { $addresses } drop; }; }"
}

reconnect() {
    nft delete table inet "$namespace"
}

# The node gets N units of a resource, and prints the value with which a member needs one.
set_node_capacity() { # N
    kubectl patch node node --subresource status \
        -p "{\"status\": {\"capacity\": {\"test/$namespace\": $1}}}" >&2
    echo "resources.limits.test/$namespace=1"
}

# ---- writers ---------------------------------------------------------------------------

# One client has the URLs of the first members. One, or N, know only the Service.
# shellcheck disable=SC2120 # N is optional
start_writers() { # [N]
    local lists=("$(url_of pawl-0),$(url_of pawl-1),$(url_of pawl-2)")
    while [ ${#lists[@]} -le "${1:-1}" ]; do
        lists+=("https://pawl.$namespace.svc:2379")
    done
    coproc writer root "${lists[@]}"
    writers=$! writers_input=${COPROC[1]}
    read -r <&"${COPROC[0]}"
}

check_writers() {
    exec {writers_input}>&-
    check "the writers have lost nothing, and had no long pause" wait "$writers"
}
