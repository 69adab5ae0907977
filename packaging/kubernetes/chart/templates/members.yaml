{{- $name := include "pawl.name" . }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $members = append $members (printf "%s-%d=http://%s-%d.%s:2380" $name . $name . (include "pawl.domain" $)) }}
{{- end -}}
# A member needs this list only when it starts without data. It is not in the
# template of the pods, so that a change of the members restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "pawl.metadata" (list . "-members") | nindent 2 }}
data:
  members: {{ join "," $members }}
  # Only the chart's hook reads these two: before a change, they have the old numbers.
  replicas: {{ quote .Values.replicas }}
  readReplicas: {{ quote .Values.readReplicas }}
