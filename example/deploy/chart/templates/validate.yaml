{{- /* The checks that values.schema.json cannot express. They fail before any hook runs. */}}
{{- $replicas := int .Values.replicas }}
{{- $initial := int .Values.initialMembers }}

{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" .Release.Name) }}
  {{- fail "the release name must start with a letter, and have at most 45 characters of a-z, 0-9 and -" }}
{{- end }}

{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-1" .Release.Name) }}
{{- if and .Release.IsInstall (not (include "connect.isRendered" .)) (not $claim) (lt $replicas $initial) }}
  {{- fail (printf "replicas is %d, but the bootstrap needs all %d initialMembers; change one of the two" $replicas $initial) }}
{{- end }}

{{- if and .Values.shards.count (lt (min $replicas $initial) (int .Values.shards.replicas)) }}
  {{- fail (printf "replicas and initialMembers must be at least shards.replicas, which is %v" .Values.shards.replicas) }}
{{- end }}

{{- if not (and (hasKey .Values "podGuard") (hasKey .Values "shutdownDelaySeconds") (hasKey .Values.backup "maxAgeSeconds")) }}
  {{- fail "the reused values are incomplete; upgrade once with --reset-then-reuse-values, and add --set podGuard=true if the release has a policy named pods.*" }}
{{- end }}

{{- if and .Values.podGuard (not .Values.scaleGuard) }}
  {{- fail "podGuard requires scaleGuard=true" }}
{{- end }}

{{- if and .Values.backup.url (not .Values.backup.enabled) }}
  {{- fail "backup.url requires backup.enabled=true" }}
{{- end }}

{{- $isPersistent := regexMatch "^(s3://|/data/|$)" (.Values.backup.url | default "") }}
{{- range .Values.backup.extraVolumeMounts }}
  {{- $isPersistent = or $isPersistent (hasPrefix (print (clean .mountPath) "/") (print $.Values.backup.url "/")) }}
{{- end }}
{{- if not $isPersistent }}
  {{- fail "a directory in backup.url must be below /data/ or in one of backup.extraVolumeMounts" }}
{{- end }}

{{- if and (dig "access" "oidc" "" .Values.config) (not .Values.users.secret) }}
  {{- fail "config.access.oidc requires users.secret, because the chart's pods need tokens that do not expire" }}
{{- end }}

{{- if or (pick .Values.config "cluster" "node" "member" "listen") (pick (.Values.config.shards | default dict) "count" "replicas") }}
  {{- fail "config cannot contain cluster, node, member, listen, shards.count or shards.replicas, which the chart sets" }}
{{- end }}

{{- /* A node makes the same check, but only after the rollout has stopped its pod. */}}
{{- $tls := merge (dict) (.Values.config.tls | default dict) (dict "peers" "mutual" "clients" "tls" "operators" "mutual") }}
{{- $securesPeers := and (or .Values.tls.secret $tls.cert) (eq $tls.peers "mutual") }}
{{- $hasUsers := or .Values.users.secret (dig "access" "users" "" .Values.config) }}
{{- $requiresCertificates := and (eq $tls.clients "mutual") (eq $tls.operators "mutual") }}
{{- if not (or .Values.insecure (and $securesPeers (or $hasUsers $requiresCertificates))) }}
  {{- fail (print "the pods would be open to their network: set tls.secret and users.secret, as in docs/deploy.md, and keep "
    "config.tls.peers mutual; if only trusted programs can reach the pods, set insecure=true instead") }}
{{- end }}

{{- /* Claims outlive helm uninstall, so they also constrain a new installation. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  {{- $claim = first .spec.volumeClaimTemplates }}
{{- end }}
{{- with $installed := dig "metadata" "annotations" "connect/fixed" "" $claim }}
  {{- if ne $installed (include "connect.fixed" $) }}
    {{- fail (printf "values fixed at installation: the existing volumes need %s, got %s" $installed (include "connect.fixed" $)) }}
  {{- end }}
{{- end }}

{{- with $secret := and .Values.tls.secret (lookup "v1" "Secret" .Release.Namespace .Values.tls.secret) }}
  {{- range until $replicas }}
    {{- $file := printf "node-%d.crt" (add1 .) }}
    {{- if not (dig "data" $file "" $secret) }}
      {{- fail (printf "the Secret %s has no %s; create it with connect cert" $.Values.tls.secret $file) }}
    {{- end }}
  {{- end }}
{{- end }}
