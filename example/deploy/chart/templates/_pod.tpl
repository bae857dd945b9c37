{{/* The labels of a component. Takes (list $ COMPONENT). */}}
{{- define "connect.labels" -}}
{app.kubernetes.io/name: connect, app.kubernetes.io/instance: {{ quote (first .).Release.Name }}, app.kubernetes.io/component: {{ last . }}}
{{- end }}

{{/* The fields that all pods share. Takes (list $ TOKEN), the only token that the pod gets. The caller may append volumes. */}}
{{- define "connect.pod" -}}
{{- $values := (first .).Values -}}
serviceAccountName: {{ quote $values.serviceAccountName }}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
volumes:
  - {name: tmp, emptyDir: {}}
  - {name: config, configMap: {name: {{ (first .).Release.Name }}}}
  {{- if $values.tls.secret }}
  - {name: tls, secret: {secretName: {{ quote $values.tls.secret }}}}
  {{- end }}
  {{- if $values.users.secret }}
  - name: users
    secret:
      secretName: {{ quote $values.users.secret }}
      items: [{key: users.toml, path: users.toml}, {key: {{ last . }}, path: token}]
  {{- end }}
{{- end }}

{{/* The fields that all containers share. Takes (list $ HAS_DATA_VOLUME). The caller may append environment variables. */}}
{{- define "connect.container" -}}
{{- $values := (first .).Values -}}
image: {{ quote $values.image }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
volumeMounts:
  - {name: tmp, mountPath: /tmp}
  - {name: config, mountPath: /etc/connect/config}
  {{- if $values.tls.secret }}
  - {name: tls, mountPath: /etc/connect/tls}
  {{- end }}
  {{- if $values.users.secret }}
  - {name: users, mountPath: /etc/connect/users}
  {{- end }}
  {{- if last . }}
  - {name: data, mountPath: /data}
  {{- end }}
env:
  - {name: CONNECT_CONFIG, value: /etc/connect/config/cluster.toml}
  {{- if $values.users.secret }}
  - {name: CONNECT_TOKEN_FILE, value: /etc/connect/users/token}
  {{- end }}
{{- end }}

{{/* connect.container for the containers of a member's pod. */}}
{{- define "connect.nodeContainer" -}}
{{ include "connect.container" (list . true) }}
  - {name: CONNECT_NODE_DATA, value: /data/node}
  - name: CONNECT_NODE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
{{- end }}

{{/* The spec of a volume claim. Takes a storage value. */}}
{{- define "connect.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size }}}}
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
