# Routes clients to ready members.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  selector: {{ include "connect.labels" (list . "node") }}
  ports:
    - {name: client, port: 7001}
    {{- if .Values.http }}
    - {name: http, port: 7301}
    {{- end }}
---
# Gives each member a host name. Members must reach each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "connect.labels" (list . "node") }}
  ports: [{name: client, port: 7001}, {name: peer, port: 7101}, {name: admin, port: 7201}]
