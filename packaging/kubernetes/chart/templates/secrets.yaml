{{- $name := include "pawl.name" . }}
{{- $users := include "pawl.users" . | fromJson }}
{{- $namespace := .Release.Namespace }}

{{- if .Values.createSecrets }}
{{- $old := lookup "v1" "Secret" $namespace (printf "%s-cluster" $name) }}
---
# Members authenticate each other with this secret.
apiVersion: v1
kind: Secret
metadata:
  {{- include "pawl.metadata" (list . "-cluster") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $old }}
{{- end }}

{{- if .Values.tls.enabled }}
{{- $hosts := concat (list "localhost") .Values.tls.extraHosts }}
{{- range list $name (printf "%s-replicas" $name) }}
{{- $hosts = concat $hosts (list . (printf "%s.%s" . $namespace)) }}
{{- end }}
{{- range list $name (printf "%s-replicas" $name) (printf "*.%s-members" $name) }}
{{- $host := printf "%s.%s.svc" . $namespace }}
{{- $hosts = concat $hosts (list $host (printf "%s.%s" $host $.Values.tls.clusterDomain)) }}
{{- end }}
{{- /* The members' common name contains a dot, so it cannot collide with a user name. */}}
{{- $certificates := list (dict "end" "-tls" "name" "pawl.member" "hosts" $hosts) }}
{{- range append (keys $users | sortAlpha) "root" }}
{{- $certificates = append $certificates (dict "end" (printf "-user-%s" .) "name" . "hosts" list) }}
{{- end }}

{{- if .Values.tls.issuerRef }}
{{- range $certificates }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "pawl.metadata" (list $ .end) | nindent 2 }}
  annotations: {argocd.argoproj.io/sync-wave: "-2"} # before the scaling hook
spec:
  secretName: {{ $name }}{{ .end }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  commonName: {{ quote .name }}
  {{- if .hosts }}
  dnsNames: {{ toJson .hosts }}
  {{- end }}
  usages: [digital signature, {{ if .hosts }}server auth{{ else }}client auth{{ end }}]
  privateKey: {algorithm: ECDSA}
  # The alert PawlCertificateExpiresSoon fires when a quarter of the duration remains.
  duration: 2160h
  renewBefore: 1080h
{{- end }}

{{- else if .Values.createSecrets }}
{{- $ca := dict }}
{{- with (lookup "v1" "Secret" $namespace (printf "%s-ca" $name)).data }}
{{- $ca = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
{{- $ca = genCAWithKey (printf "CA of %s.%s" $name $namespace) 7300 (genPrivateKey "ecdsa") }}
{{- end }}
---
# The CA signs the other certificates. No pod gets its key.
apiVersion: v1
kind: Secret
metadata:
  {{- include "pawl.metadata" (list . "-ca") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
{{- range $certificates }}
{{- /* A renewed certificate keeps its key, so a program may read the two files at different times. */}}
{{- $old := lookup "v1" "Secret" $namespace (print $name .end) }}
{{- $key := dig "data" "tls.key" (genPrivateKey "ecdsa" | b64enc) $old | b64dec }}
{{- $new := genSignedCertWithKey .name nil .hosts (int $.Values.tls.days) $ca $key }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "pawl.metadata" (list $ .end) | nindent 2 }}
type: kubernetes.io/tls
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $new.Cert }}
  tls.key: {{ b64enc $new.Key }}
{{- end }}
{{- end }}
{{- end }}
