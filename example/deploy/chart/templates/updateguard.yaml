{{- if .Values.podGuard }}
{{- $name := printf "updates.%s.%s.connect" .Release.Name .Release.Namespace }}
{{- $labels := include "connect.labels" (list . "node") -}}
# A rolling update ignores the disruption budget, and checks only the pods that it has already replaced. This policy is evaluated for
# each member's pod, and delays the next restart until all are ready.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
spec:
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}}
    objectSelector: {matchLabels: {{ $labels }}}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}
  matchConditions:
    - {name: controller, expression: "request.userInfo.username == 'system:serviceaccount:kube-system:statefulset-controller'"}
    - {name: ready, expression: "oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')"}
    # Maintenance stops all members.
    - {name: serving, expression: {{ not .Values.maintenance | quote }}}
  validations:
    # The pod of a removed member may never finish terminating.
    - expression: >-
        int(params.metadata.labels['apps.kubernetes.io/pod-index']) > {{ int .Values.replicas }} ||
        !has(params.metadata.deletionTimestamp) &&
        params.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
      messageExpression: "'the update waits until ' + params.metadata.name + ' is ready; delete that pod if it needs the update'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
spec:
  policyName: {{ $name }}
  paramRef:
    namespace: {{ quote .Release.Namespace }}
    selector: {matchLabels: {{ $labels }}}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
