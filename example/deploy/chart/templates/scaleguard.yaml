{{- define "connect.guardScope" -}}
matchConstraints:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}}
  resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [statefulsets, statefulsets/scale]
      resourceNames: [{{ .Release.Name }}]
{{- end }}

{{- define "connect.isRollback" -}}
- name: isRollback
  expression: >-
    int(object.metadata.?annotations['connect/revision'].orValue('0')) <
    int(oldObject.metadata.?annotations['connect/revision'].orValue('0'))
{{- end }}

{{- if .Values.scaleGuard }}
{{- $name := printf "%s.%s.connect" .Release.Name .Release.Namespace -}}
# Together, the two policies lower the replica count only if the cluster has a quorum without the surplus pods.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
spec:
  {{- include "connect.guardScope" . | nindent 2 }}
  variables:
    - {name: replicas, expression: "object.spec.?replicas.orValue(0)"}
    {{- include "connect.isRollback" . | nindent 4 }}
  validations:
    # Only the chart changes the replica count together with its annotation. The scale subresource has no annotations.
    - expression: object.metadata.?annotations['connect/replicas'].orValue('') == string(variables.replicas)
      message: scale with helm upgrade --set replicas=N, which also changes the cluster's members
    # A pod is ready only with a quorum. A rollback may be what restores the quorum.
    - expression: >-
        variables.replicas >= oldObject.spec.?replicas.orValue(0) || oldObject.status.?readyReplicas.orValue(0) > 0 || variables.isRollback
      message: no member is ready, so none can be removed; repair the cluster before you lower replicas
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- if .Values.podGuard }}
---
# Evaluated for each member's pod. A removed member is unready, but so is a voter that waits for its first startup probe.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: pods.{{ $name }}
spec:
  paramKind: {apiVersion: v1, kind: Pod}
  {{- include "connect.guardScope" . | nindent 2 }}
  matchConditions:
    - {name: lowered, expression: "object.spec.?replicas.orValue(0) < oldObject.spec.?replicas.orValue(0)"}
    - {name: annotated, expression: "object.metadata.?annotations['connect/replicas'].orValue('') == string(object.spec.?replicas.orValue(0))"}
  variables:
    - name: isRetained
      expression: int(params.metadata.labels['apps.kubernetes.io/pod-index']) <= object.spec.replicas
    - name: isReady
      expression: params.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
    {{- include "connect.isRollback" . | nindent 4 }}
    - name: isStarting # a crash loop must not block a rollback
      expression: >-
        params.status.?containerStatuses.orValue([]).exists(c, has(c.state.running) && !c.?started.orValue(false) &&
        (c.restartCount == 0 || !variables.isRollback))
  validations:
    - expression: variables.isRetained || !(variables.isReady || variables.isStarting)
      messageExpression: >-
        'connect/maintenance' in params.metadata.labels ? 'set maintenance=false before you lower replicas' :
        params.metadata.name + ' may still be a member; repeat this change once deployment/{{ .Release.Name }}-admin has removed it'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: pods.{{ $name }}
spec:
  policyName: pods.{{ $name }}
  paramRef:
    namespace: {{ quote .Release.Namespace }}
    selector: {matchLabels: {{ include "connect.labels" (list . "node") }}}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
{{- end }}
