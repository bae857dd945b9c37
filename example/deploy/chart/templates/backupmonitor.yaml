{{- $maxAge := int .Values.backup.maxAgeSeconds }}
{{- if and .Values.metrics.enabled .Values.backup.enabled $maxAge }}
{{- /* The rules for nodes select the jobs that start with connect. */}}
{{- $job := printf "backup-connect-%s-%s" .Release.Name .Release.Namespace -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-backup
  labels: {{ toJson .Values.metrics.labels }}
spec:
  selector: {matchLabels: {{ include "connect.labels" (list . "backup") }}}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
{{- /* Some collectors define only PodMonitor. helm template reports neither kind. */}}
{{- $kinds := .Capabilities.APIVersions }}
{{- if or ($kinds.Has "monitoring.coreos.com/v1/PrometheusRule") (not ($kinds.Has "monitoring.coreos.com/v1/PodMonitor")) }}
        # The rule below replaces the one in docs/monitoring/alerts.yml.
        - {action: replace, targetLabel: alerted_by, replacement: chart}
{{- $age := printf "connect_backup_age_seconds{job=%q}" $job }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}-backup
  labels: {{ toJson .Values.metrics.labels }}
spec:
  groups:
    - name: {{ $job }}
      rules:
        - alert: ConnectBackupStale
          expr: min by (job) ({{ $age }}) > {{ $maxAge }} or absent({{ $age }})
          for: 10m
          labels: {severity: critical}
          annotations:
            summary: The continuous backup of {{ .Release.Namespace }}/{{ .Release.Name }} is behind, or does not report its age
            description: Run kubectl logs -n {{ .Release.Namespace }} deployment/{{ .Release.Name }}-backup.
{{- end }}
{{- end }}
