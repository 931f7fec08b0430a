# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: schemas.tidemill.dev
spec:
  conversion:
    strategy: None
  group: tidemill.dev
  names:
    categories:
    - tidemill
    kind: Schema
    listKind: SchemaList
    plural: schemas
    shortNames:
    - tms
    singular: schema
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.subject
      name: Subject
      type: string
    - jsonPath: .status.version
      name: Version
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Latest')].status
      name: Latest
      type: string
    - jsonPath: .status.id
      name: ID
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A subject in the schema registry of a Tidemill cluster.
        properties:
          spec:
            description: A subject and its definition.
            properties:
              adoption:
                default: Fail
                description: |-
                  What to do if the subject already exists and no object manages it. Fail reports a conflict, IfMatches adopts the subject if it
                  matches this spec, and Take adopts and updates it.
                enum:
                - Fail
                - IfMatches
                - Take
                type: string
              clusterRef:
                description: The Cluster whose registry stores the subject. Immutable.
                properties:
                  name:
                    description: Name of the Cluster.
                    maxLength: 24
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  namespace:
                    description: |-
                      Namespace of the Cluster. Defaults to this object's namespace. A Cluster in another namespace must allow this one in
                      `spec.access.topicNamespaces`, or for a User in `spec.security.delegations`. A Mirror cannot refer to another namespace.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: "clusterRef is immutable: create a new Schema instead"
                  rule: self == oldSelf
              compatibility:
                default: BackwardTransitive
                description: |-
                  The check that a changed definition must pass. With Backward, it can read the records of the latest version; with Forward, that
                  version can read its records; Full requires both. The transitive levels check all versions.
                enum:
                - None
                - Backward
                - BackwardTransitive
                - Forward
                - ForwardTransitive
                - Full
                - FullTransitive
                type: string
              definition:
                description: The text of the schema. A compatible change registers a new version.
                maxLength: 524288
                minLength: 1
                type: string
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the subject when this object is deleted. Retain keeps it. Delete soft-deletes it once no other schema refers to
                  it, and its records stay readable.
                enum:
                - Retain
                - Delete
                type: string
              paused:
                description: If true, the operator stops reconciling this Schema.
                type: boolean
              references:
                description: The schemas that the definition imports.
                items:
                  description: A schema that a definition imports.
                  properties:
                    name:
                      description: >-
                        The Protobuf import path, Avro type name or JSON Schema `$ref` by which the
                        definition uses it.
                      maxLength: 512
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: must have at most 512 bytes, and no control characters
                        rule: size(bytes(self)) <= 512 && !self.matches(r'\p{Cc}')
                    schemaRef:
                      description: >-
                        Name of a Schema in the same namespace and Cluster. The reference waits for it,
                        and follows its version.
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                      type: string
                    subject:
                      description: A subject in the registry, instead of `schemaRef`.
                      maxLength: 512
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: must have at most 512 bytes, and no control characters
                        rule: size(bytes(self)) <= 512 && !self.matches(r'\p{Cc}')
                      - message: must not be *, or start with the :. of a context
                        rule: self != '*' && !self.startsWith(':.')
                    version:
                      description: The version of `subject`.
                      format: int64
                      maximum: 2147483647
                      minimum: 1
                      type: integer
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: a reference needs either schemaRef, or subject and version
                    rule: >-
                      has(self.schemaRef) != has(self.subject) && has(self.subject) ==
                      has(self.version)
                maxItems: 100
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              subject:
                description: >-
                  Name of the subject, such as orders-value. Defaults to the name of this object.
                  Immutable.
                maxLength: 512
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must have at most 512 bytes, and no control characters
                  rule: size(bytes(self)) <= 512 && !self.matches(r'\p{Cc}')
                - message: must not be *, or start with the :. of a context
                  rule: self != '*' && !self.startsWith(':.')
              type:
                description: The language of the definition.
                enum:
                - Protobuf
                - Avro
                - Json
                type: string
            required:
            - clusterRef
            - definition
            - type
            type: object
            x-kubernetes-validations:
            - message: "subject is immutable and cannot be added or removed: create a new Schema instead"
              rule: >-
                has(self.subject) == has(oldSelf.subject) && (!has(self.subject) ||
                self.subject == oldSelf.subject)
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: the operator has not reconciled this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of a Schema.
            properties:
              conditions:
                description: Conditions, one per type.
                items:
                  description: One aspect of an object's state.
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable message.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: True, False or Unknown.
                      maxLength: 7
                      pattern: ^(True|False|Unknown)$
                      type: string
                    type:
                      description: Type of the condition, such as Ready.
                      maxLength: 316
                      minLength: 1
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              id:
                description: Schema ID of the last definition that was accepted.
                format: int64
                minimum: 0
                type: integer
              observedGeneration:
                description: The generation that this status describes, or -1 before the first reconcile.
                format: int64
                minimum: -1
                type: integer
              references:
                description: The references of that version.
                items:
                  description: A resolved reference.
                  properties:
                    name:
                      description: The name by which the definition uses it.
                      type: string
                    subject:
                      description: Its subject.
                      type: string
                    version:
                      description: Its version.
                      format: int64
                      minimum: 0
                      type: integer
                  required:
                  - name
                  - subject
                  - version
                  type: object
                type: array
              subject:
                description: Name of the subject.
                type: string
              version:
                description: >-
                  Version of the last definition that was accepted. The condition Latest is False
                  if the subject has a later one.
                format: int64
                minimum: 0
                type: integer
            type: object
        required:
        - spec
        title: Schema
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.references
          message: a Schema cannot refer to itself
          optionalOldSelf: true
          rule: "(!has(self.spec.references) || self.spec.references.all(r, !has(r.schemaRef) || r.schemaRef != self.metadata.name)) || oldSelf.hasValue() && (has(self.spec.references) ? has(oldSelf.value().spec.references) && self.spec.references == oldSelf.value().spec.references : !has(oldSelf.value().spec.references))"
    served: true
    storage: true
    subresources:
      status: {}
