# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: users.tidemill.dev
spec:
  conversion:
    strategy: None
  group: tidemill.dev
  names:
    categories:
    - tidemill
    kind: User
    listKind: UserList
    plural: users
    shortNames:
    - tmu
    singular: user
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
    - jsonPath: .status.username
      name: Username
      type: string
    - jsonPath: .spec.serviceAccountName
      name: ServiceAccount
      type: string
    - jsonPath: .status.credential.secretName
      name: Secret
      type: string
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
        description: A user of a Tidemill cluster, with its grants and quotas.
        properties:
          spec:
            description: A user.
            properties:
              certificateCommonName:
                description: >-
                  Common name of the client certificates that authenticate as this user. Allowed
                  only in the Cluster's namespace.
                maxLength: 253
                minLength: 1
                type: string
              certificateSubject:
                description: |-
                  Whole subject of the client certificates that authenticate as this user, such as `CN=app,O=shop`. Allowed only in the
                  Cluster's namespace.
                maxLength: 500
                minLength: 1
                type: string
              clusterRef:
                description: The Cluster that the user belongs to. Immutable.
                properties:
                  name:
                    description: Name of the Cluster.
                    maxLength: 24
                    minLength: 1
                    type: string
                  namespace:
                    description: |-
                      Namespace of the Cluster. Defaults to this object's namespace. A Cluster in another namespace must allow this one in
                      `spec.access.topicNamespaces`, or for a User in `spec.security.delegations`. A Mirror cannot refer to another namespace.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: "clusterRef is immutable: create a new User instead"
                  rule: self == oldSelf
              grants:
                description: |-
                  What the user may do, as PERMISSION:KIND:NAME, such as `write:topic:orders` or `read:group:billing-*`. Everything else is denied.
                  A denial, such as `deny:read:topic:payroll`, wins over every grant.
                items:
                  maxLength: 300
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
              oidc:
                description: >-
                  An OpenID Connect subject whose tokens authenticate as this user. Allowed only
                  in the Cluster's namespace.
                properties:
                  issuer:
                    description: The `iss` claim. The Cluster must list it in `spec.security.oidc.issuers`.
                    maxLength: 253
                    minLength: 1
                    type: string
                  subject:
                    description: The `sub` claim.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - issuer
                - subject
                type: object
              password:
                description: >-
                  An existing Secret with the user's password for Kafka and AMQP. It cannot be
                  combined with `secretName`.
                properties:
                  key:
                    description: Key in the Secret. Defaults to password.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[-._a-zA-Z0-9]+$
                    type: string
                  secretName:
                    description: Name of the Secret. A Role must allow the operator to get it.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                required:
                - secretName
                type: object
              quotas:
                description: >-
                  Limits on each broker. In a delegated namespace, the delegation's quotas are
                  the defaults and the maximums.
                properties:
                  bytesInPerSecond:
                    description: Bytes published per second, such as 10Mi.
                    maxLength: 24
                    pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    type: string
                  bytesOutPerSecond:
                    description: Bytes consumed per second, such as 50Mi.
                    maxLength: 24
                    pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    type: string
                  connections:
                    description: Open connections.
                    format: int32
                    maximum: 1000000000
                    minimum: 1
                    type: integer
                  requestsPerSecond:
                    description: Requests per second.
                    format: int32
                    maximum: 1000000000
                    minimum: 1
                    type: integer
                type: object
              secretName:
                description: |-
                  A Secret in this namespace that the operator creates with a generated credential. Defaults to the name of this object if the
                  User has no password and no other identity.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                type: string
              serviceAccountName:
                description: A ServiceAccount in this namespace whose tokens authenticate as this user.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                type: string
              username:
                description: |-
                  The name in the Cluster, if it is not that of this object. The grants of `*` apply to all users. Allowed only in the
                  Cluster's namespace. Immutable.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: "username is immutable: create a new User instead"
                  rule: self == oldSelf
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: "username is immutable: create a new User instead"
              rule: has(self.username) == has(oldSelf.username)
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: the operator has not reconciled this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of a User.
            properties:
              caConfigMapName:
                description: >-
                  The ConfigMap in this namespace that has the Cluster's CA certificates under
                  the key ca.crt.
                type: string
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
              credential:
                description: The generated credential.
                properties:
                  id:
                    description: Public ID of the credential. It changes with each rotation.
                    type: string
                  rotation:
                    description: >-
                      Digest of the annotation tidemill.dev/rotate-credential at the time of the last
                      rotation.
                    type: string
                  secretName:
                    description: The Secret that holds it.
                    type: string
                required:
                - id
                - secretName
                type: object
              grants:
                description: The grants that are in effect.
                items:
                  type: string
                type: array
              observedGeneration:
                description: The generation that this status describes, or -1 before the first reconcile.
                format: int64
                minimum: -1
                type: integer
              password:
                description: The password that is in effect.
                properties:
                  id:
                    description: Public ID of the password. It changes with the password.
                    type: string
                  source:
                    description: Where it was read, as SECRET/KEY@RESOURCE_VERSION.
                    type: string
                required:
                - id
                - source
                type: object
              username:
                description: "Name of the user in the Cluster: this object's name in the Cluster's namespace, and NAMESPACE.NAME elsewhere."
                type: string
            type: object
        required:
        - spec
        title: User
        type: object
        x-kubernetes-validations:
        - message: the name of a User has at most 189 characters
          rule: self.metadata.name.size() <= 189
    served: true
    storage: true
    subresources:
      status: {}
