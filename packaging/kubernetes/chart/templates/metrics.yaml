{{- $job := printf "%s/%s" .Release.Namespace (include "pawl.name" .) }}

{{- if .Values.metrics.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "pawl.metadata" (list . "") | nindent 2 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "pawl.labels" . | nindent 6 }}
      pawl/member: "true"
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        - {targetLabel: job, replacement: {{ quote $job }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        - {targetLabel: component, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]}
{{- end }}

{{- if .Values.metrics.rules }}
{{- $rules := .Files.Get "files/alerts.yml" | replace `job="pawl"` (printf "job=%q" $job) }}
{{- /* The quorum alert counts members, and must not count read replicas. */}}
{{- $rules = replace "count by (job) (up{" `count by (job) (up{component="voter",` $rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "pawl.metadata" (list . "") | nindent 2 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- fromYaml $rules | toYaml | nindent 2 }}
{{- end }}

{{- if .Values.metrics.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "pawl.metadata" (list . "-dashboard") | nindent 2 }}
    grafana_dashboard: "1"
data:
  pawl.json: {{ .Files.Get "files/grafana.json" | quote }}
{{- end }}
