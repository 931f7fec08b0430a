# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: exchanges.tidemill.dev
spec:
  conversion:
    strategy: None
  group: tidemill.dev
  names:
    categories:
    - tidemill
    kind: Exchange
    listKind: ExchangeList
    plural: exchanges
    shortNames:
    - tmx
    singular: exchange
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
    - jsonPath: .status.exchangeName
      name: Exchange
      type: string
    - jsonPath: .spec.type
      name: Type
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
        description: An exchange of a Tidemill cluster, which routes messages to queues and topics.
        properties:
          spec:
            description: An exchange.
            properties:
              adoption:
                default: Fail
                description: |-
                  What to do if the exchange already exists and no object manages it. Fail reports a conflict, IfMatches adopts the exchange if it
                  matches this spec, and Take adopts and updates it.
                enum:
                - Fail
                - IfMatches
                - Take
                type: string
              alternate:
                description: >-
                  The exchange that gets the messages which match no binding, by its name in the
                  Cluster. Without one, they are not stored.
                maxLength: 249
                minLength: 1
                pattern: ^[a-zA-Z0-9._-]+$
                type: string
                x-kubernetes-validations:
                - message: must not be '.' or '..'
                  rule: "!(self in ['.','..'])"
              bindings:
                description: >-
                  Messages that this exchange gets from other exchanges. Queues and topics list
                  their own bindings.
                items:
                  description: Selects messages of an exchange.
                  properties:
                    exchange:
                      description: The exchange that the messages come from, by its name in the Cluster.
                      maxLength: 249
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]+$
                      type: string
                      x-kubernetes-validations:
                      - message: must not be '.' or '..'
                        rule: "!(self in ['.','..'])"
                    headers:
                      additionalProperties:
                        maxLength: 1024
                        type: string
                      description: "For a headers exchange: the values that headers must have, by header name."
                      maxProperties: 64
                      type: object
                      x-kubernetes-validations:
                      - message: a name must have at most 255 bytes
                        rule: self.all(k, size(k) <= 255)
                    key:
                      description: |-
                        The routing key for a direct exchange, or a pattern such as `orders.*.eu` for a topic exchange. Dots separate words; `*` matches
                        one word and `#` any number. For a consistent-hash exchange: the weight, such as "1".
                      maxLength: 255
                      type: string
                      x-kubernetes-validations:
                      - message: must have at most 255 bytes
                        rule: size(bytes(self)) <= 255
                    match:
                      description: How many header conditions must hold.
                      enum:
                      - All
                      - Any
                      type: string
                  required:
                  - exchange
                  type: object
                  x-kubernetes-validations:
                  - message: match requires headers
                    rule: "!has(self.match) || has(self.headers) && size(self.headers) > 0"
                maxItems: 1000
                type: array
              clusterRef:
                description: The Cluster that the exchange belongs to. Immutable.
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
                - message: "clusterRef is immutable: create a new Exchange instead"
                  rule: self == oldSelf
              delayHeader:
                description: >-
                  Name of a header, such as x-delay, with the number of milliseconds for which
                  queues hold a message back.
                maxLength: 255
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must have at most 255 bytes
                  rule: size(bytes(self)) <= 255
              deletionPolicy:
                default: Delete
                description: >-
                  What happens to the exchange when this object is deleted. Delete deletes it
                  with all of its bindings, and Retain keeps it.
                enum:
                - Delete
                - Retain
                type: string
              exchangeName:
                description: Name of the exchange. Defaults to the name of this object. Immutable.
                maxLength: 249
                minLength: 1
                pattern: ^[a-zA-Z0-9._-]+$
                type: string
                x-kubernetes-validations:
                - message: must not be '.' or '..'
                  rule: "!(self in ['.','..'])"
              hashHeader:
                description: "For the type `ConsistentHash`: the name of a header to hash instead of the routing key."
                maxLength: 255
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must have at most 255 bytes
                  rule: size(bytes(self)) <= 255
              internal:
                description: >-
                  If true, clients cannot publish to the exchange. It gets only dead letters, and
                  messages from other exchanges.
                type: boolean
              onRefusal:
                default: Fail
                description: |-
                  What happens when a destination refuses a message, for example because it is full or read-only. With Fail, the publisher
                  gets an error. With Skip, only that destination misses the message.
                enum:
                - Fail
                - Skip
                type: string
              paused:
                description: If true, the operator stops reconciling this Exchange.
                type: boolean
              type:
                default: Direct
                description: |-
                  Which bindings get a message. Direct compares their key with the routing key, and Topic matches it as a pattern. Fanout takes
                  all of them, and Headers those whose headers match. `ConsistentHash` chooses one by a hash of the routing key, and their keys are
                  their weights. Immutable.
                enum:
                - Direct
                - Fanout
                - Topic
                - Headers
                - ConsistentHash
                type: string
                x-kubernetes-validations:
                - message: "type is immutable: create a new Exchange instead"
                  rule: self == oldSelf
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: "exchangeName is immutable and cannot be added or removed: create a new Exchange instead"
              rule: >-
                has(self.exchangeName) == has(oldSelf.exchangeName) && (!has(self.exchangeName)
                || self.exchangeName == oldSelf.exchangeName)
            - fieldPath: .hashHeader
              message: hashHeader requires the type ConsistentHash
              optionalOldSelf: true
              rule: "(!has(self.hashHeader) || self.type == 'ConsistentHash') || oldSelf.hasValue() && (has(self.hashHeader) ? has(oldSelf.value().hashHeader) && self.hashHeader == oldSelf.value().hashHeader : !has(oldSelf.value().hashHeader)) && (has(self.type) ? has(oldSelf.value().type) && self.type == oldSelf.value().type : !has(oldSelf.value().type))"
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: the operator has not reconciled this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of an Exchange.
            properties:
              bindings:
                description: >-
                  Number of bindings from `spec.bindings` that were last applied. Absent if this
                  object manages none.
                format: int32
                maximum: 1000
                minimum: 0
                type: integer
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
              exchangeName:
                description: Name of the exchange.
                type: string
              observedGeneration:
                description: The generation that this status describes, or -1 before the first reconcile.
                format: int64
                minimum: -1
                type: integer
            type: object
        required:
        - spec
        title: Exchange
        type: object
        x-kubernetes-validations:
        - message: "an exchange name must have at most 249 characters: set a shorter one in spec.exchangeName"
          rule: has(self.spec.exchangeName) || self.metadata.name.size() <= 249
    served: true
    storage: true
    subresources:
      status: {}
