{{- $backup := .Values.backup }}
{{- if $backup.enabled -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-backup
spec:
  replicas: 1
  strategy: {type: Recreate} # a backup has one writer
  selector: {matchLabels: {{ include "connect.labels" (list . "backup") }}}
  template:
    metadata:
      labels: {{ include "connect.labels" (list . "backup") }}
    spec:
      {{- include "connect.pod" (list . "admin.token") | nindent 6 }}
        {{- if not $backup.url }}
        - {name: data, persistentVolumeClaim: {claimName: {{ .Release.Name }}-backup}}
        {{- end }}
      containers:
        - name: backup
          command: [connect, backup, --follow, {{ $backup.url | default "/data/backup" | quote }}, --keep, {{ quote $backup.keep }}]
          resources: {{ toJson .Values.toolResources }}
          {{- include "connect.container" (list . (not $backup.url)) | nindent 10 }}
          {{- with $backup.secret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
{{- if not $backup.url }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backup
  annotations: {helm.sh/resource-policy: keep}
spec:
  {{- include "connect.claim" $backup.storage | nindent 2 }}
{{- end }}
{{- end }}
