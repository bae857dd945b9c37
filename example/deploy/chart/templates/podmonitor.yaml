{{- if .Values.metrics.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.metrics.labels }}
spec:
  selector: {matchLabels: {{ include "connect.labels" (list . "node") }}}
  podMetricsEndpoints:
    - port: admin
      scheme: {{ include "connect.adminScheme" . }}
      relabelings:
        # The alert rules expect one job per cluster, whose name starts with connect.
        - {action: replace, targetLabel: job, replacement: connect-{{ .Release.Name }}-{{ .Release.Namespace }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- with .Values.tls.secret }}
      tlsConfig:
        serverName: {{ $.Release.Name }}.{{ $.Release.Namespace }}.svc
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        cert: {secret: {name: {{ quote . }}, key: operator.crt}}
        keySecret: {name: {{ quote . }}, key: operator.key}
      {{- end }}
      {{- with .Values.users.secret }}
      authorization: {credentials: {name: {{ quote . }}, key: node.token}}
      {{- end }}
{{- end }}
