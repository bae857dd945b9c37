{{/* helm upgrade --reuse-values omits the defaults of new values, so templates must work without those added after chart 0.3. */}}

{{/* The labels of a component. Takes (list $ COMPONENT). */}}
{{- define "connect.labels" -}}
{app.kubernetes.io/name: connect, app.kubernetes.io/instance: {{ quote (first .).Release.Name }}, app.kubernetes.io/component: {{ last . }}}
{{- end }}

{{/* connect.labels for the pods that are idle in maintenance mode. */}}
{{- define "connect.podLabels" -}}
{{- $labels := include "connect.labels" . | fromYaml }}
{{- if (first .).Values.maintenance }}
  {{- $_ := set $labels "connect/maintenance" (first .).Release.Name }}
{{- end }}
{{- toJson $labels }}
{{- end }}

{{- define "connect.idle" -}}
command: [sh, -c, "trap exit TERM; while sleep 1; do :; done"]
{{- end }}

{{/* The part of minReadySeconds that a probe enforces. Before 1.34, Kubernetes ignores that field for Parallel pods. */}}
{{- define "connect.startupDelay" -}}
{{ min .Values.minReadySeconds 30 }}
{{- end }}

{{/* Takes (list DEFAULTS OVERRIDES). An empty string removes a field, because Helm may drop a null before the template runs. */}}
{{- define "connect.override" -}}
{{- $fields := first . }}
{{- range $key, $value := last . }}
  {{- $_ := set $fields $key $value }}
  {{- if has $value (list "" nil) }}{{ $_ := unset $fields $key }}{{ end }}
{{- end }}
{{- toJson $fields }}
{{- end }}

{{/* The fields that all pods share. Takes (list $ COMPONENT). The caller may append volumes. */}}
{{- define "connect.pod" -}}
{{- $values := (first .).Values }}
{{- $component := last . }}
{{- /* Argo CD runs the hook before it creates any other object. */}}
{{- $optional := eq $component "remove" }}
{{- $tokens := dict "node" "node.token" "backup" $values.backup.token }}
{{- $security := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532
  "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
serviceAccountName: {{ and (eq $component "backup") $values.backup.serviceAccountName | default $values.serviceAccountName | quote }}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
securityContext: {{ include "connect.override" (list $security $values.podSecurityContext) }}
volumes:
  - {name: tmp, emptyDir: {}}
  - {name: config, configMap: {name: {{ (first .).Release.Name }}, optional: {{ $optional }}}}
  {{- if $values.tls.secret }}
  - {name: tls, secret: {secretName: {{ quote $values.tls.secret }}, optional: {{ $optional }}}}
  {{- end }}
  {{- if $values.users.secret }}
  - name: users
    secret:
      secretName: {{ quote $values.users.secret }}
      optional: {{ $optional }}
      items: [{key: users.toml, path: users.toml}, {key: {{ get $tokens $component | default "admin.token" | quote }}, path: token}]
  {{- end }}
{{- end }}

{{/* The fields that all containers share. Takes (list $ MORE_MOUNTS). The caller may append environment variables. */}}
{{- define "connect.container" -}}
{{- $values := (first .).Values }}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ quote $values.image }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{ include "connect.override" (list $security $values.securityContext) }}
volumeMounts:
  - {name: tmp, mountPath: /tmp}
  - {name: config, mountPath: /etc/connect/config}
  {{- if $values.tls.secret }}
  - {name: tls, mountPath: /etc/connect/tls}
  {{- end }}
  {{- if $values.users.secret }}
  - {name: users, mountPath: /etc/connect/users}
  {{- end }}
  {{- range last . }}
  - {{ toJson . }}
  {{- end }}
env:
  - {name: CONNECT_CONFIG, value: /etc/connect/config/cluster.toml}
  {{- if $values.users.secret }}
  - {name: CONNECT_TOKEN_FILE, value: /etc/connect/users/token}
  {{- end }}
{{- end }}

{{/* connect.container for the containers of a member's pod. */}}
{{- define "connect.nodeContainer" -}}
{{- $mounts := prepend (.Values.extraVolumeMounts | default list) (dict "name" "data" "mountPath" "/data") -}}
{{ include "connect.container" (list . $mounts) }}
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
