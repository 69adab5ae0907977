{{- $name := include "pawl.name" . }}
{{- $strategy := include "pawl.updateStrategy" . }}
{{- $hash := print $strategy (include "pawl.member" (list . "voter")) | sha256sum | trunc 16 }}

{{- /* With the policy Parallel, older versions ignore minReadySeconds: kubernetes#119234. */}}
{{- if and (eq $strategy "RollingUpdate") (semverCompare "<1.34.0-0" .Capabilities.KubeVersion.Version) }}
{{- fail (printf "rolling updates require Kubernetes 1.34, because %s does not pause between two voters. Add --set updateStrategy=OnDelete, and after an upgrade delete the pods one at a time" .Capabilities.KubeVersion.Version) }}
{{- end }}

{{- /* A rolling update stops the last voter first, and each remaining one only when all later
       ones are ready. It therefore keeps the quorum if the voters before the last one form a
       quorum now. A cluster of one or two voters cannot tolerate a failure anyway, so it is
       enough that all of them are running. */}}
{{- with and (eq $strategy "RollingUpdate") (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- $count := min .spec.replicas $.Values.replicas }}
{{- $needed := min (add1 (div $count 2)) (sub $count 1) }}
{{- $ready := 0 }}
{{- range untilStep 0 (int (sub $count 1)) 1 }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}
{{- $ready = add1 $ready }}
{{- end }}
{{- end }}
{{- end }}
{{- $replacesPods := ne $hash (dig "metadata" "annotations" "pawl/pod-hash" "" .) }}
{{- if and $replacesPods (lt $ready $needed) }}
{{- fail (printf "this upgrade would replace the pod %s-%d, but the other voters have no quorum: %d are ready, and %d are needed. Bring them back first. If that requires new chart values, add --set updateStrategy=OnDelete, and then delete the affected pods" $name (sub $count 1) $ready $needed) }}
{{- end }}
{{- end }}

{{- range $component := list "voter" "replica" }}
{{- $isVoter := eq $component "voter" }}
{{- $count := ternary $.Values.replicas $.Values.readReplicas $isVoter }}
{{- if $count }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "pawl.metadata" (list $ (ternary "" "-replica" $isVoter)) | nindent 2 }}
  {{- if and $isVoter (include "pawl.isLive" $) }}
  annotations:
    pawl/pod-hash: {{ quote $hash }}
  {{- end }}
spec:
  replicas: {{ $count }}
  serviceName: {{ $name }}-members
  # No member becomes ready alone, so all must start together. Updates are still sequential.
  podManagementPolicy: Parallel
  # During an update, the next pod stops only after this pod's old address has expired from DNS.
  minReadySeconds: {{ $.Values.minReadySeconds }}
  {{- if $isVoter }}
  # A rolling update does not check the quorum: see "Upgrades" in docs/operate/kubernetes.md.
  updateStrategy: {type: {{ $strategy }}}
  {{- else }}
  # The voters have all the data. Their PVCs are retained, or `kubectl scale` could delete it.
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Delete}
  {{- end }}
  selector:
    matchLabels:
      {{- include "pawl.selector" (list $ $component) | nindent 6 }}
  template:
    {{- include "pawl.member" (list $ $component) | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "pawl.claim" $ | nindent 8 }}
{{- end }}
{{- end }}
