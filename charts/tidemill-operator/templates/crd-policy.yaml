{{- if ne (toString .Values.protectNamespaces) "false" }}
{{- $name := include "tidemill-operator.name" . }}
# Deleting a CRD deletes all its objects, and the operator would then delete their topics and users.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-keep-crds
  labels:
    {{- include "tidemill-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: ["apiextensions.k8s.io"]
        apiVersions: ["v1"]
        operations: ["DELETE"]
        resources: ["customresourcedefinitions"]
  matchConditions:
    - name: tidemill
      expression: oldObject.metadata.name.endsWith('.tidemill.dev')
  validations:
    - expression: oldObject.metadata.?annotations[?'tidemill.dev/allow-deletion'].orValue('') == 'true'
      reason: Forbidden
      messageExpression: >-
        'this deletes every object of the kind in all namespaces. To do that, uninstall the Tidemill operator or first run: kubectl annotate crd ' +
        oldObject.metadata.name + ' tidemill.dev/allow-deletion=true'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-keep-crds
  labels:
    {{- include "tidemill-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}-keep-crds
  validationActions: ["Deny"]
{{- end }}
