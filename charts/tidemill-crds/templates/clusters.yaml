# Generated from crates/crd: cargo run -p tidemill-crd --example generate
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  name: clusters.tidemill.dev
spec:
  conversion:
    strategy: None
  group: tidemill.dev
  names:
    categories:
    - tidemill
    kind: Cluster
    listKind: ClusterList
    plural: clusters
    shortNames:
    - tmc
    singular: cluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.replicas
      name: Brokers
      type: integer
    - jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.clusterId
      name: Cluster-Id
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A Tidemill cluster: metadata quorum, bookies and brokers."
        properties:
          spec:
            description: A Tidemill cluster.
            properties:
              access:
                description: Who may use the Cluster.
                properties:
                  topicNamespaces:
                    description: >-
                      Namespaces besides the Cluster's own whose Topics and ConsumerGroups may name
                      it; `*` = all.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                type: object
              bookiePools:
                description: Pools of bookies. A pool that is taken out is drained and then removed.
                items:
                  description: Bookies with one kind of disk.
                  properties:
                    name:
                      description: Name; pods are CLUSTER-bookie-NAME-N.
                      maxLength: 20
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    replicas:
                      default: 3
                      description: "Bookies. Fewer than now: those with the highest numbers are drained first."
                      format: int32
                      maximum: 1000
                      minimum: 1
                      type: integer
                    resources:
                      description: Processor and memory.
                      properties:
                        limits:
                          additionalProperties:
                            maxLength: 24
                            pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                            type: string
                          description: What it may use at most.
                          maxProperties: 64
                          type: object
                        requests:
                          additionalProperties:
                            maxLength: 24
                            pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                            type: string
                          description: What is set aside for it.
                          maxProperties: 64
                          type: object
                      type: object
                    storage:
                      description: Volume of each bookie.
                      properties:
                        class:
                          description: Storage class; absent = the default class.
                          maxLength: 253
                          minLength: 1
                          type: string
                        size:
                          description: Size of each volume, such as 100Gi.
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                      required:
                      - size
                      type: object
                      x-kubernetes-validations:
                      - message: "a volume can grow but not shrink: to get smaller volumes add a bookie pool and remove this one"
                        rule: quantity(self.size).compareTo(quantity(oldSelf.size)) >= 0
                      - message: "class is immutable: to change it add a bookie pool with the other class and remove this one"
                        rule: >-
                          has(self.class) == has(oldSelf.class) && (!has(self.class) || self.class ==
                          oldSelf.class)
                    template:
                      description: Additions to the pods.
                      properties:
                        annotations:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: More annotations.
                          maxProperties: 64
                          type: object
                        labels:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: More labels.
                          maxProperties: 64
                          type: object
                        nodeSelector:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: Labels that a node must have.
                          maxProperties: 64
                          type: object
                        priorityClassName:
                          description: Priority class.
                          maxLength: 253
                          minLength: 1
                          type: string
                        tolerations:
                          description: Taints that are tolerated.
                          items:
                            description: A tolerated taint.
                            properties:
                              effect:
                                description: NoSchedule, PreferNoSchedule or NoExecute; absent = all.
                                maxLength: 16
                                pattern: ^(NoSchedule|PreferNoSchedule|NoExecute)$
                                type: string
                              key:
                                description: Key of the taint; absent with operator Exists = all keys.
                                maxLength: 316
                                type: string
                              operator:
                                description: Exists or Equal.
                                maxLength: 6
                                pattern: ^(Exists|Equal)$
                                type: string
                              tolerationSeconds:
                                description: "With NoExecute: how long it is tolerated."
                                format: int64
                                maximum: 31536000
                                minimum: 0
                                type: integer
                              value:
                                description: Value of the taint.
                                maxLength: 63
                                type: string
                            type: object
                          maxItems: 16
                          type: array
                      type: object
                    zones:
                      description: Zones in which its pods may lie; none = all.
                      items:
                        maxLength: 63
                        minLength: 1
                        type: string
                      maxItems: 32
                      type: array
                  required:
                  - name
                  - storage
                  type: object
                maxItems: 16
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              brokers:
                default: {}
                description: The brokers.
                properties:
                  replicas:
                    default: 3
                    description: Brokers. Leave it out when an autoscaler owns it.
                    format: int32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  resources:
                    description: Processor and memory.
                    properties:
                      limits:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: What it may use at most.
                        maxProperties: 64
                        type: object
                      requests:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: What is set aside for it.
                        maxProperties: 64
                        type: object
                    type: object
                  template:
                    description: Additions to the pods.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: More annotations.
                        maxProperties: 64
                        type: object
                      labels:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: More labels.
                        maxProperties: 64
                        type: object
                      nodeSelector:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Labels that a node must have.
                        maxProperties: 64
                        type: object
                      priorityClassName:
                        description: Priority class.
                        maxLength: 253
                        minLength: 1
                        type: string
                      tolerations:
                        description: Taints that are tolerated.
                        items:
                          description: A tolerated taint.
                          properties:
                            effect:
                              description: NoSchedule, PreferNoSchedule or NoExecute; absent = all.
                              maxLength: 16
                              pattern: ^(NoSchedule|PreferNoSchedule|NoExecute)$
                              type: string
                            key:
                              description: Key of the taint; absent with operator Exists = all keys.
                              maxLength: 316
                              type: string
                            operator:
                              description: Exists or Equal.
                              maxLength: 6
                              pattern: ^(Exists|Equal)$
                              type: string
                            tolerationSeconds:
                              description: "With NoExecute: how long it is tolerated."
                              format: int64
                              maximum: 31536000
                              minimum: 0
                              type: integer
                            value:
                              description: Value of the taint.
                              maxLength: 63
                              type: string
                          type: object
                        maxItems: 16
                        type: array
                    type: object
                type: object
              config:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: >-
                  Configuration keys of the roles, such as `broker.roll-bytes` or
                  `bookie.gc-pass-ms`.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: >-
                    keys are ROLE.KEY with the role meta, bookie or broker, such as
                    broker.roll-bytes
                  rule: self.all(k, k.matches('^(meta|bookie|broker)[.][a-z][a-z0-9-]*$'))
              image:
                description: Whole name of the image instead of `version`.
                maxLength: 512
                minLength: 1
                type: string
              imagePullPolicy:
                description: Always, IfNotPresent or Never.
                maxLength: 12
                pattern: ^(Always|IfNotPresent|Never)$
                type: string
              imagePullSecrets:
                description: Secrets for the registry.
                items:
                  description: An object in the same namespace.
                  properties:
                    name:
                      description: Its name.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 8
                type: array
              listeners:
                description: Ports of the client Service; none = one port 7450 named grpc.
                items:
                  description: A port of the client Service.
                  properties:
                    name:
                      description: Name of the port.
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    port:
                      description: Number of the port.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    tls:
                      description: Encryption.
                      properties:
                        issuerRef:
                          description: An issuer of cert-manager.
                          properties:
                            name:
                              description: Its name.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        secretName:
                          description: Secret of type kubernetes.io/tls.
                          maxLength: 253
                          minLength: 1
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: tls needs exactly one of secretName and issuerRef
                        rule: has(self.secretName) != has(self.issuerRef)
                  required:
                  - name
                  - port
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              meta:
                default:
                  replicas: 3
                  storage:
                    size: 10Gi
                description: The metadata quorum.
                properties:
                  replicas:
                    default: 3
                    description: "Members: 1, 3 or 5."
                    format: int32
                    maximum: 5
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - message: the quorum has 1, 3 or 5 members
                      rule: self in [1, 3, 5]
                  resources:
                    description: Processor and memory.
                    properties:
                      limits:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: What it may use at most.
                        maxProperties: 64
                        type: object
                      requests:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: What is set aside for it.
                        maxProperties: 64
                        type: object
                    type: object
                  storage:
                    default:
                      size: 10Gi
                    description: Volume of each member.
                    properties:
                      class:
                        description: Storage class; absent = the default class.
                        maxLength: 253
                        minLength: 1
                        type: string
                      size:
                        description: Size of each volume, such as 100Gi.
                        maxLength: 24
                        pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                        type: string
                    required:
                    - size
                    type: object
                    x-kubernetes-validations:
                    - message: "a volume can grow but not shrink: to get smaller volumes add a bookie pool and remove this one"
                      rule: quantity(self.size).compareTo(quantity(oldSelf.size)) >= 0
                    - message: "class is immutable: to change it add a bookie pool with the other class and remove this one"
                      rule: >-
                        has(self.class) == has(oldSelf.class) && (!has(self.class) || self.class ==
                        oldSelf.class)
                  template:
                    description: Additions to the pods.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: More annotations.
                        maxProperties: 64
                        type: object
                      labels:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: More labels.
                        maxProperties: 64
                        type: object
                      nodeSelector:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Labels that a node must have.
                        maxProperties: 64
                        type: object
                      priorityClassName:
                        description: Priority class.
                        maxLength: 253
                        minLength: 1
                        type: string
                      tolerations:
                        description: Taints that are tolerated.
                        items:
                          description: A tolerated taint.
                          properties:
                            effect:
                              description: NoSchedule, PreferNoSchedule or NoExecute; absent = all.
                              maxLength: 16
                              pattern: ^(NoSchedule|PreferNoSchedule|NoExecute)$
                              type: string
                            key:
                              description: Key of the taint; absent with operator Exists = all keys.
                              maxLength: 316
                              type: string
                            operator:
                              description: Exists or Equal.
                              maxLength: 6
                              pattern: ^(Exists|Equal)$
                              type: string
                            tolerationSeconds:
                              description: "With NoExecute: how long it is tolerated."
                              format: int64
                              maximum: 31536000
                              minimum: 0
                              type: integer
                            value:
                              description: Value of the taint.
                              maxLength: 63
                              type: string
                          type: object
                        maxItems: 16
                        type: array
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "the quorum can grow but not shrink: 1 to 3 to 5"
                  rule: self.replicas >= oldSelf.replicas
              offload:
                description: Object storage for closed ledgers.
                properties:
                  bucket:
                    description: Bucket.
                    maxLength: 63
                    minLength: 3
                    type: string
                  credentials:
                    description: Keys; absent = the pod's own identity.
                    properties:
                      secretRef:
                        description: Secret with `accesskey` and `secretkey`.
                        properties:
                          name:
                            description: Its name.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - secretRef
                    type: object
                  endpoint:
                    description: Address of an S3-compatible service.
                    maxLength: 512
                    pattern: ^https?://
                    type: string
                  prefix:
                    description: Prefix of all objects.
                    maxLength: 256
                    minLength: 1
                    type: string
                  region:
                    description: Region.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - bucket
                type: object
                x-kubernetes-validations:
                - message: "bucket and prefix are immutable: what was offloaded lies there"
                  rule: >-
                    self.bucket == oldSelf.bucket && has(self.prefix) == has(oldSelf.prefix) &&
                    (!has(self.prefix) || self.prefix == oldSelf.prefix)
              paused:
                description: Changes nothing while true; pods go on.
                type: boolean
              placement:
                default: {}
                description: Where pods may lie.
                properties:
                  topologyKey:
                    default: topology.kubernetes.io/zone
                    description: Label of nodes that tells their failure zone.
                    maxLength: 316
                    minLength: 1
                    type: string
                type: object
              storagePolicy:
                default: {}
                description: Fate of the volumes.
                properties:
                  whenDeleted:
                    default: Retain
                    description: >-
                      Retain keeps all volumes when the Cluster is deleted, so that a prune loses
                      nothing. Delete deletes them with it.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
              topicDefaults:
                description: For Topics that do not say otherwise.
                properties:
                  ackQuorum:
                    description: Copies that must be on disk before a record is acknowledged.
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                  copies:
                    description: Copies of each record.
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                  retentionBytes:
                    description: Retention by size of a partition.
                    maxLength: 24
                    pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    type: string
                  retentionTime:
                    description: Retention by time.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: ackQuorum is at most copies
                  rule: "!has(self.copies) || !has(self.ackQuorum) || self.copies >= self.ackQuorum"
              updates:
                default: {}
                description: Rolling updates.
                properties:
                  approvedPlan:
                    description: Hash of the plan in `status.plan` that may be carried out.
                    maxLength: 64
                    minLength: 1
                    type: string
                  maxConcurrent:
                    default: 1
                    description: >-
                      Brokers that are replaced at once. Bookies and members of the quorum always go
                      one by one.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  strategy:
                    default: Auto
                    description: "Auto: pods are replaced as soon as it is safe. Approve: only after `approvedPlan` names the plan in status."
                    enum:
                    - Auto
                    - Approve
                    type: string
                  windows:
                    description: Times (UTC) in which pods may be replaced; none = always.
                    items:
                      description: A weekly time span.
                      properties:
                        days:
                          description: Days on which it begins; none = every day.
                          items:
                            description: A day of the week.
                            enum:
                            - Mon
                            - Tue
                            - Wed
                            - Thu
                            - Fri
                            - Sat
                            - Sun
                            type: string
                          maxItems: 7
                          type: array
                        duration:
                          description: How long it lasts, at most 24h.
                          maxLength: 32
                          pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                          type: string
                        start:
                          description: When it begins, HH:MM in UTC.
                          maxLength: 5
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                          type: string
                      required:
                      - duration
                      - start
                      type: object
                    maxItems: 16
                    type: array
                type: object
              version:
                description: >-
                  Version of Tidemill, such as 0.1.0; absent = the operator's own when the
                  Cluster is made, pinned from then on.
                maxLength: 128
                minLength: 1
                pattern: ^[A-Za-z0-9_][A-Za-z0-9._-]*$
                type: string
            required:
            - bookiePools
            type: object
            x-kubernetes-validations:
            - message: "give either version or image: image names a whole image, version only the tag of the default one"
              rule: "!(has(self.image) && has(self.version))"
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: no operator has looked at this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: State of a Cluster.
            properties:
              clusterId:
                description: Identity of the quorum, made once in the Cluster's life.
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
                      description: A sentence for people.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: The generation of the spec that this was judged by.
                      format: int64
                      type: integer
                    reason:
                      description: One word for machines.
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
                      description: Name of the aspect; each stands here once.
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
              endpoints:
                description: Where clients connect.
                items:
                  description: An address for clients.
                  properties:
                    address:
                      description: host:port.
                      type: string
                    name:
                      description: Name of the listener.
                      type: string
                  required:
                  - address
                  - name
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              image:
                description: Image that all pods shall run.
                type: string
              members:
                description: Members of the quorum and bookies, as the quorum knows them.
                items:
                  description: A member.
                  properties:
                    name:
                      description: Pod that carries it.
                      type: string
                    role:
                      description: meta, bookie or broker.
                      type: string
                    state:
                      description: "Bookies: rw, ro, limbo, draining, lost or retired."
                      type: string
                    uuid:
                      description: Identity of its volume.
                      type: string
                  required:
                  - name
                  - role
                  - uuid
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - uuid
                x-kubernetes-list-type: map
              observedGeneration:
                description: The generation of the spec that this status judges; -1 = nobody has looked yet.
                format: int64
                minimum: -1
                type: integer
              plan:
                description: What is about to happen and what it waits for.
                properties:
                  hash:
                    description: Names this plan in `updates.approvedPlan`.
                    type: string
                  steps:
                    description: Steps in order.
                    items:
                      description: A step of a plan.
                      properties:
                        action:
                          description: What is done, such as ReplacePod.
                          type: string
                        target:
                          description: To what, such as a pod's name.
                          type: string
                        waitsFor:
                          description: What it waits for.
                          type: string
                      required:
                      - action
                      - target
                      type: object
                    type: array
                required:
                - hash
                - steps
                type: object
              pools:
                description: Pools of bookies.
                items:
                  description: A pool of bookies.
                  properties:
                    draining:
                      description: Bookies that are being drained.
                      items:
                        type: string
                      type: array
                    name:
                      description: Name.
                      type: string
                    ready:
                      description: Pods that are ready.
                      format: int32
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    replicas:
                      description: Pods.
                      format: int32
                      maximum: 1000000
                      minimum: 0
                      type: integer
                  required:
                  - name
                  - ready
                  - replicas
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              replicas:
                description: Broker pods, for `/scale`.
                format: int32
                maximum: 1000000
                minimum: 0
                type: integer
              selector:
                description: Selector of broker pods, for `/scale`.
                type: string
              templateRevision:
                description: >-
                  Not used. Earlier operators write it, and could write no status if it were not
                  declared.
                format: int32
                maximum: 10000
                minimum: 1
                type: integer
              version:
                description: Version that all pods run.
                type: string
            type: object
        required:
        - spec
        title: Cluster
        type: object
        x-kubernetes-validations:
        - message: "the name of a Cluster has at most 24 characters: lower-case letters, digits and '-', a letter first: pods and volumes are named after it"
          rule: >-
            self.metadata.name.size() <= 24 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.brokers.replicas
        statusReplicasPath: .status.replicas
      status: {}
