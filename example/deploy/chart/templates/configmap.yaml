apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  replicas: {{ quote .Values.replicas }}
  revision: {{ quote .Release.Revision }}
  # A rollback to chart 0.2 runs its hook, for which this key means that a policy checks the pods.
  scaleGuard: {{ include "connect.podGuard" . | default false | quote }}
  cluster.toml: |
    {{- include "connect.clusterFile" . | nindent 4 }}
