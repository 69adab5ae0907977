{{- /* Each command of these jobs is idempotent, so a failed job can simply be retried. */}}
{{- $name := include "pawl.name" . }}
{{- $users := include "pawl.users" . | fromJson }}
{{- $urls := printf "--peer-urls=http://%s%%s-{}.%s:2380" $name (include "pawl.domain" .) }}
{{- $voters := list "member" "scale" (toString .Values.replicas) (printf $urls "") }}
{{- $replicas := list "member" "scale" (toString .Values.readReplicas) (printf $urls "-replica") "--learner" }}
{{- $scale := list (append $voters "--deployed=/deployed/replicas") (append $replicas "--deployed=/deployed/readReplicas") }}
{{- $hooks := dict "pre-rollback" $scale }}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members")).data }}
{{- $isSame := and (eq .replicas (toString $.Values.replicas)) (eq .readReplicas (toString $.Values.readReplicas)) }}
{{- /* If only some pods are ready, an interrupted hook may have removed the other members. */}}
{{- $ready := dig "status" "readyReplicas" 0 (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name) }}
{{- if not (and $isSame (has (toString $ready) (list "0" .replicas))) }}
{{- $_ := set $hooks "pre-upgrade" $scale }}
{{- end }}
{{- end }}
{{- range $event, $commands := $hooks }}
---
# The membership changes before the pods do: a voter must be removed while it still counts for
# the quorum, and a new pod becomes ready only after its member was added.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pawl.hook" (list $ "-scale" $event) | nindent 2 }}
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/sync-wave: "-1"
spec:
  backoffLimit: 2
  # The job must not change the members after Helm has given up, by default after 5 minutes.
  activeDeadlineSeconds: 270
  template:
    {{- include "pawl.commands" (list $ "scale" $commands) | nindent 4 }}
{{- end }}

{{- $additions := concat (ternary list (list $voters) (empty .Values.restore.file)) (ternary list (list $replicas) (empty .Values.readReplicas)) }}
{{- if $additions }}
{{- $pod := include "pawl.commands" (list . "add-members" $additions) }}
---
# This job adds the read replicas of a new cluster, and after a restore the other voters. A hook
# would run only after their pods are ready. A Job is immutable, so its name is derived from its
# pod template.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pawl.metadata" (list . (print "-add-members-" (sha256sum $pod | trunc 8))) | nindent 2 }}
spec:
  backoffLimit: 20
  template: {{- $pod | nindent 4 }}
{{- end }}

{{- if $users }}
{{- $words := concat (list "user" "provision" "root") (keys $users | sortAlpha) }}
{{- range $user, $permissions := $users }}
{{- /* A role has one permission per prefix, so a prefix that is in two lists gets readwrite. */}}
{{- $grants := dict }}
{{- range $access, $prefixes := $permissions }}
{{- range uniq $prefixes }}{{ $_ := set $grants . (ternary "readwrite" $access (hasKey $grants .)) }}{{ end }}
{{- end }}
{{- range $prefix, $access := $grants }}
{{- /* Kubernetes would replace $(NAME) in an argument, and turns $$ into $. */}}
{{- $words = append $words (printf "%s:%s:%s" $user $access (replace "$" "$$" $prefix)) }}
{{- end }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pawl.hook" (list . "-users" "post-install,post-upgrade,post-rollback") | nindent 2 }}
    argocd.argoproj.io/hook: PostSync
spec:
  template:
    {{- include "pawl.commands" (list . "users" (list $words (list "auth" "enable"))) | nindent 4 }}
{{- end }}

{{- with .Values.removedUsers }}
{{- /* `user delete` fails for a missing user, so the users are provisioned first. */}}
{{- $commands := list (concat (list "user" "provision") (uniq .)) }}
{{- range uniq . }}{{ $commands = append $commands (list "user" "delete" .) }}{{ end }}
---
# This hook needs a quorum, so it runs after the upgrade, which may be what restores the quorum.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pawl.hook" (list $ "-remove-users" "post-upgrade") | nindent 2 }}
    argocd.argoproj.io/hook: PostSync
spec:
  backoffLimit: 2
  # The job must not delete a user after Helm has given up, because a rollback may follow.
  activeDeadlineSeconds: 270
  template:
    {{- include "pawl.commands" (list $ "users" $commands) | nindent 4 }}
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
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 21600
      template:
        {{- $save := list "snapshot" "save" "/backups" (printf "--keep=%d" (int .Values.backup.keep)) }}
        {{- include "pawl.commands" (list . "backup" (list $save)) | nindent 8 }}
{{- end }}
