{{- /* Each command of these jobs may be repeated, so a job that fails simply begins again. */}}
{{- $name := include "pawl.name" . }}
{{- $urls := printf "--peer-urls=http://%s%%s-{}.%s:2380" $name (include "pawl.domain" .) }}
{{- $voters := list "member" "scale" (toString .Values.replicas) (printf $urls "") }}
{{- $replicas := list "member" "scale" (toString .Values.readReplicas) (printf $urls "-replica") "--learner" }}
---
# The members change before the pods do: a voter must be removed while it still counts for
# the quorum, and a new pod becomes ready only after its member was added. An upgrade that
# keeps the numbers does not run this hook, so it needs no quorum.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pawl.metadata" (list . "-scale") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if include "pawl.isScaled" . }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  # The job must not change the members after Helm has given up, by default after 5 minutes.
  activeDeadlineSeconds: 270
  template:
    {{- include "pawl.commands" (list . "scale" (list $voters $replicas)) | nindent 4 }}

{{- if and .Values.readReplicas (eq (include "pawl.state" .) "new") }}
---
# This job adds the read replicas of a new cluster. It cannot be a hook, because
# `helm install --wait` runs hooks only after all pods are ready.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pawl.metadata" (list . (printf "-add-replicas-%d" .Release.Revision)) | nindent 2 }}
spec:
  backoffLimit: 20
  template:
    {{- include "pawl.commands" (list . "scale" (list $replicas)) | nindent 4 }}
{{- end }}

{{- if .Values.users }}
{{- $commands := list (list "user" "add" "root" "--no-password" "--if-not-exists") (list "auth" "enable") }}
{{- range $user, $permissions := .Values.users }}
{{- $commands = append $commands (list "role" "add" $user "--if-not-exists") }}
{{- range $access, $prefixes := $permissions }}
{{- range $prefixes }}
{{- /* Kubernetes would replace $(NAME) in an argument, and turns $$ into $. */}}
{{- $commands = append $commands (list "role" "grant-permission" "--prefix" "--" $user $access (replace "$" "$$" .)) }}
{{- end }}
{{- end }}
{{- $commands = append $commands (list "user" "add" $user "--no-password" "--if-not-exists") }}
{{- $commands = append $commands (list "user" "grant-role" $user $user) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pawl.metadata" (list . "-users") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  template:
    {{- include "pawl.commands" (list . "users" $commands) | nindent 4 }}
{{- end }}

{{- if .Values.backup.claim }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "pawl.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would prevent all later ones.
      activeDeadlineSeconds: 21600
      template:
        {{- $save := list "snapshot" "save" "/backups" (printf "--keep=%d" (int .Values.backup.keep)) }}
        {{- include "pawl.commands" (list . "backup" (list $save)) | nindent 8 }}
{{- end }}
