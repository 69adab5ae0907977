#!/usr/bin/env bash
# test_values.sh - the parts of the Helm chart that are only rendered: errors in the values,
# the NetworkPolicy, and the objects for cert-manager, Prometheus and Grafana.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
. tests/lib.bash
. tests/kubernetes/kubernetes.bash
kubernetes_fetch || exit
test_begin
chart=packaging/kubernetes/chart

render() { # FLAG...: writes all objects to objects.json
    helm template pawl $chart -n shop "$@" 2>"$dir/helm.log" |
        kubectl patch --local -f - --type merge -p '{}' -o json >"$dir/objects.json"
}

objects() { # KIND FILTER
    jq -rse "map(select(.kind == \"$1\")) | $2" "$dir/objects.json"
}

check "helm finds no fault in the chart" helm lint --strict --quiet $chart
check "pawl.yaml is what the chart makes now: make kubernetes-manifest" \
    diff packaging/kubernetes/pawl.yaml <(packaging/kubernetes/make-manifest)
while read -r values text; do
    check "$values is rejected" fails_with "$text" helm template pawl $chart --set "$values"
done <<'END'
replicaCount=5                              replicaCount
replicas=0                                  replicas
users.app.raed={/a}                         raed
users.root.read={/a}                        must not list root
removedUsers={root}                         must not list root
removedUsers={app:read:/}                   removedUsers
users.app.read={/a},removedUsers={app}      app is in both
users.app.read={/a},tls.enabled=false       requires tls.enabled
metrics.rules=true                          requires metrics.podMonitor
restore.file=a.db                           requires restore.claim
restore.file=a.db,backup.claim=b            can only be used with
END

check "Kubernetes 1.33 gets no rolling update" fails_with "require Kubernetes 1.34" \
    helm template pawl $chart --kube-version 1.33.4 --set updateStrategy=RollingUpdate
check "it can use OnDelete" render --kube-version 1.33.4 --set updateStrategy=OnDelete
check "Kubernetes 1.34 gets one" render --kube-version 1.34.0-gke.1 --set updateStrategy=RollingUpdate

render
check "rendered manifests ask for no cluster" objects Job 'map(.metadata.name) == ["pawl-scale"]'
check "it has no claim that a tool could prune" objects PersistentVolumeClaim '. == []'
check "it has no NetworkPolicy" objects NetworkPolicy '. == []'

render --set 'removedUsers={a,b,a}'
removal='.[] | select(.metadata.name == "pawl-remove-users")'
check "users are deleted after an upgrade or a sync, and at no other time" prints_exactly 'post-upgrade PostSync' \
    objects Job "$removal"'.metadata.annotations | [."helm.sh/hook", ."argocd.argoproj.io/hook"] | join(" ")'
check "a user that is listed twice is deleted once" \
    prints_exactly 'user provision a b, user delete a, user delete b' \
    objects Job "$removal"'.spec.template.spec
        | .initContainers + .containers | map(.args | join(" ")) | join(", ")'
render --set 'users.a=null,removedUsers={a}' --set-json 'users.b={}'
check "a null user gets no certificate, but one without permissions does" \
    objects Secret 'map(.metadata.name | select(test("-user-"))) | sort == ["pawl-user-b", "pawl-user-root"]'
check "the values of an older chart, which lack removedUsers, are accepted" render --set removedUsers=null

# selected FILTER prints what these selectors of the NetworkPolicy match: the components of the
# rendered pods, a pod of another release ("other"), and namespaces.
selected() {
    jq -rs '"app.kubernetes.io/component" as $component
        | [.. | .template?.metadata.labels // empty] as $own
        | ($own + ($own | map(."app.kubernetes.io/instance" = "other" | .[$component] = "other"))) as $pods
        | [.[] | select(.kind == "NetworkPolicy").spec | '"$1"'
            | .namespaceSelector.matchLabels[]? //
              (.podSelector.matchLabels as $wanted | $pods[] | select(. + $wanted == .)[$component])]
        | unique | join(" ")' "$dir/objects.json"
}

# A rule without sources admits everyone.
admitted() { selected ".ingress[] | select(.ports[].port == $1) | .from[]? // {}"; } # PORT

render -f <(guide deploy/kubernetes.md 'Network policy') --set readReplicas=1,backup.claim=b
check "the NetworkPolicy applies to all members" prints_exactly 'replica voter' selected .
check "only they reach the peer port" prints_exactly 'replica voter' admitted 2380
check "Jobs and the listed clients reach the client port" \
    prints_exactly 'add-members backup replica scale shop voter' admitted 2379
check "the listed sources reach the metrics port" prints_exactly monitoring admitted 2381
render --set networkPolicy.enabled=true
check "by default, the whole namespace reaches the client port" prints other admitted 2379
render --set networkPolicy.enabled=true --set-json 'networkPolicy.clients=[]'
check "an empty list admits no other client" prints_exactly 'scale voter' admitted 2379
check "an empty list closes the metrics port" prints_exactly '' admitted 2381

render --set 'tls.issuerRef.name=ca,users.app.read={/a}'
check "cert-manager fills the Secrets of members and users" \
    objects Certificate 'map(.spec.secretName) | sort == ["pawl-tls", "pawl-user-app", "pawl-user-root"]'
check "the chart then creates no certificates" objects Secret 'map(.metadata.name) == ["pawl-cluster"]'

render -f <(guide deploy/kubernetes.md Metrics)
check "the dashboard is that of examples/" diff -B examples/grafana.json \
    <(objects ConfigMap '.[] | select(.metadata.labels.grafana_dashboard).data[]')
job=$(objects PodMonitor '.[].spec.podMetricsEndpoints[].relabelings[]
    | select(.targetLabel == "job").replacement')
objects PrometheusRule '.[].spec' >"$dir/rules.yml"
# Two of three voters run. The two replicas must not hide that the quorum is at risk.
cat >"$dir/rules_test.yml" <<END
rule_files: [rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="$job",instance="0",component="voter"}', values: 1+0x9}
      - {series: 'up{job="$job",instance="1",component="voter"}', values: 1+0x9}
      - {series: 'up{job="$job",instance="2",component="voter"}', values: 0+0x9}
      - {series: 'up{job="$job",instance="3",component="replica"}', values: 1+0x9}
      - {series: 'up{job="$job",instance="4",component="replica"}', values: 1+0x9}
    promql_expr_test:
      - expr: count(ALERTS{alertname=~"PawlQuorumAtRisk|PawlMemberDown",alertstate="firing"})
        eval_time: 8m
        exp_samples: [{value: 2}]
END
check "the rules select the job of the PodMonitor, and count only voters" \
    promtool test rules "$dir/rules_test.yml"
