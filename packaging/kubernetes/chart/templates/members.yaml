{{- $name := include "pawl.name" . }}
{{- $users := include "pawl.users" . | fromJson }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $members = append $members (printf "%s-%d=http://%s-%d.%s:2380" $name . $name . (include "pawl.domain" $)) }}
{{- end -}}
# A member needs this list only when it starts without data. It is not in the
# pod template, so that a membership change does not restart any pod.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "pawl.metadata" (list . "-members") | nindent 2 }}
data:
  members: {{ join "," $members }}
  # Only the chart's hook reads these two values, to learn the counts before a change.
  replicas: {{ quote .Values.replicas }}
  readReplicas: {{ quote .Values.readReplicas }}
  {{- with $users }}
  # The next upgrade must list each of these users in `users` or in `removedUsers`.
  users: {{ keys . | sortAlpha | join "," | quote }}
  {{- end }}
