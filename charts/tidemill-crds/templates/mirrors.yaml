# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: mirrors.tidemill.dev
spec:
  conversion:
    strategy: None
  group: tidemill.dev
  names:
    categories:
    - tidemill
    kind: Mirror
    listKind: MirrorList
    plural: mirrors
    shortNames:
    - tmm
    singular: mirror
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
    - jsonPath: .spec.source
      name: Source
      type: string
    - jsonPath: .status.lagBucket
      name: Lag
      type: string
    - jsonPath: .status.topics.mirroring
      name: Mirroring
      type: integer
    - jsonPath: .status.topics.promoted
      name: Promoted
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
        description: >-
          A mirror, which copies topics from a Kafka or Tidemill cluster and keeps their
          offsets.
        properties:
          spec:
            description: A mirror.
            properties:
              adoption:
                default: Fail
                description: |-
                  What to do if the mirror already exists and no object manages it. Fail reports a conflict, IfMatches adopts the mirror if it
                  matches this spec, and Take adopts and updates it.
                enum:
                - Fail
                - IfMatches
                - Take
                type: string
              bytesPerSecond:
                description: >-
                  The most that each broker fetches in a second, such as 100Mi. At least 1Ki.
                  Defaults to no limit.
                maxLength: 24
                pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                type: string
                x-kubernetes-validations:
                - message: must be a size of at least 1Ki, and below 8Ei
                  rule: "!isQuantity(self) || quantity(self).compareTo(quantity('1Ki')) >= 0 && quantity(self).compareTo(quantity('8Ei')) < 0"
              clusterRef:
                description: >-
                  The Cluster that the topics are copied to. It must be in this object's
                  namespace. Immutable.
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
                - message: "clusterRef is immutable: create a new Mirror instead"
                  rule: self == oldSelf
              groups:
                default:
                  include:
                  - "*"
                description: >-
                  The consumer groups and queues whose positions are copied. Defaults to all; an
                  empty `include` selects none.
                properties:
                  exclude:
                    description: Names or prefixes to leave out, even if they are included.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[^*\p{Cc}]*[*]?$
                      type: string
                    maxItems: 1000
                    type: array
                  include:
                    default:
                    - "*"
                    description: Names, or prefixes followed by `*`.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[^*\p{Cc}]*[*]?$
                      type: string
                    maxItems: 1000
                    type: array
                type: object
              maxLag:
                default: 30s
                description: >-
                  The lag above which the condition LagWithinLimit is false and the alert fires.
                  At least 1s.
                maxLength: 32
                pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                type: string
                x-kubernetes-validations:
                - message: must be a duration from 1s to 999999999d
                  rule: "!self.matches('^([0-9]{1,12}(ms|[smhdw]))+$') || [[0,1,2,3,4,5,6,7].map(i, i < size(self.findAll('[0-9]+')), double(self.findAll('[0-9]+')[i]) * {'':1.0,'ms':1.0,'s':1e3,'m':6e4,'h':36e5,'d':864e5,'w':6048e5}[self.findAll('[a-z]+')[i]]).sum()].all(ms, ms >= 1000.0 && ms <= 86399999913600000.0)"
              paused:
                description: >-
                  If true, the operator stops reconciling this Mirror. The brokers continue to
                  copy.
                type: boolean
              promote:
                description: >-
                  Stops copying these topics and makes them writable. Removing it never undoes a
                  promotion that has begun.
                properties:
                  mode:
                    default: Planned
                    description: |-
                      Planned waits until everything is copied and the source's clients have stopped. Forced does not contact the source, so records
                      that were not copied stay there.
                    enum:
                    - Planned
                    - Forced
                    type: string
                  topics:
                    description: Names, or prefixes followed by `*`. They also apply to topics that appear later.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[^*\p{Cc}]*[*]?$
                      type: string
                    maxItems: 1000
                    type: array
                required:
                - topics
                type: object
              resync:
                description: Deletes the local records of these topics and copies them again.
                properties:
                  id:
                    description: Any text. Each ID is carried out once, so change it to resync again.
                    maxLength: 128
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must have at most 128 bytes, and no control characters
                      rule: size(bytes(self)) <= 128 && !self.matches(r'\p{Cc}')
                  topics:
                    description: >-
                      Names of topics. Each must be a mirror topic that is not being promoted, or be
                      read-only.
                    items:
                      maxLength: 249
                      minLength: 1
                      pattern: ^[a-zA-Z0-9._-]+$
                      type: string
                      x-kubernetes-validations:
                      - message: must not be '.' or '..', or start with two underscores
                        rule: "!(self in ['.','..']) && (!self.startsWith('__') || self.startsWith('__debezium'))"
                    maxItems: 1000
                    type: array
                required:
                - id
                type: object
              source:
                description: Name of an entry in the Cluster's `spec.mirrorSources`.
                maxLength: 63
                minLength: 1
                pattern: ^[a-zA-Z0-9._-]+$
                type: string
              topics:
                default:
                  include:
                  - "*"
                description: The topics to copy. Defaults to all. Internal topics are never copied.
                properties:
                  exclude:
                    description: Names or prefixes to leave out, even if they are included.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[^*\p{Cc}]*[*]?$
                      type: string
                    maxItems: 1000
                    type: array
                  include:
                    default:
                    - "*"
                    description: Names, or prefixes followed by `*`.
                    items:
                      maxLength: 250
                      minLength: 1
                      pattern: ^[^*\p{Cc}]*[*]?$
                      type: string
                    maxItems: 1000
                    type: array
                type: object
                x-kubernetes-validations:
                - message: topics.include must have at least one pattern
                  rule: self.include.size() > 0
            required:
            - clusterRef
            - source
            type: object
            x-kubernetes-validations:
            - fieldPath: .resync.topics
              message: each topic to resync must be one that spec.topics selects
              optionalOldSelf: true
              rule: "(!has(self.resync) || !has(self.resync.topics) || [0,1,2,3,4,5,6,7].all(i, i >= size(self.resync.topics) || self.topics.include.exists(p, p.endsWith('*') ? self.resync.topics[i].startsWith(p.substring(0, size(p) - 1)) : p == self.resync.topics[i]) && !(has(self.topics.exclude) && self.topics.exclude.exists(p, p.endsWith('*') ? self.resync.topics[i].startsWith(p.substring(0, size(p) - 1)) : p == self.resync.topics[i])))) || oldSelf.hasValue() && (has(self.resync) ? has(oldSelf.value().resync) && self.resync == oldSelf.value().resync : !has(oldSelf.value().resync)) && (has(self.topics) ? has(oldSelf.value().topics) && self.topics == oldSelf.value().topics : !has(oldSelf.value().topics))"
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: the operator has not reconciled this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of a Mirror.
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
              lagBucket:
                description: |-
                  The largest lag of a topic: `<10s`, `<5m` or `>=5m`. Absent while no topic follows the source. `tidemill mirror describe` and the
                  metrics have exact figures.
                type: string
              lostOffsets:
                description: Offsets whose records the source deleted, lost or redrove.
                format: int64
                type: integer
              observedGeneration:
                description: The generation that this status describes, or -1 before the first reconcile.
                format: int64
                minimum: -1
                type: integer
              problemCount:
                description: The number of all problems.
                format: int64
                type: integer
              problems:
                description: The first 20 problems, the most serious first.
                items:
                  description: A problem or a warning.
                  properties:
                    message:
                      description: Human-readable message.
                      type: string
                    reason:
                      description: Machine-readable reason, such as Diverged.
                      type: string
                    topic:
                      description: The topic that it concerns.
                      type: string
                  required:
                  - message
                  - reason
                  type: object
                type: array
              sourceClusterId:
                description: ID of the source cluster.
                type: string
              topics:
                description: The number of topics in each state.
                properties:
                  mirroring:
                    default: 0
                    description: Topics that follow the source.
                    format: int64
                    type: integer
                  promoted:
                    default: 0
                    description: Topics that are promoted.
                    format: int64
                    type: integer
                  promoting:
                    default: 0
                    description: Topics whose promotion has begun.
                    format: int64
                    type: integer
                  stopped:
                    default: 0
                    description: Topics that no longer follow it, and need a resync or a forced promotion.
                    format: int64
                    type: integer
                type: object
            type: object
        required:
        - spec
        title: Mirror
        type: object
        x-kubernetes-validations:
        - message: a Mirror name must have at most 249 characters
          rule: self.metadata.name.size() <= 249
    served: true
    storage: true
    subresources:
      status: {}
