apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  replicas: {{ quote .Values.replicas }}
  cluster.toml: |
    {{- include "connect.settings" . | trim | nindent 4 }}
    {{- /* Initial members stay listed after their removal, because all nodes must agree on that list. */}}
    {{- range until (int (max .Values.replicas .Values.initialMembers)) }}
    {{- $id := add1 . }}
    {{- $host := include "connect.host" (list $ $id) }}

    [[member]]
    id = {{ $id }}
    join = {{ gt $id (int $.Values.initialMembers) }}
    peer = "{{ $host }}:7101"
    client = "{{ $host }}:7001"
    admin = "{{ $host }}:7201"
    listen_peer = ":7101"
    listen_client = ":7001"
    listen_admin = ":7201"
    {{- if $.Values.http }}
    http = "0.0.0.0:7301"
    {{- end }}
    {{- end }}
