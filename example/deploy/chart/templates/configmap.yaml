apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  replicas: {{ quote .Values.replicas }}
  revision: {{ quote .Release.Revision }}
  # For the hook, this key means that a policy checks the pods.
  scaleGuard: {{ quote .Values.podGuard }}
  cluster.toml: |
    {{- include "connect.clusterFile" . | nindent 4 }}
