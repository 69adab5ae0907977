{{- /* Validation for which values.schema.json cannot give a useful error. Creates no objects. */}}
{{- $name := include "pawl.name" . }}
{{- $users := include "pawl.users" . | fromJson }}
{{- $voters := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if gt (len $name) 36 }}
{{- fail (printf "the name %s is longer than 36 characters; choose a shorter release name" $name) }}
{{- end }}
{{- if and $users (not .Values.tls.enabled) }}
{{- fail "users requires tls.enabled, because a user is identified by its certificate" }}
{{- end }}
{{- /* With --reuse-values, a release of an older chart has no removedUsers. */}}
{{- $removed := .Values.removedUsers | default list }}
{{- $listed := concat (keys $users) $removed }}
{{- if has "root" $listed }}
{{- fail "users and removedUsers must not list root: that user always exists, and has all permissions" }}
{{- end }}
{{- range $removed }}
{{- if hasKey $users . }}
{{- fail (printf "the user %s is in both users and removedUsers. To delete it, upgrade with --reset-then-reuse-values --set users.%s=null. To keep it, take it out of removedUsers, or empty that list with --set-json 'removedUsers=[]'" . .) }}
{{- end }}
{{- end }}
{{- $forgotten := list }}
{{- range dig "data" "users" "" (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members")) | splitList "," | compact }}
{{- if not (has . $listed) }}{{ $forgotten = append $forgotten . }}{{ end }}
{{- end }}
{{- with $forgotten }}
{{- fail (printf "the release has users that are in neither users nor removedUsers: %s. To keep them, add --reuse-values, or pass the file that defines them. To delete them, list them in removedUsers" (join ", " .)) }}
{{- end }}
{{- if and .Values.metrics.rules (not .Values.metrics.podMonitor) }}
{{- fail "metrics.rules requires metrics.podMonitor, which sets the labels that the rules select" }}
{{- end }}
{{- if and .Release.IsUpgrade (not $voters) (not (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members"))) (lookup "batch/v1" "Job" .Release.Namespace (print $name "-init")) }}
{{- fail (printf "the installation failed, and an upgrade cannot finish it. Run `kubectl -n %s describe pods -l job-name=%s-init` to see why. Then see \"Remove a cluster\" in docs/operate/kubernetes.md, and install again" .Release.Namespace $name) }}
{{- end }}
{{- if .Values.restore.file }}
{{- if not (or .Values.restore.claim .Values.backup.claim) }}
{{- fail "restore.file requires restore.claim or backup.claim to name the volume claim that contains the file" }}
{{- end }}
{{- if not (include "pawl.isFirstInstall" .) }}
{{- fail "restore.file can only be used with `helm install`, and only if the release has no existing volume claims. To keep the data, add --set restore.file= to the command. To replace it, see \"Start from a backup\" or \"Restore with GitOps\" in docs/operate/kubernetes.md" }}
{{- end }}
{{- end }}

{{- /* A removed member never starts again, so a new member must not get its volume. */}}
{{- with and (dig "status" "readyReplicas" 0 $voters) (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members")) }}
{{- range untilStep (len (splitList "," .data.members)) (int $.Values.replicas) 1 }}
{{- $claim := printf "data-%s-%d" $name . }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
{{- fail (printf "the volume claim %s is left over from an earlier member, and a new member needs an empty volume. If `pawlctl member list` does not show %s-%d, run: kubectl -n %s delete pvc %s" $claim $name . $.Release.Namespace $claim) }}
{{- end }}
{{- end }}
{{- end }}
