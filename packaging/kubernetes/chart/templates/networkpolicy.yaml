{{- if .Values.networkPolicy.enabled }}
# This policy restricts the connections to members. Kubernetes always admits the kubelet's probes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "pawl.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "pawl.labels" . | nindent 6 }}
      pawl/member: "true"
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels:
              {{- include "pawl.labels" . | nindent 14 }}
              pawl/member: "true"
    # The chart's own Jobs are clients too.
    - ports: [{port: 2379}]
      from:
        - podSelector:
            matchLabels:
              {{- include "pawl.labels" . | nindent 14 }}
        {{- with .Values.networkPolicy.clients }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- /* A rule with an empty list of sources would admit everyone. */}}
    {{- with .Values.networkPolicy.metrics }}
    - ports: [{port: 2381}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
