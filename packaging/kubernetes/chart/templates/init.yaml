{{- /* These hooks bootstrap the cluster. The Job writes the bootstrap request, or the restored
       data, to the first voter's volume. No other object records it, so neither a rollback
       nor a new volume can trigger a second bootstrap. */}}
{{- if include "pawl.isFirstInstall" . }}
{{- $first := print (include "pawl.name" .) "-0" }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $first }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "pawl.selector" (list . "voter") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    # With the default policy, Helm would first delete any claim with this name.
    helm.sh/hook-delete-policy: hook-failed
spec:
  {{- include "pawl.claim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pawl.hook" (list . "-init" "pre-install") | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    {{- include "pawl.pod" (list . "init") | nindent 4 }}
      restartPolicy: Never
      # This pod may determine where the volume is provisioned, so it has the affinity and
      # resources of a member.
      affinity: {{ toJson .Values.affinity }}
      containers:
        - name: pawld
          {{- include "pawl.container" . | nindent 10 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          args:
            - --data-dir=/var/lib/pawl
            {{- if .Values.restore.file }}
            - --name={{ $first }}
            - --initial-advertise-peer-urls=http://{{ $first }}.{{ include "pawl.domain" . }}:2380
            - {{ print "--restore-from=/backups/" .Values.restore.file | quote }}
            {{- range .Values.restore.extraArgs }}
            - {{ quote . }}
            {{- end }}
            {{- else }}
            - --init
            {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pawl}
            {{- if .Values.restore.file }}
            - {name: backups, mountPath: /backups, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $first }}}
        {{- if .Values.restore.file }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ .Values.restore.claim | default .Values.backup.claim | quote }}
        {{- end }}
{{- end }}
