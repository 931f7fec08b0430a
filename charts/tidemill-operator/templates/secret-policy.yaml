{{- if ne (toString .Values.rbac.secretPolicy) "false" }}
{{- if .Values.rbac.create }}
{{- $name := include "tidemill-operator.name" . }}
# RBAC cannot limit writes by type. Without this policy, the operator could create a ServiceAccount's token Secret.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-secrets
  labels:
    {{- include "tidemill-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        operations: ["CREATE", "UPDATE", "DELETE"]
        resources: ["secrets"]
  matchConditions:
    - name: operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "tidemill-operator.account" . }}'
  validations:
    - expression: object == null || object.type.startsWith('tidemill.dev/')
      message: the Tidemill operator may write only Secrets whose type starts with tidemill.dev/
    - expression: oldObject == null || oldObject.type.startsWith('tidemill.dev/')
      message: the Tidemill operator may change only Secrets whose type starts with tidemill.dev/
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-secrets
  labels:
    {{- include "tidemill-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-secrets
  validationActions: ["Deny"]
{{- end }}
{{- end }}
