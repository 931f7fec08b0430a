# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: consumergroups.tidemill.dev
spec:
  conversion:
    strategy: None
  group: tidemill.dev
  names:
    categories:
    - tidemill
    kind: ConsumerGroup
    listKind: ConsumerGroupList
    plural: consumergroups
    shortNames:
    - tmcg
    singular: consumergroup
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
    - jsonPath: .spec.mode
      name: Mode
      type: string
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .status.lagBucket
      name: Lag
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
        description: A consumer group of a Tidemill cluster.
        properties:
          spec:
            description: A consumer group.
            properties:
              assignment:
                description: How partitions are assigned to members. Set either `strategy` or `static`.
                properties:
                  static:
                    additionalProperties:
                      description: Partitions of a member.
                      items:
                        maxLength: 260
                        minLength: 1
                        pattern: ^[a-zA-Z0-9._-]+/0*[0-9]{1,5}$
                        type: string
                      maxItems: 1000
                      minItems: 1
                      type: array
                      x-kubernetes-validations:
                      - message: a partition must not be assigned more than once
                        rule: "![1,2,3].exists(i, i < size(self) && [0,1,2].exists(j, j < i && self[i] in [self[j]]))"
                    description: >-
                      Fixed assignment from instance ID to partitions, each as TOPIC/PARTITION.
                      Partitions that are not listed are not consumed.
                    maxProperties: 10000
                    type: object
                    x-kubernetes-validations:
                    - message: an instance ID must have 1 to 249 printable characters without spaces
                      messageExpression: "'%s: an instance ID must have 1 to 249 printable characters without spaces'.format([self.filter(k, !(k.matches('^[!-~]{1,249}$')))[0]])"
                      rule: self.all(k, k.matches('^[!-~]{1,249}$'))
                  strategy:
                    description: How partitions are spread over members.
                    enum:
                    - cooperative-sticky
                    - range
                    - uniform
                    type: string
                type: object
                x-kubernetes-validations:
                - message: strategy and static are mutually exclusive
                  rule: "!has(self.strategy) || !has(self.static) || size(self.static) == 0"
              bindings:
                description: >-
                  Messages that the queue gets from exchanges, for the modes Queue and FifoQueue
                  only. They are stored in its first topic.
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
                description: The Cluster that the group belongs to. Immutable.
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
                - message: "clusterRef is immutable: create a new ConsumerGroup instead"
                  rule: self == oldSelf
              consumption:
                description: Whether the members of a group, or the workers of a queue, get records.
                enum:
                - Active
                - Paused
                type: string
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the group when this object is deleted. Retain keeps its offsets and configuration. Delete deletes them once the
                  group has no members, and with `storage` also the topic, which can be restored for 72 hours.
                enum:
                - Retain
                - Delete
                type: string
              deletionProtection:
                description: |-
                  If true, the queue and its topics refuse their deletion, a purge and every change that removes messages sooner, through any
                  protocol. Deleting this object then keeps the queue. Only false lifts the protection, and leaving the field out does not.
                  For the modes Queue and FifoQueue only.
                type: boolean
              delivery:
                description: Lease and dead-letter settings, for the modes Queue and FifoQueue only.
                properties:
                  allowCompacted:
                    description: >-
                      If true, the queue's topics and its dead-letter topic may be compacted.
                      Compaction deletes waiting messages that share a key.
                    type: boolean
                  backoff:
                    description: Delay before a released message is delivered again.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 0s to 12h
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 0.0 && ms <= 43200000.0)"
                  consumerTimeout:
                    description: >-
                      How long an AMQP consumer may hold a message before its channel is closed.
                      There is no limit by default.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 1ms to 366d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1.0 && ms <= 31622400000.0)"
                  deadLetterExchange:
                    description: |-
                      Instead of `deadLetterTopic`: the exchange that routes dead letters. An empty name is the default exchange, which takes the
                      routing key for the name of a queue.
                    maxLength: 249
                    pattern: ^[a-zA-Z0-9._-]*$
                    type: string
                    x-kubernetes-validations:
                    - message: must not be '.' or '..'
                      rule: "!(self in ['.','..'])"
                  deadLetterExpired:
                    description: >-
                      If true, expired messages become dead letters instead of being dropped.
                      Defaults to true only with `deadLetterExchange`.
                    type: boolean
                  deadLetterRoutingKey:
                    description: >-
                      Routing key of the messages for `deadLetterExchange`. Defaults to their own
                      keys.
                    maxLength: 255
                    type: string
                    x-kubernetes-validations:
                    - message: must have at most 255 bytes
                      rule: size(bytes(self)) <= 255
                  deadLetterTopic:
                    description: >-
                      Topic for the messages that are rejected or keep failing. Without one, the
                      queue keeps those that it gives up.
                    maxLength: 249
                    minLength: 1
                    pattern: ^[a-zA-Z0-9._-]+$
                    type: string
                    x-kubernetes-validations:
                    - message: must not be '.' or '..', or start with two underscores
                      rule: "!(self in ['.','..']) && !(self.startsWith('__') && !self.startsWith('__debezium'))"
                  deadLetterVirtualHost:
                    description: >-
                      The AMQP virtual host in which the default exchange looks for that queue. An
                      empty name is the virtual host `/`.
                    maxLength: 255
                    type: string
                    x-kubernetes-validations:
                    - message: must have at most 255 bytes
                      rule: size(bytes(self)) <= 255
                  dedupByContent:
                    description: If true, a message without a deduplication ID is deduplicated by its body.
                    type: boolean
                  dedupScope:
                    description: Where a deduplication ID must be unique.
                    enum:
                    - Queue
                    - MessageGroup
                    type: string
                  dedupWindow:
                    description: >-
                      Period during which messages with the same deduplication ID are accepted only
                      once.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 1s to 24h
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1000.0 && ms <= 86400000.0)"
                  delay:
                    description: Delay before the first delivery of a message that has no delay of its own.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 0s to 366d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 0.0 && ms <= 31622400000.0)"
                  exactTtl:
                    description: >-
                      If true, messages expire exactly at their `ttl`. Otherwise they expire up to a
                      second late.
                    type: boolean
                  giveUpAfter:
                    description: |-
                      With a dead-letter topic or exchange and no `maxDeliveries`: how long after its first failure a message is given up. Defaults
                      to 1h.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 1s to 366d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1000.0 && ms <= 31622400000.0)"
                  givenUp:
                    description: What a queue does with a message that is given up and reaches no destination.
                    enum:
                    - Keep
                    - Drop
                    type: string
                  leaseDuration:
                    description: How long a member may process a message before it is delivered again.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 1s to 12h
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1000.0 && ms <= 43200000.0)"
                  maxBackoff:
                    description: If set, `backoff` doubles with each delivery up to this duration.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 0s to 366d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 0.0 && ms <= 31622400000.0)"
                  maxDeliveries:
                    description: Number of deliveries after which a message is given up, instead of by time.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  maxInFlight:
                    description: Maximum number of leased messages in each partition.
                    format: int32
                    maximum: 1000000
                    minimum: 1
                    type: integer
                  maxLength:
                    description: Maximum number of waiting messages. Messages that a worker holds do not count.
                    format: int64
                    maximum: 9007199254740991.0
                    minimum: 0
                    type: integer
                  maxLengthBytes:
                    description: Maximum size of the bodies of the waiting messages, such as 1Gi.
                    maxLength: 24
                    pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a size of at least 0, and below 8Ei
                      rule: "!isQuantity(self) || quantity(self).compareTo(quantity('0')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                  maxPriority:
                    description: >-
                      Highest priority of a message. Higher ones count as this, and 0 turns
                      priorities off. Defaults to 9.
                    format: int32
                    maximum: 255
                    minimum: 0
                    type: integer
                  overflow:
                    description: What a queue does at its length limit.
                    enum:
                    - DropHead
                    - RejectPublish
                    - RejectPublishDeadLetter
                    type: string
                  singleActiveConsumer:
                    description: >-
                      If true, only one AMQP consumer at a time gets messages, and another takes over
                      when it leaves.
                    type: boolean
                  ttl:
                    description: Age at which a message expires.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 0s to 366d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 0.0 && ms <= 31622400000.0)"
                type: object
                x-kubernetes-validations:
                - message: deadLetterExchange and deadLetterTopic are mutually exclusive
                  rule: "!(has(self.deadLetterExchange) && has(self.deadLetterTopic))"
                - message: deadLetterRoutingKey requires deadLetterExchange
                  rule: has(self.deadLetterExchange) || !has(self.deadLetterRoutingKey)
                - message: deadLetterVirtualHost requires deadLetterExchange
                  rule: has(self.deadLetterExchange) || !has(self.deadLetterVirtualHost)
              filter:
                description: >-
                  Selects the records that become messages, for the modes Queue and FifoQueue
                  only.
                properties:
                  headers:
                    additionalProperties:
                      maxLength: 1024
                      type: string
                    description: Values that headers must have, by header name.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: a name must not be empty
                      rule: "!('' in self)"
                  keys:
                    description: >-
                      Key patterns, of which one must match, such as `orders.*.eu`. Words are
                      separated by dots; `*` matches one word and `#` any number.
                    items:
                      maxLength: 255
                      minLength: 1
                      pattern: ^[^,]+$
                      type: string
                      x-kubernetes-validations:
                      - message: "must have at most 255 bytes, and * and # must stand alone between dots"
                        rule: size(bytes(self)) <= 255 && !self.matches('[^.][*#]|[*#][^.]')
                    maxItems: 64
                    type: array
                  match:
                    description: How many header conditions must hold.
                    enum:
                    - All
                    - Any
                    type: string
                type: object
              groupName:
                description: Name of the group. Defaults to the name of this object. Immutable.
                maxLength: 249
                minLength: 1
                pattern: ^[a-zA-Z0-9._-]+$
                type: string
              limits:
                description: Thresholds for the LagWithinLimit condition.
                properties:
                  maxLag:
                    description: Maximum acceptable lag, in records.
                    format: int64
                    maximum: 9007199254740991.0
                    minimum: 0
                    type: integer
                type: object
              mode:
                default: Stream
                description: |-
                  How records are delivered. Stream assigns each partition to one member. Queue leases each message to any worker. FifoQueue does
                  the same, in order for each key. Immutable.
                enum:
                - Stream
                - Queue
                - FifoQueue
                type: string
                x-kubernetes-validations:
                - message: "mode is immutable: create a new ConsumerGroup instead"
                  rule: self == oldSelf
              offsetsRetention:
                description: |-
                  How long the group keeps its committed offsets while it has no members, such as 30d. Defaults to Unlimited. For the mode
                  Stream only.
                maxLength: 32
                pattern: ^(Unlimited|([0-9]{1,12}(ms|s|m|h|d|w))+)$
                type: string
                x-kubernetes-validations:
                - message: must be a duration from 1ms to 999999999d
                  rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1.0 && ms <= 86399999913600000.0)"
              paused:
                description: >-
                  If true, the operator stops reconciling this ConsumerGroup. To pause its
                  consumers, set `consumption` instead.
                type: boolean
              reset:
                description: Resets the committed offsets, once for each new `id`.
                properties:
                  id:
                    description: >-
                      Identifies the reset. Change it to reset again; applying the same ID again has
                      no effect.
                    maxLength: 64
                    minLength: 1
                    type: string
                  requireEmpty:
                    default: true
                    description: >-
                      If true, the reset waits until the group is paused or has no members. If false,
                      the members are removed first and rejoin automatically.
                    type: boolean
                  to:
                    description: "New position: earliest, latest, or a time such as 2026-01-31T00:00:00Z. A time only rewinds."
                    maxLength: 40
                    pattern: ^(earliest|latest|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[+-][0-9]{2}:[0-9]{2}))$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a valid date and time, such as 2026-01-31T00:00:00Z
                      rule: "!self.matches('^[0-9]') || self.matches('^[0-9]{4}-((0[1-9]|1[0-2])-(0[1-9]|[12][0-9])|(0[13-9]|1[0-2])-30|(0[13578]|1[02])-31)T([01][0-9]|2[0-3])(:?[0-5][0-9](:?([0-5][0-9]|60)([.][0-9]{1,9})?)?)?[Z+-]')"
                required:
                - id
                - to
                type: object
              startAt:
                description: "Where to start if there is no committed offset: earliest, latest, or a time such as 2026-01-31T00:00:00Z."
                maxLength: 40
                pattern: ^(earliest|latest|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[+-][0-9]{2}:[0-9]{2}))$
                type: string
                x-kubernetes-validations:
                - message: must be a valid date and time, such as 2026-01-31T00:00:00Z
                  rule: "!self.matches('^[0-9]') || self.matches('^[0-9]{4}-((0[1-9]|1[0-2])-(0[1-9]|[12][0-9])|(0[13-9]|1[0-2])-30|(0[13578]|1[02])-31)T([01][0-9]|2[0-3])(:?[0-5][0-9](:?([0-5][0-9]|60)([.][0-9]{1,9})?)?)?[Z+-]')"
              storage:
                description: |-
                  Makes the queue create the topic with its name, which keeps each message until it is settled. It excludes `topics`, and has no
                  effect while a Topic manages that topic. For the modes Queue and FifoQueue only.
                properties:
                  partitions:
                    description: Number of partitions. Defaults to 1. A topic that has more keeps them.
                    format: int32
                    maximum: 100000
                    minimum: 1
                    type: integer
                type: object
              topics:
                description: |-
                  Topics that the group reads, by their names in the Cluster. A queue without topics reads the topic with the group's name, and
                  messages that are sent to a queue go to its first topic.
                items:
                  maxLength: 249
                  minLength: 1
                  type: string
                  x-kubernetes-validations:
                  - message: >-
                      a topic name must consist of a-z, A-Z, 0-9, '.', '_' and '-', and must not be
                      '.' or '..'
                    rule: self.matches('^[a-zA-Z0-9._-]*$') && !(self in ['.','..'])
                maxItems: 256
                type: array
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: "groupName is immutable and cannot be added or removed: create a new ConsumerGroup instead"
              rule: >-
                has(self.groupName) == has(oldSelf.groupName) && (!has(self.groupName) ||
                self.groupName == oldSelf.groupName)
            - message: delivery requires mode Queue or FifoQueue
              rule: self.mode != 'Stream' || !has(self.delivery)
            - message: filter requires mode Queue or FifoQueue
              rule: self.mode != 'Stream' || !has(self.filter)
            - message: "bindings requires mode Queue or FifoQueue: bind the group's Topic instead"
              rule: self.mode != 'Stream' || !has(self.bindings)
            - message: deletionProtection requires mode Queue or FifoQueue
              rule: >-
                self.mode != 'Stream' || !has(self.deletionProtection) ||
                !self.deletionProtection
            - fieldPath: .assignment
              message: assignment requires mode Stream
              optionalOldSelf: true
              rule: "(self.mode == 'Stream' || !has(self.assignment)) || oldSelf.hasValue() && (has(self.assignment) ? has(oldSelf.value().assignment) && self.assignment == oldSelf.value().assignment : !has(oldSelf.value().assignment)) && (has(self.mode) ? has(oldSelf.value().mode) && self.mode == oldSelf.value().mode : !has(oldSelf.value().mode))"
            - fieldPath: .limits
              message: limits requires mode Stream
              optionalOldSelf: true
              rule: "(self.mode == 'Stream' || !has(self.limits)) || oldSelf.hasValue() && (has(self.limits) ? has(oldSelf.value().limits) && self.limits == oldSelf.value().limits : !has(oldSelf.value().limits)) && (has(self.mode) ? has(oldSelf.value().mode) && self.mode == oldSelf.value().mode : !has(oldSelf.value().mode))"
            - fieldPath: .offsetsRetention
              message: offsetsRetention requires mode Stream
              optionalOldSelf: true
              rule: "(self.mode == 'Stream' || !has(self.offsetsRetention)) || oldSelf.hasValue() && (has(self.mode) ? has(oldSelf.value().mode) && self.mode == oldSelf.value().mode : !has(oldSelf.value().mode)) && (has(self.offsetsRetention) ? has(oldSelf.value().offsetsRetention) && self.offsetsRetention == oldSelf.value().offsetsRetention : !has(oldSelf.value().offsetsRetention))"
            - fieldPath: .reset
              message: reset requires mode Stream
              optionalOldSelf: true
              rule: "(self.mode == 'Stream' || !has(self.reset)) || oldSelf.hasValue() && (has(self.mode) ? has(oldSelf.value().mode) && self.mode == oldSelf.value().mode : !has(oldSelf.value().mode)) && (has(self.reset) ? has(oldSelf.value().reset) && self.reset == oldSelf.value().reset : !has(oldSelf.value().reset))"
            - fieldPath: .assignment.static
              message: each entry must be TOPIC/PARTITION, with a topic from spec.topics
              optionalOldSelf: true
              rule: "(!has(self.assignment) || !has(self.assignment.static) || self.assignment.static.all(m, size(self.assignment.static[m]) == 0 || has(self.topics) && self.assignment.static[m][0].find('[^/]*') in self.topics)) || oldSelf.hasValue() && (has(self.assignment) ? has(oldSelf.value().assignment) && self.assignment == oldSelf.value().assignment : !has(oldSelf.value().assignment)) && (has(self.topics) ? has(oldSelf.value().topics) && self.topics == oldSelf.value().topics : !has(oldSelf.value().topics))"
            - fieldPath: .topics
              message: a queue cannot read a topic whose name starts with two underscores
              optionalOldSelf: true
              rule: "(self.mode == 'Stream' || !has(self.topics) || !self.topics.exists(t, (t.startsWith('__') && !t.startsWith('__debezium')))) || oldSelf.hasValue() && (has(self.mode) ? has(oldSelf.value().mode) && self.mode == oldSelf.value().mode : !has(oldSelf.value().mode)) && (has(self.topics) ? has(oldSelf.value().topics) && self.topics == oldSelf.value().topics : !has(oldSelf.value().topics))"
            - fieldPath: .storage
              message: storage requires mode Queue or FifoQueue
              optionalOldSelf: true
              rule: "(!has(self.storage) || self.mode != 'Stream') || oldSelf.hasValue() && (has(self.mode) ? has(oldSelf.value().mode) && self.mode == oldSelf.value().mode : !has(oldSelf.value().mode)) && (has(self.storage) ? has(oldSelf.value().storage) && self.storage == oldSelf.value().storage : !has(oldSelf.value().storage))"
            - fieldPath: .storage
              message: storage and topics are mutually exclusive
              optionalOldSelf: true
              rule: "(!has(self.storage) || !has(self.topics) || size(self.topics) == 0) || oldSelf.hasValue() && (has(self.storage) ? has(oldSelf.value().storage) && self.storage == oldSelf.value().storage : !has(oldSelf.value().storage)) && (has(self.topics) ? has(oldSelf.value().topics) && self.topics == oldSelf.value().topics : !has(oldSelf.value().topics))"
            - fieldPath: .delivery.deadLetterTopic
              message: must not be a topic that the group reads
              optionalOldSelf: true
              rule: "(!has(self.delivery) || !has(self.delivery.deadLetterTopic) || !has(self.topics) || !(self.delivery.deadLetterTopic in self.topics)) || oldSelf.hasValue() && (has(self.delivery) ? has(oldSelf.value().delivery) && self.delivery == oldSelf.value().delivery : !has(oldSelf.value().delivery)) && (has(self.topics) ? has(oldSelf.value().topics) && self.topics == oldSelf.value().topics : !has(oldSelf.value().topics))"
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: the operator has not reconciled this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of a ConsumerGroup.
            properties:
              assignments:
                description: Partitions of each member, limited to 100 members and 1000 partitions.
                items:
                  description: Partitions of a member.
                  properties:
                    member:
                      description: Name of the member.
                      type: string
                    partitions:
                      description: Partitions, as TOPIC/PARTITION.
                      items:
                        type: string
                      type: array
                  required:
                  - member
                  - partitions
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - member
                x-kubernetes-list-type: map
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
              groupName:
                description: Name of the group.
                type: string
              lagBucket:
                description: |-
                  Approximate lag in records: `0`, `<1k`, `<100k` or `>=100k`. It changes after the lag has stayed in another range for a minute.
                  The lag of a queue is the number of messages that wait for a worker. The metrics, `tidemill group describe` and
                  `tidemill queue describe` have exact values.
                type: string
              lastReset:
                description: The most recent completed reset.
                properties:
                  id:
                    description: ID of the reset.
                    type: string
                  to:
                    description: Position that the offsets were reset to.
                    type: string
                required:
                - id
                - to
                type: object
              members:
                description: Number of members.
                format: int32
                maximum: 1000000
                minimum: 0
                type: integer
              observedGeneration:
                description: The generation that this status describes, or -1 before the first reconcile.
                format: int64
                minimum: -1
                type: integer
              state:
                description: |-
                  State of a stream group: Empty (no members), Rebalancing, Stable or Paused. State of a queue: Empty (no messages), Active
                  (workers process messages), Waiting (it has messages that no worker processes) or Paused.
                type: string
            type: object
        required:
        - spec
        title: ConsumerGroup
        type: object
        x-kubernetes-validations:
        - message: "a group name must have at most 249 characters: set a shorter one in spec.groupName"
          optionalOldSelf: true
          rule: "(has(self.spec.groupName) || self.metadata.name.size() <= 249) || oldSelf.hasValue() && (has(self.spec.groupName) ? has(oldSelf.value().spec.groupName) && self.spec.groupName == oldSelf.value().spec.groupName : !has(oldSelf.value().spec.groupName))"
    served: true
    storage: true
    subresources:
      status: {}
