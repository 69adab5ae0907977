{{/* The prefix of all object names. */}}
{{- define "pawl.name" -}}
{{ .Release.Name }}{{ if not (contains "pawl" .Release.Name) }}-pawl{{ end }}
{{- end }}

{{/* The DNS domain under which each member is reachable by its pod name. */}}
{{- define "pawl.domain" -}}
{{ include "pawl.name" . }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "pawl.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "pawl.labels" -}}
app.kubernetes.io/name: pawl
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The users, as JSON. Helm keeps the null of `--set users.NAME=null` if the command is repeated,
     or if an earlier attempt has failed. */}}
{{- define "pawl.users" -}}
{{- $users := dict }}
{{- range $user, $permissions := .Values.users }}
{{- if kindIs "map" $permissions }}{{ $_ := set $users $user $permissions }}{{ end }}
{{- end }}
{{- toJson $users }}
{{- end }}

{{/* The labels of the pods of one component. The argument is (list $ COMPONENT). */}}
{{- define "pawl.selector" -}}
{{ include "pawl.labels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The metadata of an object. The argument is (list $ NAME-SUFFIX). */}}
{{- define "pawl.metadata" -}}
name: {{ include "pawl.name" (first .) }}{{ last . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "pawl.labels" (first .) | nindent 2 }}
{{- end }}

{{/* "true" if Helm itself installs or upgrades, and empty under a plain `helm template`, where
     `lookup` returns nothing, not even an empty list. */}}
{{- define "pawl.isLive" -}}
{{ if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* "true" for a `helm install` that finds no PVC from an earlier release of the same name. */}}
{{- define "pawl.isFirstInstall" -}}
{{- $claims := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}
{{- $isFirst := and .Release.IsInstall $claims }}
{{- range $claims.items }}
{{- if regexMatch (printf "^data-%s-(replica-)?[0-9]+$" (include "pawl.name" $)) .metadata.name }}
{{- $isFirst = false }}
{{- end }}
{{- end }}
{{- if $isFirst }}true{{ end }}
{{- end }}

{{/* The update strategy for voter pods. A rolling update begins with the last pod, even if the
     quorum needs it. So it is the default only where statefulsets.yaml can check that first. */}}
{{- define "pawl.updateStrategy" -}}
{{ .Values.updateStrategy | default (ternary "OnDelete" "RollingUpdate" (empty (include "pawl.isLive" .))) }}
{{- end }}

{{/* The spec of a member's volume claim. */}}
{{- define "pawl.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.storage.size }}
{{- end }}

{{/* The metadata of a hook. The argument is (list $ NAME-SUFFIX EVENTS). */}}
{{- define "pawl.hook" -}}
{{ include "pawl.metadata" (initial .) }}
annotations:
  helm.sh/hook: {{ last . }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* The common part of a pod template. The argument is (list $ COMPONENT). */}}
{{- define "pawl.pod" -}}
{{- $values := (first .).Values -}}
metadata:
  labels:
    {{- include "pawl.selector" . | nindent 4 }}
    {{- if has (last .) (list "voter" "replica") }}
    pawl/member: "true"
    {{- end }}
    {{- with $values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with $values.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  automountServiceAccountToken: false
  # Otherwise the Service `pawl` adds variables such as PAWL_PORT, and pawld
  # reads all variables that begin with PAWL_ as settings.
  enableServiceLinks: false
  securityContext: {{- toYaml $values.podSecurityContext | nindent 4 }}
  {{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
  {{- with get $values $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- with $values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
{{- end }}

{{/* The fields that all containers have. */}}
{{- define "pawl.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The pod template of a Job that runs pawlctl commands in sequence, as the user root. The
     image has no shell, so each command is a container, and all but the last are init
     containers. The argument is (list $ COMPONENT COMMANDS); a command is a list of words. */}}
{{- define "pawl.commands" -}}
{{- $top := first . }}
{{- $name := include "pawl.name" $top }}
{{- $isBackup := eq (index . 1) "backup" }}
{{- $isScale := eq (index . 1) "scale" }}
{{- $commands := last . }}
{{- $endpoints := list }}
{{- /* Before the members change, any of the 9 possible voters may be the only one running. */}}
{{- range until (ternary 9 (int $top.Values.replicas) $isScale) }}
{{- $endpoints = append $endpoints (printf "%s://%s-%d.%s:2379" (include "pawl.scheme" $top) $name . (include "pawl.domain" $top)) }}
{{- end }}
{{- include "pawl.pod" (initial .) }}
  restartPolicy: Never
  {{- range $i, $words := $commands }}
  {{- if eq (add1 $i) (len $commands) }}
  containers:
  {{- else if eq $i 0 }}
  initContainers:
  {{- end }}
    - name: step-{{ add1 $i }}
      {{- include "pawl.container" $top | nindent 6 }}
      command: [/usr/bin/pawlctl, --command-timeout=1m]
      args: {{ toJson $words }}
      env:
        - {name: PAWLCTL_ENDPOINTS, value: {{ join "," $endpoints | quote }}}
        {{- if $top.Values.tls.enabled }}
        - {name: PAWLCTL_CACERT, value: /etc/pawl/user/ca.crt}
        - {name: PAWLCTL_CERT, value: /etc/pawl/user/tls.crt}
        - {name: PAWLCTL_KEY, value: /etc/pawl/user/tls.key}
        {{- end }}
      resources:
        requests: {cpu: 50m, memory: 64Mi}
        limits: {memory: 512Mi}
      volumeMounts:
        {{- if $top.Values.tls.enabled }}
        - {name: user, mountPath: /etc/pawl/user, readOnly: true}
        {{- end }}
        {{- if $isBackup }}
        - {name: backups, mountPath: /backups}
        {{- else if $isScale }}
        - {name: deployed, mountPath: /deployed, readOnly: true}
        {{- end }}
  {{- end }}
  volumes:
    {{- if $top.Values.tls.enabled }}
    - name: user
      secret: {secretName: {{ $name }}-user-root, defaultMode: 0440}
    {{- end }}
    {{- if $isBackup }}
    - name: backups
      persistentVolumeClaim: {claimName: {{ quote $top.Values.backup.claim }}}
    {{- else if $isScale }}
    - name: deployed
      configMap: {name: {{ $name }}-members, optional: true}
    {{- end }}
{{- end }}
