# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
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
                - message: "clusterRef is immutable: create a new Topic instead"
                  rule: self == oldSelf
              config:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: Additional topic configuration, such as `roll.bytes`.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: "unknown key: the keys are dedup.window.ms, delete.on.ack, delete.retention.ms, deletion.protection, fetch.merge.batches, growth.unordered.partitions, keyless.routing, local.retention.bytes, local.retention.ms, max.compaction.lag.ms, message.timestamp.type, min.cleanable.dirty.ratio, min.compaction.lag.ms, offload.enabled, offload.max.wait.ms, placement.bookie.pools, placement.owner.brokers, placement.owner.partitions, placement.owner.zones, read.only, retention.overflow, roll.bytes, roll.ms"
                  messageExpression: "'%s: unknown key: the keys are dedup.window.ms, delete.on.ack, delete.retention.ms, deletion.protection, fetch.merge.batches, growth.unordered.partitions, keyless.routing, local.retention.bytes, local.retention.ms, max.compaction.lag.ms, message.timestamp.type, min.cleanable.dirty.ratio, min.compaction.lag.ms, offload.enabled, offload.max.wait.ms, placement.bookie.pools, placement.owner.brokers, placement.owner.partitions, placement.owner.zones, read.only, retention.overflow, roll.bytes, roll.ms'.format([self.filter(k, !(k in ['dedup.window.ms','delete.on.ack','delete.retention.ms','deletion.protection','fetch.merge.batches','growth.unordered.partitions','keyless.routing','local.retention.bytes','local.retention.ms','max.compaction.lag.ms','message.timestamp.type','min.cleanable.dirty.ratio','min.compaction.lag.ms','offload.enabled','offload.max.wait.ms','placement.bookie.pools','placement.owner.brokers','placement.owner.partitions','placement.owner.zones','read.only','retention.overflow','roll.bytes','roll.ms','mirror.state','mirror.source.topic.id','mirror.promoted.digest','copies','ackQuorum','retention.ms','retention.bytes','cleanup.policy','max.message.bytes'] || k.startsWith('annotation.') || k.startsWith('schema.')))[0]])"
                  rule: >-
                    self.all(k, k in
                    ['dedup.window.ms','delete.on.ack','delete.retention.ms','deletion.protection','fetch.merge.batches','growth.unordered.partitions','keyless.routing','local.retention.bytes','local.retention.ms','max.compaction.lag.ms','message.timestamp.type','min.cleanable.dirty.ratio','min.compaction.lag.ms','offload.enabled','offload.max.wait.ms','placement.bookie.pools','placement.owner.brokers','placement.owner.partitions','placement.owner.zones','read.only','retention.overflow','roll.bytes','roll.ms','mirror.state','mirror.source.topic.id','mirror.promoted.digest','copies','ackQuorum','retention.ms','retention.bytes','cleanup.policy','max.message.bytes'] || k.startsWith('annotation.') || k.startsWith('schema.'))
                - message: set spec.schema instead
                  messageExpression: "'%s: set spec.schema instead'.format([self.filter(k, !(!k.startsWith('schema.')))[0]])"
                  rule: self.all(k, !k.startsWith('schema.'))
                - message: "copies: set spec.replication.copies instead"
                  rule: "!('copies' in self)"
                - message: "ackQuorum: set spec.replication.ackQuorum instead"
                  rule: "!('ackQuorum' in self)"
                - message: "retention.ms: set spec.retention.time instead"
                  rule: "!('retention.ms' in self)"
                - message: "retention.bytes: set spec.retention.bytes instead"
                  rule: "!('retention.bytes' in self)"
                - message: "cleanup.policy: set spec.cleanupPolicy instead"
                  rule: "!('cleanup.policy' in self)"
                - message: "max.message.bytes: set spec.maxMessageBytes instead"
                  rule: "!('max.message.bytes' in self)"
                - message: a key that takes a whole number must have one within its range
                  messageExpression: "[{'min.compaction.lag.ms':[0,9223372036854775807],'max.compaction.lag.ms':[1,9223372036854775807],'delete.retention.ms':[0,3162240000000],'roll.bytes':[1048576,68719476736],'roll.ms':[1000,3162240000000],'dedup.window.ms':[1000,86400000],'offload.max.wait.ms':[1000,9223372036854775807],'local.retention.ms':[-1,9223372036854775807],'local.retention.bytes':[-1,9223372036854775807],'growth.unordered.partitions':[1,100000]}].map(t, self.map(k, k in t && !(self[k] == '' || self[k].matches('^[-+]?[0-9]{1,19}$') && double(self[k]) >= double(t[k][0]) && double(self[k]) <= double(t[k][1])), '%s must be a whole number from %d to %d'.format([k, t[k][0], t[k][1]]))[0])[0]"
                  rule: "[{'min.compaction.lag.ms':[0,9223372036854775807],'max.compaction.lag.ms':[1,9223372036854775807],'delete.retention.ms':[0,3162240000000],'roll.bytes':[1048576,68719476736],'roll.ms':[1000,3162240000000],'dedup.window.ms':[1000,86400000],'offload.max.wait.ms':[1000,9223372036854775807],'local.retention.ms':[-1,9223372036854775807],'local.retention.bytes':[-1,9223372036854775807],'growth.unordered.partitions':[1,100000]}].all(t, self.all(k, !(k in t) || (self[k] == '' || self[k].matches('^[-+]?[0-9]{1,19}$') && double(self[k]) >= double(t[k][0]) && double(self[k]) <= double(t[k][1]))))"
                - message: retention.overflow must be drop-oldest or reject
                  rule: "!('retention.overflow' in self) || self['retention.overflow'].matches('^(drop-oldest|reject)?$')"
                - message: >-
                    min.cleanable.dirty.ratio must be a number from 0 to 1 with at most three
                    decimals
                  rule: "!('min.cleanable.dirty.ratio' in self) || self['min.cleanable.dirty.ratio'].matches('^(0+[.]?|0*[.][0-9]{1,3}|0*1([.]0{0,3})?)?$')"
                - message: message.timestamp.type must be CreateTime or LogAppendTime
                  rule: "!('message.timestamp.type' in self) || self['message.timestamp.type'].matches('^(CreateTime|LogAppendTime)?$')"
                - message: fetch.merge.batches must be true or false
                  rule: "!('fetch.merge.batches' in self) || self['fetch.merge.batches'].matches('^(true|false)?$')"
                - message: read.only must be true or false
                  rule: "!('read.only' in self) || self['read.only'].matches('^(true|false)?$')"
                - message: deletion.protection must be true or false
                  rule: "!('deletion.protection' in self) || self['deletion.protection'].matches('^(true|false)?$')"
                - message: delete.on.ack must be true or false
                  rule: "!('delete.on.ack' in self) || self['delete.on.ack'].matches('^(true|false)?$')"
                - message: offload.enabled must be true or false
                  rule: "!('offload.enabled' in self) || self['offload.enabled'].matches('^(true|false)?$')"
                - message: placement.bookie.pools must be a comma-separated list of names
                  rule: "!('placement.bookie.pools' in self) || self['placement.bookie.pools'].matches('^([A-Za-z0-9._-]+(,[A-Za-z0-9._-]+)*)?$')"
                - message: placement.owner.zones must be a comma-separated list of names
                  rule: "!('placement.owner.zones' in self) || self['placement.owner.zones'].matches('^([A-Za-z0-9._-]+(,[A-Za-z0-9._-]+)*)?$')"
                - message: placement.owner.brokers must be a comma-separated list of names
                  rule: "!('placement.owner.brokers' in self) || self['placement.owner.brokers'].matches('^([A-Za-z0-9._-]+(,[A-Za-z0-9._-]+)*)?$')"
                - message: placement.owner.partitions must be a list such as broker-0:0,2;broker-1:1
                  rule: "!('placement.owner.partitions' in self) || self['placement.owner.partitions'].matches('^([A-Za-z0-9._-]+:[0-9]+(,[0-9]+|;[A-Za-z0-9._-]+:[0-9]+)*)?$')"
                - message: keyless.routing must be any or zone
                  rule: "!('keyless.routing' in self) || self['keyless.routing'].matches('^(any|zone)?$')"
                - message: max.compaction.lag.ms must be at least min.compaction.lag.ms
                  rule: "!['min.compaction.lag.ms','max.compaction.lag.ms'].all(k, k in self && self[k].matches('^[-+]?[0-9]{1,19}$')) || double(self['min.compaction.lag.ms']) <= double(self['max.compaction.lag.ms'])"
              dedupWindow:
                description: >-
                  Period during which records with the same idempotency key or deduplication ID
                  are stored only once, such as 5m.
                maxLength: 32
                pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                type: string
                x-kubernetes-validations:
                - message: must be a duration from 1s to 24h
                  rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1000.0 && ms <= 86400000.0)"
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
              deletionProtection:
                description: |-
                  If true, the topic refuses its deletion, a truncation, a mirror's resync and every change that deletes records sooner, through
                  any protocol. Deleting this object then keeps the topic. Only false lifts the protection. Without this field, the topic keeps
                  the protection that it has, or gets it from the Cluster's `topicDefaults`.
                type: boolean
              keylessRouting:
                description: Where records without a key go.
                enum:
                - Any
                - Zone
                type: string
              maxMessageBytes:
                description: Maximum size of a record batch, such as 1Mi.
                maxLength: 24
                pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                type: string
                x-kubernetes-validations:
                - message: must be a size from 1Ki to 8128Ki, which is just below 8Mi
                  rule: >-
                    (!isQuantity('1Ki') || !isQuantity(self) ||
                    quantity('1Ki').compareTo(quantity(self)) <= 0) && (!isQuantity(self) || !isQuantity('8128Ki') ||
                    quantity(self).compareTo(quantity('8128Ki')) <= 0)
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
                        x-kubernetes-validations:
                        - message: must be a size of at least 0, and below 8Ei
                          rule: "!isQuantity(self) || quantity(self).compareTo(quantity('0')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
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
                    x-kubernetes-validations:
                    - message: must be a duration from 1s to 999999999d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1000.0 && ms <= 86399999913600000.0)"
                type: object
              partitions:
                default: 1
                description: >-
                  Number of partitions. It can only be increased, and not while a compacted topic
                  has records.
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
                    x-kubernetes-validations:
                    - message: must have at most 1024 characters in all
                      rule: size(self.join(',')) <= 1024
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
                x-kubernetes-validations:
                - message: must be a duration from 0s to 3660d
                  rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 0.0 && ms <= 316224000000.0)"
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
                    x-kubernetes-validations:
                    - message: must be a size of at least 1, and below 8Ei
                      rule: "!isQuantity(self) || quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
                  time:
                    description: Maximum age of a record, such as 7d, or Unlimited.
                    maxLength: 32
                    pattern: ^(Unlimited|([0-9]{1,12}(ms|s|m|h|d|w))+)$
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration from 1ms to 36600d
                      rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1.0 && ms <= 3162240000000.0)"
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
                      strategy:
                        description: Which subjects have the schemas of a topic.
                        enum:
                        - TopicName
                        - RecordName
                        - TopicRecordName
                        type: string
                      subject:
                        description: The subject in the registry. Defaults to TOPIC-key or TOPIC-value.
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must have at most 512 bytes, and no control characters
                          rule: size(bytes(self)) <= 512 && !self.matches(r'\p{Cc}')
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
                    - message: strategy must be TopicName if subject is set or framing is None
                      rule: "!has(self.strategy) || self.strategy == 'TopicName' || !(has(self.subject) || (has(self.framing) && self.framing == 'None'))"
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
                      strategy:
                        description: Which subjects have the schemas of a topic.
                        enum:
                        - TopicName
                        - RecordName
                        - TopicRecordName
                        type: string
                      subject:
                        description: The subject in the registry. Defaults to TOPIC-key or TOPIC-value.
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must have at most 512 bytes, and no control characters
                          rule: size(bytes(self)) <= 512 && !self.matches(r'\p{Cc}')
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
                    - message: strategy must be TopicName if subject is set or framing is None
                      rule: "!has(self.strategy) || self.strategy == 'TopicName' || !(has(self.subject) || (has(self.framing) && self.framing == 'None'))"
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
              unorderedGrowth:
                description: >-
                  If true, adding partitions does not keep the order of the keys that move, and
                  no writer or consumer waits for it.
                type: boolean
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: "topicName is immutable and cannot be added or removed: create a new Topic instead"
              rule: >-
                has(self.topicName) == has(oldSelf.topicName) && (!has(self.topicName) ||
                self.topicName == oldSelf.topicName)
            - fieldPath: .config
              message: "retention.overflow and spec.retentionOverflow are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'retention.overflow' in self.config && has(self.retentionOverflow) && self.retentionOverflow == 'Reject')) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.retentionOverflow) ? has(oldSelf.value().retentionOverflow) && self.retentionOverflow == oldSelf.value().retentionOverflow : !has(oldSelf.value().retentionOverflow))"
            - fieldPath: .config
              message: "read.only and spec.readOnly are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'read.only' in self.config && has(self.readOnly))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.readOnly) ? has(oldSelf.value().readOnly) && self.readOnly == oldSelf.value().readOnly : !has(oldSelf.value().readOnly))"
            - fieldPath: .config
              message: "deletion.protection and spec.deletionProtection are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'deletion.protection' in self.config && has(self.deletionProtection))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.deletionProtection) ? has(oldSelf.value().deletionProtection) && self.deletionProtection == oldSelf.value().deletionProtection : !has(oldSelf.value().deletionProtection))"
            - fieldPath: .config
              message: "delete.on.ack and spec.deleteOnAck are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'delete.on.ack' in self.config && has(self.deleteOnAck))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.deleteOnAck) ? has(oldSelf.value().deleteOnAck) && self.deleteOnAck == oldSelf.value().deleteOnAck : !has(oldSelf.value().deleteOnAck))"
            - fieldPath: .config
              message: "dedup.window.ms and spec.dedupWindow are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'dedup.window.ms' in self.config && has(self.dedupWindow))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.dedupWindow) ? has(oldSelf.value().dedupWindow) && self.dedupWindow == oldSelf.value().dedupWindow : !has(oldSelf.value().dedupWindow))"
            - fieldPath: .config
              message: "offload.enabled and spec.offload.enabled are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'offload.enabled' in self.config && has(self.offload) && has(self.offload.enabled))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload))"
            - fieldPath: .config
              message: "offload.max.wait.ms and spec.offload.maxWait are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'offload.max.wait.ms' in self.config && has(self.offload) && has(self.offload.maxWait))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload))"
            - fieldPath: .config
              message: "local.retention.ms and spec.offload.localRetention.time are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'local.retention.ms' in self.config && has(self.offload) && has(self.offload.localRetention) && has(self.offload.localRetention.time))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload))"
            - fieldPath: .config
              message: "local.retention.bytes and spec.offload.localRetention.bytes are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'local.retention.bytes' in self.config && has(self.offload) && has(self.offload.localRetention) && has(self.offload.localRetention.bytes))) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.offload) ? has(oldSelf.value().offload) && self.offload == oldSelf.value().offload : !has(oldSelf.value().offload))"
            - fieldPath: .config
              message: "placement.bookie.pools and spec.placement.bookiePools are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'placement.bookie.pools' in self.config && has(self.placement) && has(self.placement.bookiePools) && size(self.placement.bookiePools) > 0)) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.placement) ? has(oldSelf.value().placement) && self.placement == oldSelf.value().placement : !has(oldSelf.value().placement))"
            - fieldPath: .config
              message: "placement.owner.zones and spec.placement.zones are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'placement.owner.zones' in self.config && has(self.placement) && has(self.placement.zones) && size(self.placement.zones) > 0)) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.placement) ? has(oldSelf.value().placement) && self.placement == oldSelf.value().placement : !has(oldSelf.value().placement))"
            - fieldPath: .config
              message: "placement.owner.brokers and spec.placement.brokers are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'placement.owner.brokers' in self.config && has(self.placement) && has(self.placement.brokers) && size(self.placement.brokers) > 0)) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.placement) ? has(oldSelf.value().placement) && self.placement == oldSelf.value().placement : !has(oldSelf.value().placement))"
            - fieldPath: .config
              message: "keyless.routing and spec.keylessRouting are both set: remove one of them"
              optionalOldSelf: true
              rule: "(!(has(self.config) && 'keyless.routing' in self.config && has(self.keylessRouting) && self.keylessRouting == 'Zone')) || oldSelf.hasValue() && (has(self.config) ? has(oldSelf.value().config) && self.config == oldSelf.value().config : !has(oldSelf.value().config)) && (has(self.keylessRouting) ? has(oldSelf.value().keylessRouting) && self.keylessRouting == oldSelf.value().keylessRouting : !has(oldSelf.value().keylessRouting))"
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
