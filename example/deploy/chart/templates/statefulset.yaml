{{- $labels := include "connect.labels" (list . "node") }}
{{- $startupDelay := include "connect.startupDelay" . }}
{{- $shutdownDelay := int .Values.shutdownDelaySeconds }}
{{- $scheme := include "connect.adminScheme" . | upper -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  annotations: # for the scale guard
    connect/replicas: {{ quote .Values.replicas }}
    connect/revision: {{ quote .Release.Revision }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.replicas }}
  ordinals: {start: 1}
  podManagementPolicy: Parallel # no member becomes ready alone
  minReadySeconds: {{ sub .Values.minReadySeconds $startupDelay }}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ include "connect.podLabels" (list . "node") }}
      annotations:
        # The checksum excludes the members, so that scaling restarts no pod.
        connect/settings: {{ include "connect.settings" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "connect.pod" (list . "node") | nindent 6 }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
      terminationGracePeriodSeconds: {{ add $shutdownDelay 30 }}
      {{- with .Values.topologyKey }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: {{ quote . }}, labelSelector: {matchLabels: {{ $labels }}}}
      {{- end }}
      {{- if not .Values.maintenance }}
      initContainers:
        - name: prepare
          command: [sh, -euc, {{ .Files.Get "scripts/prepare.sh" | toJson }}]
          resources: {{ toJson .Values.toolResources }}
          {{- include "connect.nodeContainer" . | nindent 10 }}
      {{- end }}
      containers:
        - name: node
          {{- include "connect.nodeContainer" . | nindent 10 }}
            {{- if .Values.insecure }}
            - {name: CONNECT_LISTEN_INSECURE, value: "true"}
            {{- end }}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          resources: {{ toJson .Values.resources }}
          ports:
            - {name: client, containerPort: 7001}
            - {name: peer, containerPort: 7101}
            - {name: admin, containerPort: 7201}
            {{- if .Values.http }}
            - {name: http, containerPort: 7301}
            {{- end }}
          {{- if .Values.maintenance }}
          {{- include "connect.idle" . | nindent 10 }}
          {{- with .Values.backup.secret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          {{- else }}
          args: {{ toJson .Values.args }}
          {{- if $shutdownDelay }}
          lifecycle: {preStop: {sleep: {seconds: {{ $shutdownDelay }}}}}
          {{- end }}
          startupProbe: # only delays readiness
            exec: {command: ["true"]}
            initialDelaySeconds: {{ $startupDelay }}
            timeoutSeconds: 10
            periodSeconds: 1
          livenessProbe:
            httpGet: {path: /healthz, port: 7201, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /readyz, port: 7201, scheme: {{ $scheme }}}
            timeoutSeconds: 2
            periodSeconds: 2
          {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations:
          # Claim templates are immutable, so the API server also rejects a change that was rendered with helm template.
          connect/fixed: {{ include "connect.fixed" . | quote }}
      spec:
        {{- include "connect.claim" .Values.storage | nindent 8 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1 # a shard with three replicas tolerates one failure, however large the cluster is
  selector: {matchLabels: {{ $labels }}}
