# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: topics.tidemill.dev
spec:
  conversion:
    strategy: None
  group: tidemill.dev
  names:
    categories:
    - tidemill
    kind: Topic
    listKind: TopicList
    plural: topics
    shortNames:
    - tmt
    singular: topic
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
    - jsonPath: .status.topicName
      name: Topic
      type: string
    - jsonPath: .status.partitions
      name: Partitions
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
        description: A topic of a Tidemill cluster.
        properties:
          spec:
            description: A topic.
            properties:
              adoption:
                default: Fail
                description: |-
                  What to do if the topic already exists and no object manages it. Fail reports a conflict, IfMatches adopts the topic if it matches
                  this spec, and Take adopts and updates it.
                enum:
                - Fail
                - IfMatches
                - Take
                type: string
              bindings:
                description: >-
                  Messages that the topic gets from exchanges. Their routing key becomes the key
                  of the record.
                items:
                  description: Selects messages of an exchange.
                  properties:
                    exchange:
                      description: The exchange that the messages come from, by its name in the Cluster.
                      maxLength: 249
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]+$
                      type: string
                    headers:
                      additionalProperties:
                        maxLength: 1024
                        type: string
                      description: "For a headers exchange: the values that headers must have, by header name."
                      maxProperties: 64
                      type: object
                    key:
                      description: |-
                        The routing key for a direct exchange, or a pattern such as `orders.*.eu` for a topic exchange. Dots separate words; `*` matches
                        one word and `#` any number. For a consistent-hash exchange: the weight, such as "1".
                      maxLength: 255
                      type: string
                    match:
                      description: How many header conditions must hold.
                      enum:
                      - All
                      - Any
                      type: string
                  required:
                  - exchange
                  type: object
                maxItems: 1000
                type: array
              cleanupPolicy:
                default: Delete
                description: |-
                  How old records are removed. Delete applies the retention limits, Compact keeps the latest record of each key, and
                  CompactAndDelete does both.
                enum:
                - Delete
                - Compact
                - CompactAndDelete
                type: string
              clusterRef:
                description: The Cluster that stores the topic. Immutable.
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
                - message: "clusterRef is immutable: create a new Topic instead"
                  rule: self == oldSelf
              config:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: Additional topic configuration, such as `roll.bytes`.
                maxProperties: 64
                type: object
              dedupWindow:
                description: >-
                  Period during which records with the same idempotency key or deduplication ID
                  are stored only once, such as 5m.
                maxLength: 32
                pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                type: string
              deleteOnAck:
                description: >-
                  If true, records are deleted once every queue that reads the topic has settled
                  them.
                type: boolean
              deletionPolicy:
                default: Delete
                description: |-
                  What happens to the topic when this object is deleted. Delete deletes it, Retain keeps it, and DeleteIfEmpty waits until it has no
                  records.
                enum:
                - Delete
                - Retain
                - DeleteIfEmpty
                type: string
              maxMessageBytes:
                description: Maximum size of a record batch, such as 1Mi.
                maxLength: 24
                pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                type: string
              offload:
                description: Offload of closed ledgers to the Cluster's bucket.
                properties:
                  enabled:
                    description: >-
                      Whether closed ledgers are offloaded. Defaults to true if the Cluster has a
                      bucket.
                    type: boolean
                  localRetention:
                    description: How long offloaded records also stay on the bookies.
                    properties:
                      bytes:
                        description: Maximum size of each partition, such as 10Gi, or Unlimited.
                        maxLength: 32
                        pattern: ^(Unlimited|[0-9]{1,18}(\.[0-9]{1,9})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?)$
                        type: string
                      time:
                        description: Maximum age of a record, such as 7d, or Unlimited.
                        maxLength: 32
                        pattern: ^(Unlimited|([0-9]{1,12}(ms|s|m|h|d|w))+)$
                        type: string
                    type: object
                  maxWait:
                    description: Longest time that a record waits for its upload to start, such as 10m.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                type: object
              partitions:
                default: 1
                description: Number of partitions. It can only be increased.
                format: int32
                maximum: 100000
                minimum: 1
                type: integer
                x-kubernetes-validations:
                - message: partitions cannot be decreased, because records never move between partitions
                  rule: self >= oldSelf
              paused:
                description: If true, the operator stops reconciling this Topic.
                type: boolean
              placement:
                description: >-
                  Preferred bookie pools and partition owners. The condition PlacementMet reports
                  whether they are in use.
                properties:
                  bookiePools:
                    description: >-
                      Names of the Cluster's bookie pools that should store new records. Existing
                      ledgers do not move.
                    items:
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]+$
                      type: string
                    maxItems: 16
                    type: array
                  brokers:
                    description: >-
                      Brokers that should own the partitions, by pod name, in addition to those in
                      `zones`.
                    items:
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]+$
                      type: string
                    maxItems: 32
                    type: array
                  zones:
                    description: Zones whose brokers should own the partitions.
                    items:
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]+$
                      type: string
                    maxItems: 16
                    type: array
                type: object
              purgeAfter:
                default: 72h
                description: >-
                  How long the records of a deleted topic are kept. Applying the Topic again
                  within this time restores them.
                maxLength: 32
                pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                type: string
              readOnly:
                description: |-
                  If true, the topic refuses writes. The Topic is Ready once every broker does so and no transaction is open, so set it before a
                  planned promotion in another Cluster. It stays in effect when a mirror topic is promoted.
                type: boolean
              replication:
                description: Replication factor and ack quorum. Defaults to the Cluster's `topicDefaults`.
                properties:
                  ackQuorum:
                    default: 2
                    description: Number of replicas that must be on disk before a record is acknowledged.
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                  copies:
                    default: 3
                    description: "Replication factor: the number of bookies that store each record."
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: ackQuorum must not exceed copies (the replication factor)
                  rule: self.copies >= self.ackQuorum
              retention:
                description: How long records are kept. Defaults to the Cluster's `topicDefaults`.
                properties:
                  bytes:
                    description: Maximum size of each partition, such as 10Gi, or Unlimited.
                    maxLength: 32
                    pattern: ^(Unlimited|[0-9]{1,18}(\.[0-9]{1,9})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?)$
                    type: string
                  time:
                    description: Maximum age of a record, such as 7d, or Unlimited.
                    maxLength: 32
                    pattern: ^(Unlimited|([0-9]{1,12}(ms|s|m|h|d|w))+)$
                    type: string
                type: object
              retentionOverflow:
                description: What a partition does at its size limit.
                enum:
                - DropOldest
                - Reject
                type: string
              schema:
                description: >-
                  The schemas with which records are validated and decoded. The condition
                  `SchemasFound` reports whether they exist.
                properties:
                  key:
                    description: The schema of keys.
                    properties:
                      framing:
                        description: How a record names its schema.
                        enum:
                        - Confluent
                        - None
                        type: string
                      message:
                        description: >-
                          Full name of the Protobuf message, such as shop.Order. By default, plain
                          records have the first message of the definition.
                        maxLength: 512
                        pattern: ^[A-Za-z_]\w*(\.[A-Za-z_]\w*)*$
                        type: string
                      subject:
                        description: The subject in the registry. Defaults to TOPIC-key or TOPIC-value.
                        maxLength: 512
                        minLength: 1
                        type: string
                      validation:
                        description: What brokers check before they store a record.
                        enum:
                        - None
                        - Id
                        - Payload
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        validation Id requires framing Confluent, because plain records have no schema
                        ID
                      rule: "!(has(self.validation) && self.validation == 'Id' && has(self.framing) && self.framing == 'None')"
                  value:
                    description: The schema of values.
                    properties:
                      framing:
                        description: How a record names its schema.
                        enum:
                        - Confluent
                        - None
                        type: string
                      message:
                        description: >-
                          Full name of the Protobuf message, such as shop.Order. By default, plain
                          records have the first message of the definition.
                        maxLength: 512
                        pattern: ^[A-Za-z_]\w*(\.[A-Za-z_]\w*)*$
                        type: string
                      subject:
                        description: The subject in the registry. Defaults to TOPIC-key or TOPIC-value.
                        maxLength: 512
                        minLength: 1
                        type: string
                      validation:
                        description: What brokers check before they store a record.
                        enum:
                        - None
                        - Id
                        - Payload
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        validation Id requires framing Confluent, because plain records have no schema
                        ID
                      rule: "!(has(self.validation) && self.validation == 'Id' && has(self.framing) && self.framing == 'None')"
                type: object
              topicName:
                description: Name of the topic. Defaults to the name of this object. Immutable.
                maxLength: 249
                minLength: 1
                pattern: ^[a-zA-Z0-9._-]+$
                type: string
                x-kubernetes-validations:
                - message: >-
                    a topic name must not be '.' or '..', and names that start with two underscores
                    are reserved
                  rule: >-
                    self != '.' && self != '..' && (!self.startsWith('__') ||
                    self.startsWith('__debezium'))
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: "topicName is immutable and cannot be added or removed: create a new Topic instead"
              rule: >-
                has(self.topicName) == has(oldSelf.topicName) && (!has(self.topicName) ||
                self.topicName == oldSelf.topicName)
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: the operator has not reconciled this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of a Topic.
            properties:
              assignments:
                description: >-
                  The partitions of each broker. It is updated once ownership has settled, and
                  not while brokers are missing or being replaced.
                items:
                  description: The partitions that one broker owns.
                  properties:
                    broker:
                      description: Name of the broker's pod.
                      type: string
                    partitions:
                      description: >-
                        Partitions as a comma-separated list. `4-7` is a range, and `0-9/3` is every
                        third partition from 0 to 9.
                      type: string
                  required:
                  - broker
                  - partitions
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - broker
                x-kubernetes-list-type: map
              bindings:
                description: >-
                  Number of bindings from `spec.bindings` that were last applied. Absent if this
                  object manages none.
                format: int32
                maximum: 1000
                minimum: 0
                type: integer
              clusterId:
                description: ID of the Cluster.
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
              effective:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: The effective configuration, including defaults.
                maxProperties: 64
                type: object
              observedGeneration:
                description: The generation that this status describes, or -1 before the first reconcile.
                format: int64
                minimum: -1
                type: integer
              partitions:
                description: Current number of partitions.
                format: int32
                maximum: 100000
                minimum: 0
                type: integer
              pendingPurgeAt:
                description: When the records of the deleted topic will be purged.
                type: string
              placement:
                description: >-
                  Placement of the partitions when this status last changed. `tidemill topic
                  describe` shows the current owners.
                properties:
                  brokers:
                    default: 0
                    description: Number of brokers that owned at least one partition.
                    format: int32
                    maximum: 100000
                    minimum: 0
                    type: integer
                type: object
              topicId:
                description: ID of the topic in its Cluster.
                type: string
              topicName:
                description: Name of the topic.
                type: string
            type: object
        required:
        - spec
        title: Topic
        type: object
        x-kubernetes-validations:
        - message: "a topic name must have at most 249 characters: set a shorter one in spec.topicName"
          rule: has(self.spec.topicName) || self.metadata.name.size() <= 249
    served: true
    storage: true
    subresources:
      status: {}
