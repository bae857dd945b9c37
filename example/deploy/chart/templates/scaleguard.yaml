{{- if .Values.scaleGuard }}
{{- $name := printf "%s.%s.connect" .Release.Name .Release.Namespace -}}
# Only Helm changes the replica count together with its annotation. The scale subresource has no annotations.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ .Release.Name }}]
  validations:
    - expression: object.metadata.?annotations['connect/replicas'].orValue('') == string(object.spec.?replicas.orValue(0))
      message: scale with helm upgrade --set replicas=N, which also changes the cluster's members
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
