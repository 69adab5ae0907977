{{/* The template of a member's pod. The argument is (list $ COMPONENT). */}}
{{- define "pawl.member" -}}
{{- $top := first . }}
{{- $name := include "pawl.name" $top }}
{{- $isVoter := eq (last .) "voter" }}
{{- include "pawl.pod" . }}
  {{- with $top.Values.affinity }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  topologySpreadConstraints:
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      nodeTaintsPolicy: Honor
      labelSelector:
        matchLabels:
          {{- include "pawl.selector" . | nindent 10 }}
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "pawl.selector" . | nindent 10 }}
  containers:
    - name: pawld
      {{- include "pawl.container" $top | nindent 6 }}
      env:
        - name: PAWL_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: PAWL_INITIAL_ADVERTISE_PEER_URLS
          value: http://$(PAWL_NAME).{{ include "pawl.domain" $top }}:2380
        - name: MEMBERS
          valueFrom:
            configMapKeyRef: {name: {{ $name }}-members, key: members}
      args:
        - --data-dir=/var/lib/pawl
        - --listen-client-urls={{ include "pawl.scheme" $top }}://0.0.0.0:2379
        - --advertise-client-urls={{ include "pawl.scheme" $top }}://$(PAWL_NAME).{{ include "pawl.domain" $top }}:2379
        - --listen-peer-urls=http://0.0.0.0:2380 # pawld encrypts this traffic itself
        - --listen-metrics-urls=http://0.0.0.0:2381 # probes have no certificate
        - --cluster-secret-file=/etc/pawl/cluster/secret
        {{- if $isVoter }}
        - --initial-cluster=$(MEMBERS)
        - --initial-cluster-state=wait # only `pawld --init` bootstraps a cluster
        {{- else }}
        - --initial-cluster=$(MEMBERS),$(PAWL_NAME)=$(PAWL_INITIAL_ADVERTISE_PEER_URLS)
        - --initial-cluster-state=existing
        - --read-replica
        {{- end }}
        {{- if $top.Values.tls.enabled }}
        - --cert-file=/etc/pawl/tls/tls.crt
        - --key-file=/etc/pawl/tls/tls.key
        - --trusted-ca-file=/etc/pawl/tls/ca.crt
        - --client-cert-auth
        {{- end }}
        {{- range $top.Values.extraArgs }}
        - {{ quote . }}
        {{- end }}
      ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
      # The Service must drop the pod before its clients reconnect. A connection to the
      # address of a pod that is gone gets no response, and gRPC waits 20 s for one.
      lifecycle:
        preStop:
          sleep: {seconds: 5}
      # This probe succeeds without a quorum and during a long start, because a
      # restart would help in neither case.
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        timeoutSeconds: 5
        failureThreshold: 6
      # This probe succeeds if the member serves clients and completes a linearizable read.
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 2
      # pawld derives its quota from the memory limit.
      resources: {{- toYaml $top.Values.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/pawl}
        - {name: cluster, mountPath: /etc/pawl/cluster, readOnly: true}
        {{- if $top.Values.tls.enabled }}
        - {name: tls, mountPath: /etc/pawl/tls, readOnly: true}
        {{- end }}
  volumes:
    - name: cluster
      secret: {secretName: {{ $name }}-cluster, defaultMode: 0440}
    {{- if $top.Values.tls.enabled }}
    - name: tls
      secret: {secretName: {{ $name }}-tls, defaultMode: 0440}
    {{- end }}
{{- end }}
