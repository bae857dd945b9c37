{{/* A member's host name. Takes (list $ ID). */}}
{{- define "connect.host" -}}
{{- $release := (first .).Release -}}
{{ $release.Name }}-{{ last . }}.{{ $release.Name }}-nodes.{{ $release.Namespace }}.svc
{{- end }}

{{- define "connect.adminScheme" -}}
{{ if and .Values.tls.secret (ne (dig "tls" "operators" "" .Values.config) "off") }}https{{ else }}http{{ end }}
{{- end }}

{{/* Not empty under helm template, which Argo CD uses too. It always reports an installation, and its lookups return nothing. */}}
{{- define "connect.isRendered" -}}
{{ if and .Release.IsInstall (not (lookup "v1" "Service" .Release.Namespace "")) }}true{{ end }}
{{- end }}

{{/* The values that cannot change after installation. */}}
{{- define "connect.fixed" -}}
{{ pick .Values "initialMembers" "shards" "storage" | toJson }}
{{- end }}

{{/* The cluster file without its members. */}}
{{- define "connect.settings" -}}
{{- $id := printf "%s-%s" .Release.Name .Release.Namespace | trunc 63 }}
{{- $tables := dict "cluster" (dict "id" $id) "listen" (dict "public" true) }}
{{- if .Values.shards.count }}
  {{- $_ := set $tables "shards" (deepCopy .Values.shards) }}
{{- end }}
{{- if .Values.tls.secret }}
  {{- $node := "/etc/connect/tls/node-{id}" }}
  {{- $_ := set $tables "tls" (dict "cert" (print $node ".crt") "key" (print $node ".key") "ca" "/etc/connect/tls/ca.crt") }}
{{- end }}
{{- if .Values.users.secret }}
  {{- $_ := set $tables "access" (dict "users" "/etc/connect/users/users.toml") }}
{{- end }}
{{- range $name, $table := merge $tables .Values.config }}
  {{- include "connect.table" (list $name $table) }}
{{- end }}
{{- end }}

{{/* A TOML table and its subtables. Takes (list NAME TABLE). Helm's toToml would write integers as floats. */}}
{{- define "connect.table" }}
[{{ first . }}]
{{- $subtables := "" }}
{{- range $key, $value := last . }}
  {{- $key = ternary $key (toJson $key) (regexMatch `^[\w-]+$` $key) }}
  {{- if kindIs "map" $value }}
    {{- $subtables = print $subtables (include "connect.table" (list (print (first $) "." $key) $value)) }}
  {{- else if not (kindIs "invalid" $value) }}
{{ $key }} = {{ toJson $value }}
  {{- end }}
{{- end }}
{{- $subtables }}
{{- end }}

{{- define "connect.clusterFile" -}}
{{ include "connect.settings" . | trim }}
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
{{- end }}
