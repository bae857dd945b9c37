# Removes members before their pods are deleted. If it fails, Helm changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-remove
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ include "connect.labels" (list . "remove") }}
    spec:
      restartPolicy: Never
      {{- include "connect.pod" (list . "admin.token") | nindent 6 }}
      containers:
        - name: remove
          command: [sh, -euc, {{ .Files.Get "scripts/remove.sh" | toJson }}]
          resources: {{ toJson .Values.toolResources }}
          {{- include "connect.container" (list . false) | nindent 10 }}
            - {name: REPLICAS, value: {{ quote .Values.replicas }}}
{{- if not .Values.maintenance }}
---
# Adds the pods that are not members yet. It cannot be a hook: helm --wait would first wait for those pods to be ready.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job is immutable and runs once, so each revision has its own.
  name: {{ .Release.Name }}-add-{{ list .Release.Revision .Chart.Version .Values | toJson | sha256sum | trunc 8 }}
  labels: {{ include "connect.labels" (list . "add") }}
spec:
  backoffLimit: 1000
  template:
    metadata:
      labels: {{ include "connect.labels" (list . "add") }}
    spec:
      restartPolicy: OnFailure
      {{- include "connect.pod" (list . "admin.token") | nindent 6 }}
      containers:
        - name: add
          command: [connect, member, add, --timeout=1h]
          args:
            {{- range until (int .Values.replicas) }}
            - {{ include "connect.host" (list $ (add1 .)) }}:7201
            {{- end }}
          resources: {{ toJson .Values.toolResources }}
          {{- include "connect.container" (list . false) | nindent 10 }}
{{- end }}
