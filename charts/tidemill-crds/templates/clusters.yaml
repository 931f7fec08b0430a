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
                description: Which namespaces may use the Cluster.
                properties:
                  topicNamespaces:
                    description: >-
                      Other namespaces whose Topics, ConsumerGroups and Exchanges may refer to this
                      Cluster. `*` allows all.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                type: object
              architectures:
                description: |-
                  CPU architectures that the image supports, such as amd64 and arm64. Pods run only on such nodes. Without `image`, a new Cluster
                  defaults to those of the operator's image.
                items:
                  maxLength: 7
                  pattern: ^(amd64|arm64|ppc64le|riscv64|s390x)$
                  type: string
                maxItems: 8
                type: array
              backups:
                description: >-
                  Scheduled backups of the metadata. With `offload`, each run also verifies that
                  the bucket can be restored.
                properties:
                  claimName:
                    description: >-
                      Name of your own PersistentVolumeClaim for the backup files, which outlives the
                      Cluster. Required without `spec.offload`.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  keep:
                    description: Number of backup files to keep. Defaults to 24.
                    format: int32
                    maximum: 10000
                    minimum: 1
                    type: integer
                  resources:
                    description: CPU and memory of the containers that back up, verify and restore.
                    properties:
                      limits:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: Resource limits, such as `cpu` and `memory`.
                        maxProperties: 64
                        type: object
                      requests:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: Resource requests, such as `cpu` and `memory`.
                        maxProperties: 64
                        type: object
                    type: object
                  schedule:
                    description: When to run, in the syntax of a CronJob and in UTC, such as `*/15 * * * *`.
                    maxLength: 128
                    minLength: 1
                    type: string
                  template:
                    description: Additions to their pods.
                    properties:
                      affinity:
                        description: Affinity, as in a pod. It applies together with the operator's own rules.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      annotations:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Additional pod annotations.
                        maxProperties: 64
                        type: object
                      env:
                        description: >-
                          Additional environment variables of Tidemill's container, as in a pod. Use
                          `spec.config` instead of `TIDEMILL_*` variables.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                      fixedUser:
                        description: >-
                          Whether the pods run as user and group 65532, which is the default. Set it to
                          false if the platform assigns them, as OpenShift does.
                        type: boolean
                      labels:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Additional pod labels. They cannot override the operator's labels.
                        maxProperties: 64
                        type: object
                      nodeSelector:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Labels that a node must have to run the pods.
                        maxProperties: 64
                        type: object
                      priorityClassName:
                        description: Name of the pods' PriorityClass.
                        maxLength: 253
                        minLength: 1
                        type: string
                      sidecars:
                        description: >-
                          Additional containers, as in a pod. They start before Tidemill's container and
                          stop after it.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 8
                        type: array
                      tolerations:
                        description: Tolerations of the pods.
                        items:
                          description: A tolerated taint.
                          properties:
                            effect:
                              description: "Effect to match: NoSchedule, PreferNoSchedule or NoExecute. Defaults to all effects."
                              maxLength: 16
                              pattern: ^(NoSchedule|PreferNoSchedule|NoExecute)$
                              type: string
                            key:
                              description: Key of the taint. Omit it, with the operator Exists, to match all keys.
                              maxLength: 316
                              type: string
                            operator:
                              description: "How the value is compared: Exists or Equal."
                              maxLength: 6
                              pattern: ^(Exists|Equal)$
                              type: string
                            tolerationSeconds:
                              description: How long a NoExecute taint is tolerated, in seconds.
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
                      volumeMounts:
                        description: Mounts of those volumes in Tidemill's container, as in a pod.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                      volumes:
                        description: Additional volumes, as in a pod.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                    type: object
                required:
                - schedule
                type: object
              bookiePools:
                description: >-
                  Pools of bookies, which store the records. A pool that is removed from the list
                  is drained and then deleted.
                items:
                  description: A group of bookies with the same kind of volume.
                  properties:
                    autoGrow:
                      description: >-
                        Lets the pool grow when its disks fill. `storage.size` and `replicas` are then
                        minimums, and `status.pools` has the current values.
                      properties:
                        maxReplicas:
                          description: Number of bookies up to which the pool grows once its volumes cannot.
                          format: int32
                          maximum: 1000
                          minimum: 1
                          type: integer
                        maxSize:
                          description: >-
                            Size up to which the volumes are expanded, by half at a time, if their
                            StorageClass allows it.
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        thresholdPercent:
                          description: Disk usage at which a bookie needs more space. Defaults to 80.
                          format: int32
                          maximum: 90
                          minimum: 10
                          type: integer
                      type: object
                    name:
                      description: Name of the pool. Its pods are named CLUSTER-bookie-NAME-N.
                      maxLength: 20
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    replicas:
                      default: 3
                      description: >-
                        Number of bookies. Scaling in drains and removes the pods with the highest
                        ordinals.
                      format: int32
                      maximum: 1000
                      minimum: 1
                      type: integer
                    resources:
                      description: CPU and memory of each pod.
                      properties:
                        limits:
                          additionalProperties:
                            maxLength: 24
                            pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                            type: string
                          description: Resource limits, such as `cpu` and `memory`.
                          maxProperties: 64
                          type: object
                        requests:
                          additionalProperties:
                            maxLength: 24
                            pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                            type: string
                          description: Resource requests, such as `cpu` and `memory`.
                          maxProperties: 64
                          type: object
                      type: object
                    storage:
                      description: Persistent volume of each bookie.
                      properties:
                        class:
                          description: Name of the StorageClass. Defaults to the default class. Immutable.
                          maxLength: 253
                          minLength: 1
                          type: string
                        size:
                          description: >-
                            Size of each volume, such as 100Gi. It can be increased, but not decreased
                            below the size that the volumes have.
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                      required:
                      - size
                      type: object
                      x-kubernetes-validations:
                      - message: "class is immutable: only bookies can move to another class, by replacing their pool"
                        rule: >-
                          has(self.class) == has(oldSelf.class) && (!has(self.class) || self.class ==
                          oldSelf.class)
                    template:
                      description: Additions to the pods.
                      properties:
                        affinity:
                          description: Affinity, as in a pod. It applies together with the operator's own rules.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        annotations:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: Additional pod annotations.
                          maxProperties: 64
                          type: object
                        env:
                          description: >-
                            Additional environment variables of Tidemill's container, as in a pod. Use
                            `spec.config` instead of `TIDEMILL_*` variables.
                          items:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          maxItems: 64
                          type: array
                        fixedUser:
                          description: >-
                            Whether the pods run as user and group 65532, which is the default. Set it to
                            false if the platform assigns them, as OpenShift does.
                          type: boolean
                        labels:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: Additional pod labels. They cannot override the operator's labels.
                          maxProperties: 64
                          type: object
                        nodeSelector:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: Labels that a node must have to run the pods.
                          maxProperties: 64
                          type: object
                        priorityClassName:
                          description: Name of the pods' PriorityClass.
                          maxLength: 253
                          minLength: 1
                          type: string
                        sidecars:
                          description: >-
                            Additional containers, as in a pod. They start before Tidemill's container and
                            stop after it.
                          items:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          maxItems: 8
                          type: array
                        tolerations:
                          description: Tolerations of the pods.
                          items:
                            description: A tolerated taint.
                            properties:
                              effect:
                                description: "Effect to match: NoSchedule, PreferNoSchedule or NoExecute. Defaults to all effects."
                                maxLength: 16
                                pattern: ^(NoSchedule|PreferNoSchedule|NoExecute)$
                                type: string
                              key:
                                description: Key of the taint. Omit it, with the operator Exists, to match all keys.
                                maxLength: 316
                                type: string
                              operator:
                                description: "How the value is compared: Exists or Equal."
                                maxLength: 6
                                pattern: ^(Exists|Equal)$
                                type: string
                              tolerationSeconds:
                                description: How long a NoExecute taint is tolerated, in seconds.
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
                        volumeMounts:
                          description: Mounts of those volumes in Tidemill's container, as in a pod.
                          items:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          maxItems: 32
                          type: array
                        volumes:
                          description: Additional volumes, as in a pod.
                          items:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          maxItems: 32
                          type: array
                      type: object
                    zones:
                      description: Zones in which the pods may run. Defaults to all zones.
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
                description: The brokers, which serve clients and store no data.
                properties:
                  replicas:
                    default: 3
                    description: Number of brokers. Omit it if an autoscaler manages it.
                    format: int32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  resources:
                    description: CPU and memory of each pod.
                    properties:
                      limits:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: Resource limits, such as `cpu` and `memory`.
                        maxProperties: 64
                        type: object
                      requests:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: Resource requests, such as `cpu` and `memory`.
                        maxProperties: 64
                        type: object
                    type: object
                  template:
                    description: Additions to the pods.
                    properties:
                      affinity:
                        description: Affinity, as in a pod. It applies together with the operator's own rules.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      annotations:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Additional pod annotations.
                        maxProperties: 64
                        type: object
                      env:
                        description: >-
                          Additional environment variables of Tidemill's container, as in a pod. Use
                          `spec.config` instead of `TIDEMILL_*` variables.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                      fixedUser:
                        description: >-
                          Whether the pods run as user and group 65532, which is the default. Set it to
                          false if the platform assigns them, as OpenShift does.
                        type: boolean
                      labels:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Additional pod labels. They cannot override the operator's labels.
                        maxProperties: 64
                        type: object
                      nodeSelector:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Labels that a node must have to run the pods.
                        maxProperties: 64
                        type: object
                      priorityClassName:
                        description: Name of the pods' PriorityClass.
                        maxLength: 253
                        minLength: 1
                        type: string
                      sidecars:
                        description: >-
                          Additional containers, as in a pod. They start before Tidemill's container and
                          stop after it.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 8
                        type: array
                      tolerations:
                        description: Tolerations of the pods.
                        items:
                          description: A tolerated taint.
                          properties:
                            effect:
                              description: "Effect to match: NoSchedule, PreferNoSchedule or NoExecute. Defaults to all effects."
                              maxLength: 16
                              pattern: ^(NoSchedule|PreferNoSchedule|NoExecute)$
                              type: string
                            key:
                              description: Key of the taint. Omit it, with the operator Exists, to match all keys.
                              maxLength: 316
                              type: string
                            operator:
                              description: "How the value is compared: Exists or Equal."
                              maxLength: 6
                              pattern: ^(Exists|Equal)$
                              type: string
                            tolerationSeconds:
                              description: How long a NoExecute taint is tolerated, in seconds.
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
                      volumeMounts:
                        description: Mounts of those volumes in Tidemill's container, as in a pod.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                      volumes:
                        description: Additional volumes, as in a pod.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                    type: object
                type: object
              config:
                additionalProperties:
                  maxLength: 1024
                  type: string
                description: >-
                  Server configuration as ROLE.KEY, such as `broker.roll-bytes` or
                  `bookie.gc-pass-ms`. A change restarts that role's pods.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: >-
                    keys must be ROLE.KEY, where ROLE is meta, bookie or broker, such as
                    broker.roll-bytes
                  rule: self.all(k, k.matches('^(meta|bookie|broker)[.][a-z][a-z0-9-]*$'))
              image:
                description: Full image reference. Mutually exclusive with `version`.
                maxLength: 512
                minLength: 1
                type: string
              imagePullPolicy:
                description: "Image pull policy: Always, IfNotPresent or Never."
                maxLength: 12
                pattern: ^(Always|IfNotPresent|Never)$
                type: string
              imagePullSecrets:
                description: Secrets with credentials for the image registry.
                items:
                  description: An object in the same namespace.
                  properties:
                    name:
                      description: Name of the object.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 8
                type: array
              listeners:
                description: >-
                  Ports of the client Service. If none has the protocol GRPC, port 7450 is added
                  with the name grpc.
                items:
                  description: A port of the client Service.
                  properties:
                    autoCreateTopics:
                      description: >-
                        Whether Kafka clients create a topic by using it. Defaults to false. Only for
                        the protocol Kafka.
                      type: boolean
                    external:
                      description: >-
                        Exposes the listener outside the Kubernetes cluster. Without `spec.security`,
                        clients are not authenticated.
                      properties:
                        advertisedHost:
                          description: |-
                            Host name that each broker gives to Kafka clients, where `{id}` is the broker's ordinal, such as `kafka-{id}.example.com`. Required
                            with LoadBalancer and ClusterIP. With NodePort it defaults to the IPv4 address of the broker's node.
                          maxLength: 253
                          minLength: 1
                          pattern: ^([a-zA-Z0-9.-]|[{]id[}])+$
                          type: string
                        advertisedPort:
                          description: |-
                            Port of the shared gateway or proxy, for Kafka with ClusterIP. Defaults to the listener's port. If `advertisedHost` has no `{id}`,
                            broker N advertises this port + 1 + N.
                          format: int32
                          maximum: 65535
                          minimum: 1
                          type: integer
                        annotations:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: >-
                            Annotations of the Services. In values, `{id}` becomes the broker's ordinal, or
                            `bootstrap` on the Service for any broker.
                          maxProperties: 64
                          type: object
                        gateway:
                          description: >-
                            A Gateway that passes TLS through, for Kafka with ClusterIP. Each Service gets
                            a TLSRoute for its `advertisedHost`.
                          properties:
                            name:
                              description: Name of the Gateway.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                            namespace:
                              description: Its namespace. Defaults to the Cluster's.
                              maxLength: 63
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                            sectionName:
                              description: Name of its listener. Defaults to all that match.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - name
                          type: object
                        loadBalancerClass:
                          description: The `loadBalancerClass` of the Services. Kubernetes does not allow it to change.
                          maxLength: 316
                          minLength: 1
                          type: string
                        nodePort:
                          description: >-
                            Node port of the Service for any broker. Broker N gets this port + 1 + N.
                            Required for Kafka with NodePort.
                          format: int32
                          maximum: 65535
                          minimum: 1
                          type: integer
                        perBroker:
                          description: >-
                            Whether each broker gets its own Service. Always true for Kafka, and false by
                            default for other protocols.
                          type: boolean
                        sourceRanges:
                          description: >-
                            Address ranges that may connect to a LoadBalancer, such as 10.0.0.0/8. Defaults
                            to all addresses.
                          items:
                            maxLength: 43
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        type:
                          description: Type of the Services.
                          enum:
                          - LoadBalancer
                          - NodePort
                          - ClusterIP
                          type: string
                      required:
                      - type
                      type: object
                    managementPort:
                      description: |-
                        A further port of the client Service, usually 15672, for the part of RabbitMQ's management API that KEDA and Flower read. It is
                        not exposed by `external`. Only for the protocol AMQP.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    name:
                      description: Name of the port.
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    port:
                      description: Port number.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    protocol:
                      description: The protocol of a listener.
                      enum:
                      - GRPC
                      - SQS
                      - Kafka
                      - AMQP
                      - SchemaRegistry
                      type: string
                    tls:
                      description: Not supported. All listeners use the certificate of `spec.tls`.
                      properties:
                        issuerRef:
                          description: A cert-manager issuer.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        secretName:
                          description: Name of a Secret of type kubernetes.io/tls.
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
                description: The metadata quorum, which records topics, ledgers and partition owners.
                properties:
                  replicas:
                    default: 3
                    description: "Number of quorum members: 1, 3 or 5. It can only be increased."
                    format: int32
                    maximum: 5
                    minimum: 1
                    type: integer
                    x-kubernetes-validations:
                    - message: the quorum must have 1, 3 or 5 members
                      rule: self in [1, 3, 5]
                  resources:
                    description: CPU and memory of each pod.
                    properties:
                      limits:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: Resource limits, such as `cpu` and `memory`.
                        maxProperties: 64
                        type: object
                      requests:
                        additionalProperties:
                          maxLength: 24
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                          type: string
                        description: Resource requests, such as `cpu` and `memory`.
                        maxProperties: 64
                        type: object
                    type: object
                  storage:
                    default:
                      size: 10Gi
                    description: Persistent volume of each member.
                    properties:
                      class:
                        description: Name of the StorageClass. Defaults to the default class. Immutable.
                        maxLength: 253
                        minLength: 1
                        type: string
                      size:
                        description: >-
                          Size of each volume, such as 100Gi. It can be increased, but not decreased
                          below the size that the volumes have.
                        maxLength: 24
                        pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                        type: string
                    required:
                    - size
                    type: object
                    x-kubernetes-validations:
                    - message: "class is immutable: only bookies can move to another class, by replacing their pool"
                      rule: >-
                        has(self.class) == has(oldSelf.class) && (!has(self.class) || self.class ==
                        oldSelf.class)
                  template:
                    description: Additions to the pods.
                    properties:
                      affinity:
                        description: Affinity, as in a pod. It applies together with the operator's own rules.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      annotations:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Additional pod annotations.
                        maxProperties: 64
                        type: object
                      env:
                        description: >-
                          Additional environment variables of Tidemill's container, as in a pod. Use
                          `spec.config` instead of `TIDEMILL_*` variables.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                      fixedUser:
                        description: >-
                          Whether the pods run as user and group 65532, which is the default. Set it to
                          false if the platform assigns them, as OpenShift does.
                        type: boolean
                      labels:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Additional pod labels. They cannot override the operator's labels.
                        maxProperties: 64
                        type: object
                      nodeSelector:
                        additionalProperties:
                          maxLength: 1024
                          type: string
                        description: Labels that a node must have to run the pods.
                        maxProperties: 64
                        type: object
                      priorityClassName:
                        description: Name of the pods' PriorityClass.
                        maxLength: 253
                        minLength: 1
                        type: string
                      sidecars:
                        description: >-
                          Additional containers, as in a pod. They start before Tidemill's container and
                          stop after it.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 8
                        type: array
                      tolerations:
                        description: Tolerations of the pods.
                        items:
                          description: A tolerated taint.
                          properties:
                            effect:
                              description: "Effect to match: NoSchedule, PreferNoSchedule or NoExecute. Defaults to all effects."
                              maxLength: 16
                              pattern: ^(NoSchedule|PreferNoSchedule|NoExecute)$
                              type: string
                            key:
                              description: Key of the taint. Omit it, with the operator Exists, to match all keys.
                              maxLength: 316
                              type: string
                            operator:
                              description: "How the value is compared: Exists or Equal."
                              maxLength: 6
                              pattern: ^(Exists|Equal)$
                              type: string
                            tolerationSeconds:
                              description: How long a NoExecute taint is tolerated, in seconds.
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
                      volumeMounts:
                        description: Mounts of those volumes in Tidemill's container, as in a pod.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                      volumes:
                        description: Additional volumes, as in a pod.
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 32
                        type: array
                    type: object
                type: object
                x-kubernetes-validations:
                - message: "the quorum can grow but not shrink: replicas can only increase from 1 to 3 to 5"
                  rule: self.replicas >= oldSelf.replicas
              mirrorSources:
                description: |-
                  Kafka or Tidemill clusters that Mirrors may copy from. A change restarts the brokers. The Secrets are optional volumes, so a
                  missing one affects only its Mirrors.
                items:
                  description: A Kafka or Tidemill cluster that Mirrors may copy from.
                  properties:
                    bootstrapServers:
                      description: Addresses of its Kafka listener, as HOST:PORT.
                      items:
                        maxLength: 260
                        pattern: ^([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                        type: string
                      maxItems: 32
                      minItems: 1
                      type: array
                    egress:
                      description: |-
                        Adds egress rules to the brokers' NetworkPolicy, for namespaces that deny egress by default. Brokers can then reach only their own
                        Cluster, DNS, their bucket, their identity providers and their mirror sources.
                      properties:
                        cidrs:
                          description: Address ranges, such as 10.0.0.0/8. Defaults to all addresses.
                          items:
                            maxLength: 43
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        loginCidrs:
                          description: Address ranges of the OAuth issuer or of AWS STS. Defaults to all addresses.
                          items:
                            maxLength: 43
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        ports:
                          description: TCP ports that the source's brokers use besides those in `bootstrapServers`.
                          items:
                            format: int32
                            maximum: 65535
                            minimum: 1
                            type: integer
                          maxItems: 256
                          type: array
                      type: object
                    name:
                      description: The name that a Mirror gives in `spec.source`.
                      maxLength: 48
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    sasl:
                      description: How brokers log in.
                      properties:
                        allowPlaintext:
                          description: >-
                            Allows PLAIN and OAUTHBEARER without `tls`. Anyone on the network can then read
                            the password or token.
                          type: boolean
                        aws:
                          description: The settings of AWS_MSK_IAM.
                          properties:
                            region:
                              description: The region of the MSK cluster.
                              maxLength: 32
                              minLength: 1
                              pattern: ^[-a-z0-9]+$
                              type: string
                            roleArn:
                              description: >-
                                The IAM role for IRSA, which is set on the ServiceAccount CLUSTER-broker. Omit
                                it for EKS Pod Identity.
                              maxLength: 2048
                              pattern: ^arn:[-a-z]+:iam::[0-9]+:role/[!-~]+$
                              type: string
                          required:
                          - region
                          type: object
                        extensions:
                          additionalProperties:
                            maxLength: 1024
                            type: string
                          description: >-
                            Up to 16 SASL extensions for OAUTHBEARER, such as `logicalCluster` and
                            `identityPoolId`.
                          maxProperties: 64
                          type: object
                        mechanism:
                          description: The SASL mechanism. Only SCRAM works without `tls` by default.
                          enum:
                          - SCRAM-SHA-256
                          - SCRAM-SHA-512
                          - PLAIN
                          - OAUTHBEARER
                          - AWS_MSK_IAM
                          type: string
                        oauth:
                          description: Requests the tokens for OAUTHBEARER from an issuer, with client credentials.
                          properties:
                            audience:
                              description: Audience to request.
                              maxLength: 1024
                              minLength: 1
                              type: string
                            ca:
                              description: ConfigMap with the issuer's CA certificates. Defaults to the public CAs.
                              properties:
                                key:
                                  description: Key in the ConfigMap. Defaults to ca.crt.
                                  maxLength: 253
                                  minLength: 1
                                  pattern: ^[-._a-zA-Z0-9]+$
                                  type: string
                                name:
                                  description: Name of the ConfigMap.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            clientId:
                              description: The client's ID.
                              maxLength: 256
                              minLength: 1
                              type: string
                            scope:
                              description: Scopes to request, separated by spaces.
                              maxLength: 1024
                              minLength: 1
                              type: string
                            tokenUrl:
                              description: The issuer's token endpoint.
                              maxLength: 2048
                              pattern: ^https://
                              type: string
                          required:
                          - clientId
                          - tokenUrl
                          type: object
                        secretRef:
                          description: |-
                            Secret with the keys `username` and `password`, or with `token` for OAUTHBEARER. The Secret of a Tidemill User has all three.
                            With `oauth`, the key is `clientSecret`. AWS_MSK_IAM takes `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and uses the pod's
                            identity if there is no Secret.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        username:
                          description: The user's name, for a Secret that has only the password.
                          maxLength: 256
                          minLength: 1
                          type: string
                      required:
                      - mechanism
                      type: object
                      x-kubernetes-validations:
                      - message: OAUTHBEARER takes no username
                        rule: "!has(self.username) || self.mechanism != 'OAUTHBEARER'"
                      - message: aws is required for AWS_MSK_IAM, and allowed only there
                        rule: has(self.aws) == (self.mechanism == 'AWS_MSK_IAM')
                      - message: secretRef is required, except for AWS_MSK_IAM
                        rule: has(self.secretRef) || has(self.aws)
                      - message: oauth and extensions are only for OAUTHBEARER
                        rule: "!(has(self.oauth) || has(self.extensions)) || self.mechanism == 'OAUTHBEARER'"
                    schemaRegistry:
                      description: >-
                        The source's schema registry, which its Mirrors copy with the same IDs. It does
                        not inherit `tls` or `sasl`.
                      properties:
                        allowPlaintext:
                          description: >-
                            Allows authentication at an http URL. Anyone on the network can then read the
                            password or token.
                          type: boolean
                        basic:
                          description: Basic authentication.
                          properties:
                            secretRef:
                              description: Secret with the keys `username` and `password`.
                              properties:
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            username:
                              description: The user's name, for a Secret that has only the password.
                              maxLength: 256
                              minLength: 1
                              type: string
                          required:
                          - secretRef
                          type: object
                        bearer:
                          description: Authentication with a bearer token.
                          properties:
                            secretRef:
                              description: Secret with the key `token`.
                              properties:
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                          required:
                          - secretRef
                          type: object
                        tls:
                          description: Certificates for an https URL. By default, brokers trust the public CAs.
                          properties:
                            ca:
                              description: ConfigMap with the CA certificates to trust.
                              properties:
                                key:
                                  description: Key in the ConfigMap. Defaults to ca.crt.
                                  maxLength: 253
                                  minLength: 1
                                  pattern: ^[-._a-zA-Z0-9]+$
                                  type: string
                                name:
                                  description: Name of the ConfigMap.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            caSecretRef:
                              description: Secret with the CA certificates to trust.
                              properties:
                                key:
                                  description: Key in the Secret. Defaults to ca.crt.
                                  maxLength: 253
                                  minLength: 1
                                  pattern: ^[-._a-zA-Z0-9]+$
                                  type: string
                                name:
                                  description: Name of the Secret.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                            certificateSecretRef:
                              description: Secret with a client certificate, in the keys `tls.crt` and `tls.key`.
                              properties:
                                name:
                                  description: Name of the object.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              required:
                              - name
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: ca and caSecretRef are mutually exclusive
                            rule: "!(has(self.ca) && has(self.caSecretRef))"
                        url:
                          description: Its base URL, without credentials or a query.
                          maxLength: 2048
                          pattern: ^https?://[^@?# ]+$
                          type: string
                      required:
                      - url
                      type: object
                      x-kubernetes-validations:
                      - message: basic and bearer are mutually exclusive
                        rule: "!(has(self.basic) && has(self.bearer))"
                      - message: tls needs an https URL
                        rule: self.url.startsWith('https:') || !has(self.tls)
                      - message: basic and bearer need an https URL or allowPlaintext
                        rule: >-
                          self.url.startsWith('https:') || !(has(self.basic) || has(self.bearer)) ||
                          (has(self.allowPlaintext) && self.allowPlaintext)
                    tls:
                      description: "Turns TLS on. `tls: {}` trusts the public CAs."
                      properties:
                        ca:
                          description: >-
                            ConfigMap with the CA certificates to trust, such as CLUSTER-ca of another
                            Tidemill Cluster.
                          properties:
                            key:
                              description: Key in the ConfigMap. Defaults to ca.crt.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[-._a-zA-Z0-9]+$
                              type: string
                            name:
                              description: Name of the ConfigMap.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        caSecretRef:
                          description: Secret with the CA certificates to trust.
                          properties:
                            key:
                              description: Key in the Secret. Defaults to ca.crt.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[-._a-zA-Z0-9]+$
                              type: string
                            name:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        certificateSecretRef:
                          description: Secret with a client certificate, in the keys `tls.crt` and `tls.key`.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        pinned:
                          description: >-
                            ConfigMap with the certificates of all the source's brokers, to trust instead
                            of a CA. Their names are not checked.
                          properties:
                            key:
                              description: Key in the ConfigMap. Defaults to tls.crt.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[-._a-zA-Z0-9]+$
                              type: string
                            name:
                              description: Name of the ConfigMap.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        serverName:
                          description: >-
                            The name that the certificate of every source broker must have. Defaults to
                            that broker's own address.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[A-Za-z0-9.:_-]+$
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: ca and caSecretRef are mutually exclusive
                        rule: "!(has(self.ca) && has(self.caSecretRef))"
                      - message: pinned excludes ca and caSecretRef
                        rule: "!has(self.pinned) || !(has(self.ca) || has(self.caSecretRef))"
                  required:
                  - bootstrapServers
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: >-
                      PLAIN and OAUTHBEARER send their secret to the source, and need tls or
                      sasl.allowPlaintext; AWS_MSK_IAM needs tls
                    rule: >-
                      has(self.tls) || !has(self.sasl) || self.sasl.mechanism == 'SCRAM-SHA-256' ||
                      self.sasl.mechanism == 'SCRAM-SHA-512' || (self.sasl.mechanism != 'AWS_MSK_IAM' &&
                      has(self.sasl.allowPlaintext) && self.sasl.allowPlaintext)
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              offload:
                description: >-
                  Object storage for closed ledgers. With it, topics are offloaded unless they
                  opt out. It cannot be removed once it is in use.
                properties:
                  bucket:
                    description: Name of the bucket, or of the Azure container. Immutable.
                    maxLength: 63
                    minLength: 3
                    type: string
                  ca:
                    description: >-
                      CA certificates of a store with a private CA, which are trusted besides the
                      public ones. Brokers read them when they start.
                    properties:
                      key:
                        description: Key in the ConfigMap. Defaults to ca.crt.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: Name of the ConfigMap.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  checksums:
                    description: Whether uploads have a checksum.
                    enum:
                    - Auto
                    - Always
                    - Never
                    type: string
                  credentials:
                    description: "Where the brokers get their credentials. There is no default: set exactly one source."
                    properties:
                      instanceMetadata:
                        description: If true, brokers get credentials from the node's instance metadata service.
                        type: boolean
                      secretRef:
                        description: |-
                          Secret with the credentials. For S3 its keys are `accesskey` and `secretkey`, or `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; for
                          GCS `key.json`; for Azure `AZURE_STORAGE_ACCOUNT_KEY`.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      workloadIdentity:
                        description: Uses the identity of the ServiceAccount CLUSTER-broker.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 1024
                              type: string
                            description: Annotations of the ServiceAccount, such as `eks.amazonaws.com/role-arn`.
                            maxProperties: 64
                            type: object
                        type: object
                    type: object
                  egress:
                    description: |-
                      Adds egress rules to the brokers' NetworkPolicy, for namespaces that deny egress by default. Brokers can then reach only their own
                      Cluster, DNS, the node's service for their credentials, their mirror sources and what is listed here.
                    properties:
                      cidrs:
                        description: Address ranges, such as 10.0.0.0/8. Defaults to all addresses.
                        items:
                          maxLength: 43
                          minLength: 1
                          type: string
                        maxItems: 64
                        type: array
                      ports:
                        description: TCP ports. Defaults to 443 and the port of `endpoint`.
                        items:
                          format: int32
                          maximum: 65535
                          minimum: 1
                          type: integer
                        maxItems: 16
                        type: array
                    type: object
                  endpoint:
                    description: URL of an S3-compatible service.
                    maxLength: 512
                    pattern: ^https?://
                    type: string
                  kmsKey:
                    description: >-
                      ID, ARN or alias of the KMS key with which new objects are encrypted. Only for
                      S3. Defaults to the bucket's own setting.
                    maxLength: 2048
                    minLength: 1
                    pattern: ^[!-~]+$
                    type: string
                  prefix:
                    description: Prefix of all object keys. No other cluster may write to it. Immutable.
                    maxLength: 256
                    minLength: 1
                    type: string
                  provider:
                    description: Kind of object store.
                    enum:
                    - S3
                    - GCS
                    - Azure
                    type: string
                  region:
                    description: Region of the bucket.
                    maxLength: 64
                    minLength: 1
                    type: string
                  storageAccount:
                    description: Name of the storage account. Required for Azure.
                    maxLength: 24
                    minLength: 3
                    pattern: ^[a-z0-9]+$
                    type: string
                required:
                - bucket
                type: object
                x-kubernetes-validations:
                - message: bucket and prefix are immutable, because offloaded data is stored there
                  rule: >-
                    self.bucket == oldSelf.bucket && has(self.prefix) == has(oldSelf.prefix) &&
                    (!has(self.prefix) || self.prefix == oldSelf.prefix)
              paused:
                description: If true, the operator stops reconciling this Cluster. Its pods keep running.
                type: boolean
              placement:
                default: {}
                description: Pod placement.
                properties:
                  nodeSpread:
                    description: How strictly pods are spread.
                    enum:
                    - Preferred
                    - Required
                    type: string
                  preferClientZone:
                    description: >-
                      Whether the Services for any broker send a client to a broker in its own zone,
                      if one is ready. Defaults to true.
                    type: boolean
                  topologyKey:
                    default: topology.kubernetes.io/zone
                    description: >-
                      Node label that identifies the failure zone. Pods and replicas are spread
                      across its values.
                    maxLength: 316
                    minLength: 1
                    type: string
                  zoneSpread:
                    description: How strictly pods are spread.
                    enum:
                    - Preferred
                    - Required
                    type: string
                type: object
              restoreFrom:
                description: |-
                  URL of another cluster's bucket and prefix, such as `s3://bucket/old`, from which this Cluster is restored when it is created. It is
                  read with the endpoint and credentials of `offload`, and is never changed. Immutable.
                maxLength: 512
                pattern: ^(s3|gs|az)://[^/]
                type: string
              restoreMetadata:
                description: |-
                  Rebuilds the metadata quorum from a backup if all its volumes are empty and the bookies have their data. Bookies and brokers
                  are stopped meanwhile, and changes after the backup are lost.
                properties:
                  backup:
                    description: >-
                      The name of a file on the claim of `spec.backups`, `latest` for its newest
                      file, or `bucket` for the newest catalog in `spec.offload`.
                    maxLength: 128
                    minLength: 1
                    pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                    type: string
                  id:
                    description: Identifies the request, which is used once. Change it to restore again.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - backup
                - id
                type: object
              security:
                description: |-
                  Authentication of clients. With `security: {}`, clients need TLS and the credentials of a User. Without it, everybody who can reach
                  a listener has full access.
                properties:
                  audience:
                    description: >-
                      Audience that ServiceAccount and OIDC tokens must name. Defaults to
                      NAME.NAMESPACE.tidemill.
                    maxLength: 256
                    minLength: 1
                    pattern: ^[!-~]+$
                    type: string
                  clientCa:
                    description: CA certificates that sign client certificates.
                    properties:
                      key:
                        description: Key in the ConfigMap. Defaults to ca.crt.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: Name of the ConfigMap.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  delegations:
                    description: >-
                      Other namespaces that may declare Users of this Cluster, and the most that
                      those Users may have.
                    items:
                      description: What the Users of one namespace may have.
                      properties:
                        grants:
                          description: >-
                            Grants as PERMISSION:KIND:NAME, such as `write:topic:shop-*`. Each grant of a
                            User must be covered by one of them.
                          items:
                            maxLength: 300
                            minLength: 1
                            type: string
                          maxItems: 64
                          type: array
                        limits:
                          description: Limits on the topics and queues that the grants name, all together.
                          properties:
                            partitions:
                              description: Partitions of all its topics, including those of its queues.
                              format: int32
                              maximum: 1000000000
                              minimum: 0
                              type: integer
                            queues:
                              description: Stored and temporary queues, and share groups.
                              format: int32
                              maximum: 1000000000
                              minimum: 0
                              type: integer
                            storedBytes:
                              description: >-
                                Size of one replica on the bookies at which its topics refuse new records, such
                                as 100Gi.
                              maxLength: 24
                              pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                              type: string
                          type: object
                        namespace:
                          description: The namespace.
                          maxLength: 63
                          minLength: 1
                          type: string
                        quotas:
                          description: Highest quotas of each User.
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
                      required:
                      - grants
                      - namespace
                      type: object
                    maxItems: 256
                    type: array
                    x-kubernetes-list-map-keys:
                    - namespace
                    x-kubernetes-list-type: map
                  egressCidrs:
                    description: |-
                      Address ranges of the Kubernetes API server and the OIDC issuers. Only used with `offload.egress` or `mirrorSources[].egress`.
                      Defaults to all addresses.
                    items:
                      maxLength: 43
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                  metricsToken:
                    description: >-
                      Bearer token that /metrics of every member requires. Give the chart's
                      `metrics.token` the same one.
                    properties:
                      key:
                        description: Key in the Secret. Defaults to token.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      secretName:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - secretName
                    type: object
                  oidc:
                    description: OpenID Connect providers whose tokens are accepted.
                    properties:
                      audiences:
                        description: >-
                          Audiences that replace `security.audience` for an issuer. An issuer may have
                          several.
                        items:
                          description: An audience of one issuer's tokens.
                          properties:
                            audience:
                              description: >-
                                A value of the `aud` claim, or of `client_id` in tokens without `aud`. It must
                                not contain a comma.
                              maxLength: 249
                              minLength: 1
                              pattern: ^[!-+.-~-]+$
                              type: string
                            issuer:
                              description: One of `issuers`.
                              maxLength: 512
                              minLength: 1
                              type: string
                          required:
                          - audience
                          - issuer
                          type: object
                        maxItems: 64
                        type: array
                      ca:
                        description: CA certificates of the issuers' HTTPS servers. Defaults to the public CAs.
                        properties:
                          key:
                            description: Key in the ConfigMap. Defaults to ca.crt.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: Name of the ConfigMap.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      issuers:
                        description: Issuer URLs, exactly as in the tokens' `iss` claim.
                        items:
                          maxLength: 512
                          pattern: ^https://[^,\s]+$
                          type: string
                        maxItems: 8
                        minItems: 1
                        type: array
                    required:
                    - issuers
                    type: object
                  openListeners:
                    description: >-
                      If true, clients may also connect in plain text, without credentials and with
                      full access. Use it while clients migrate.
                    type: boolean
                  passwordsWithoutTls:
                    description: |-
                      Listeners on which clients without TLS log in with a password, even with `openListeners`. Their passwords and data are
                      readable on the network.
                    items:
                      description: A listener that can accept passwords without TLS.
                      enum:
                      - kafka
                      - kafka-external
                      - amqp
                      - amqp-management
                      - schema-registry
                      type: string
                    maxItems: 5
                    type: array
                type: object
              storagePolicy:
                default: {}
                description: What happens to the volumes when the Cluster is deleted.
                properties:
                  whenDeleted:
                    default: Retain
                    description: >-
                      Retain keeps the volumes, so that an accidental prune loses no data. Delete
                      deletes them with the Cluster.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
              tls:
                description: Certificates, and encryption between the roles.
                properties:
                  ca:
                    description: >-
                      The CA of all certificates that the operator issues. By default, the operator
                      creates one. A change rotates the CA.
                    properties:
                      issuerRef:
                        description: >-
                          A cluster-wide cert-manager issuer that signs an intermediate CA for this
                          Cluster.
                        properties:
                          group:
                            description: API group of the issuer. Defaults to cert-manager.io.
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            description: Kind of the issuer, which must end in ClusterIssuer. Defaults to ClusterIssuer.
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9]*ClusterIssuer$
                            type: string
                          name:
                            description: Name of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      secretName:
                        description: |-
                          Secret in the operator's namespace with the CA's `tls.crt` and `tls.key`, and optionally its root in `ca.crt`. The Secret's
                          annotation `tidemill.dev/ca-for` must list this Cluster as NAMESPACE/NAME.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: ca needs exactly one of secretName and issuerRef
                      rule: has(self.secretName) != has(self.issuerRef)
                  certificateLifetime:
                    description: >-
                      Lifetime of the certificates that the operator issues, from 10m to 365d. They
                      are renewed after two thirds of it. Defaults to 90d.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                  hosts:
                    description: >-
                      Additional DNS names and IP addresses in the brokers' certificate, such as
                      those of a load balancer.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^([*][.])?[a-zA-Z0-9.:-]+$
                      type: string
                    maxItems: 64
                    type: array
                  internal:
                    description: |-
                      Whether brokers, bookies, the quorum and the operator use mutual TLS with each other. If omitted, a new Cluster that runs the
                      operator's default image has it, and an existing Cluster stays as it is. A change takes two rolling updates.
                    type: boolean
                  issuerRef:
                    description: A cert-manager issuer of the certificate that clients see.
                    properties:
                      group:
                        description: API group of the issuer. Defaults to cert-manager.io.
                        maxLength: 253
                        minLength: 1
                        type: string
                      kind:
                        description: Kind of the issuer, such as ClusterIssuer. Defaults to Issuer.
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Name of the issuer.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  rotationDelay:
                    description: >-
                      How long clients get to load the new CA after the annotation
                      `tidemill.dev/rotate-ca` changes, at most 30d. Defaults to 5m.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                  secretName:
                    description: >-
                      Secret with the `tls.crt` and `tls.key` that clients see. By default, they see
                      a certificate of the Cluster's CA.
                    maxLength: 253
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: secretName and issuerRef are mutually exclusive
                  rule: "!(has(self.secretName) && has(self.issuerRef))"
              topicDefaults:
                description: Default settings for the Topics of this Cluster.
                properties:
                  ackQuorum:
                    description: Number of replicas that must be on disk before a record is acknowledged.
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                  copies:
                    description: "Replication factor: the number of bookies that store each record."
                    format: int32
                    maximum: 7
                    minimum: 1
                    type: integer
                  retentionBytes:
                    description: Maximum size of each partition, such as 10Gi.
                    maxLength: 24
                    pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                    type: string
                  retentionTime:
                    description: How long records are kept, such as 7d.
                    maxLength: 32
                    pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: ackQuorum must not exceed copies
                  rule: "!has(self.copies) || !has(self.ackQuorum) || self.copies >= self.ackQuorum"
              updates:
                default: {}
                description: When and how rolling updates run.
                properties:
                  approvedPlan:
                    description: Hash of the plan that is approved, from `status.plan.hash`.
                    maxLength: 64
                    minLength: 1
                    type: string
                  maxConcurrent:
                    default: 1
                    description: >-
                      Number of brokers that are replaced at the same time. Bookies and quorum
                      members are always replaced one at a time.
                    format: int32
                    maximum: 100
                    minimum: 1
                    type: integer
                  strategy:
                    default: Auto
                    description: >-
                      Auto replaces pods as soon as it is safe. Approve waits until `approvedPlan`
                      matches `status.plan.hash`.
                    enum:
                    - Auto
                    - Approve
                    type: string
                  windows:
                    description: >-
                      Maintenance windows, in UTC, during which pods may be replaced. Defaults to any
                      time.
                    items:
                      description: A weekly maintenance window.
                      properties:
                        days:
                          description: Days on which the window starts. Defaults to every day.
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
                          description: Length of the window, at most 24h.
                          maxLength: 32
                          pattern: ^([0-9]{1,12}(ms|s|m|h|d|w))+$
                          type: string
                        start:
                          description: Start time as HH:MM in UTC.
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
                  Tidemill version, such as 0.2.0. Defaults to the operator's version when the
                  Cluster is created, and then stays pinned.
                maxLength: 128
                minLength: 1
                pattern: ^[A-Za-z0-9_][A-Za-z0-9._-]*$
                type: string
              virtualHosts:
                description: >-
                  Virtual hosts with their policies. Removing an entry deletes its settings and
                  policies, but no queue or exchange.
                items:
                  description: A virtual host with its policies.
                  properties:
                    defaultQueueType:
                      description: "The type of a durable queue that is declared without one: classic (default), quorum or stream."
                      maxLength: 7
                      pattern: ^(classic|quorum|stream)$
                      type: string
                    description:
                      description: Text without effect.
                      maxLength: 1024
                      type: string
                    name:
                      description: Its name for clients, such as `/` or `shop`.
                      maxLength: 255
                      minLength: 1
                      type: string
                    operatorPolicies:
                      description: >-
                        Limits that policies and arguments cannot raise. They cannot set exchanges,
                        routing keys, consumer-timeout or max-age.
                      items:
                        description: Settings for the queues and exchanges whose names match a pattern.
                        properties:
                          applyTo:
                            description: "What it can match: all (default), exchanges, queues, `classic_queues`, `quorum_queues` or streams."
                            maxLength: 14
                            pattern: ^(all|exchanges|queues|classic_queues|quorum_queues|streams)$
                            type: string
                          definition:
                            description: What it sets.
                            properties:
                              alternate-exchange:
                                description: The exchange that gets the messages which match no binding.
                                maxLength: 255
                                type: string
                              consumer-timeout:
                                description: Milliseconds for which a consumer may hold a message.
                                format: int64
                                maximum: 31622400000
                                minimum: 1
                                type: integer
                              dead-letter-exchange:
                                description: The exchange that gets dead letters. Empty is the default exchange.
                                maxLength: 255
                                type: string
                              dead-letter-routing-key:
                                description: The routing key of dead letters.
                                maxLength: 255
                                type: string
                              delivery-limit:
                                description: >-
                                  Redeliveries before a message is given up, or -1. A policy with it matches only
                                  quorum queues.
                                format: int64
                                maximum: 999
                                minimum: -1
                                type: integer
                              expires:
                                description: >-
                                  Milliseconds after which an unused queue is deleted, if an AMQP client declared
                                  it.
                                format: int64
                                maximum: 31622400000
                                minimum: 1
                                type: integer
                              max-age:
                                description: >-
                                  How long a stream keeps messages, such as 7D. A policy with it matches only
                                  streams.
                                maxLength: 20
                                pattern: ^[0-9]+[YMDhms]$
                                type: string
                              max-length:
                                description: The most messages that may wait.
                                format: int64
                                maximum: 1000000000000000
                                minimum: 0
                                type: integer
                              max-length-bytes:
                                description: The same for the bytes of their bodies.
                                format: int64
                                maximum: 1000000000000000
                                minimum: 0
                                type: integer
                              message-ttl:
                                description: Milliseconds after which a message expires.
                                format: int64
                                maximum: 31622400000
                                minimum: 0
                                type: integer
                              overflow:
                                description: "What happens at a length limit: drop-head, reject-publish or reject-publish-dlx."
                                maxLength: 18
                                pattern: ^(drop-head|reject-publish|reject-publish-dlx)$
                                type: string
                            type: object
                          name:
                            description: Its name.
                            maxLength: 255
                            minLength: 1
                            type: string
                          pattern:
                            description: A regular expression, which matches anywhere in a name unless it is anchored.
                            maxLength: 1024
                            type: string
                          priority:
                            description: The highest one wins. Defaults to 0.
                            format: int32
                            maximum: 1000000
                            minimum: -1000000
                            type: integer
                        required:
                        - definition
                        - name
                        - pattern
                        type: object
                      maxItems: 256
                      type: array
                    policies:
                      description: >-
                        Settings for the queues and exchanges whose names match. Only the one with the
                        highest priority applies.
                      items:
                        description: Settings for the queues and exchanges whose names match a pattern.
                        properties:
                          applyTo:
                            description: "What it can match: all (default), exchanges, queues, `classic_queues`, `quorum_queues` or streams."
                            maxLength: 14
                            pattern: ^(all|exchanges|queues|classic_queues|quorum_queues|streams)$
                            type: string
                          definition:
                            description: What it sets.
                            properties:
                              alternate-exchange:
                                description: The exchange that gets the messages which match no binding.
                                maxLength: 255
                                type: string
                              consumer-timeout:
                                description: Milliseconds for which a consumer may hold a message.
                                format: int64
                                maximum: 31622400000
                                minimum: 1
                                type: integer
                              dead-letter-exchange:
                                description: The exchange that gets dead letters. Empty is the default exchange.
                                maxLength: 255
                                type: string
                              dead-letter-routing-key:
                                description: The routing key of dead letters.
                                maxLength: 255
                                type: string
                              delivery-limit:
                                description: >-
                                  Redeliveries before a message is given up, or -1. A policy with it matches only
                                  quorum queues.
                                format: int64
                                maximum: 999
                                minimum: -1
                                type: integer
                              expires:
                                description: >-
                                  Milliseconds after which an unused queue is deleted, if an AMQP client declared
                                  it.
                                format: int64
                                maximum: 31622400000
                                minimum: 1
                                type: integer
                              max-age:
                                description: >-
                                  How long a stream keeps messages, such as 7D. A policy with it matches only
                                  streams.
                                maxLength: 20
                                pattern: ^[0-9]+[YMDhms]$
                                type: string
                              max-length:
                                description: The most messages that may wait.
                                format: int64
                                maximum: 1000000000000000
                                minimum: 0
                                type: integer
                              max-length-bytes:
                                description: The same for the bytes of their bodies.
                                format: int64
                                maximum: 1000000000000000
                                minimum: 0
                                type: integer
                              message-ttl:
                                description: Milliseconds after which a message expires.
                                format: int64
                                maximum: 31622400000
                                minimum: 0
                                type: integer
                              overflow:
                                description: "What happens at a length limit: drop-head, reject-publish or reject-publish-dlx."
                                maxLength: 18
                                pattern: ^(drop-head|reject-publish|reject-publish-dlx)$
                                type: string
                            type: object
                          name:
                            description: Its name.
                            maxLength: 255
                            minLength: 1
                            type: string
                          pattern:
                            description: A regular expression, which matches anywhere in a name unless it is anchored.
                            maxLength: 1024
                            type: string
                          priority:
                            description: The highest one wins. Defaults to 0.
                            format: int32
                            maximum: 1000000
                            minimum: -1000000
                            type: integer
                        required:
                        - definition
                        - name
                        - pattern
                        type: object
                      maxItems: 256
                      type: array
                    tags:
                      description: Labels without effect.
                      items:
                        maxLength: 255
                        minLength: 1
                        type: string
                      maxItems: 32
                      type: array
                  required:
                  - name
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            required:
            - bookiePools
            type: object
            x-kubernetes-validations:
            - message: "version and image are mutually exclusive: image is a full reference, and version sets only the tag of the default image"
              rule: "!(has(self.image) && has(self.version))"
            - message: "restoreFrom is immutable and cannot be added or removed: create a new Cluster instead"
              rule: >-
                has(self.restoreFrom) == has(oldSelf.restoreFrom) && (!has(self.restoreFrom) ||
                self.restoreFrom == oldSelf.restoreFrom)
          status:
            default:
              conditions:
              - lastTransitionTime: "1970-01-01T00:00:00Z"
                message: the operator has not reconciled this object yet
                reason: NotReconciled
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of a Cluster.
            properties:
              backups:
                description: The last successful backup, verification and restore.
                properties:
                  lastBackup:
                    description: Name of that file.
                    type: string
                  lastBackupTime:
                    description: When the last good backup file was written.
                    format: date-time
                    type: string
                  lastVerifiedTime:
                    description: When `tidemill offload verify` last found the bucket restorable.
                    format: date-time
                    type: string
                  restoreId:
                    description: >-
                      The last `spec.restoreMetadata.id` that was carried out, or ignored because the
                      quorum had its data.
                    type: string
                type: object
              clusterId:
                description: Unique ID of the cluster, assigned once when the quorum is initialized.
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
              endpoints:
                description: Addresses for clients.
                items:
                  description: An address for clients.
                  properties:
                    address:
                      description: Address as host:port.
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
                description: Image that the pods should run.
                type: string
              members:
                description: Quorum members and bookies, as recorded by the metadata quorum.
                items:
                  description: A member.
                  properties:
                    name:
                      description: Name of the member's pod.
                      type: string
                    role:
                      description: "Role of the member: meta, bookie or broker."
                      type: string
                    state:
                      description: "State of a bookie: rw, ro, limbo, draining, lost or retired."
                      type: string
                    uuid:
                      description: UUID stored on the member's volume.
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
              metaVolumeSize:
                description: >-
                  Size with which the quorum's volumes are provisioned. `spec.meta.storage.size`
                  cannot be decreased below it.
                maxLength: 24
                pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                type: string
              observedGeneration:
                description: The generation that this status describes, or -1 before the first reconcile.
                format: int64
                minimum: -1
                type: integer
              offloadUrl:
                description: URL of the bucket and prefix, once brokers have used them.
                type: string
              plan:
                description: Pending steps of an update or a scale-in, and what they are waiting for.
                properties:
                  hash:
                    description: >-
                      Identifies the plan. Set `spec.updates.approvedPlan` to this value to approve
                      it.
                    type: string
                  steps:
                    description: The steps, in order.
                    items:
                      description: A step of a plan.
                      properties:
                        action:
                          description: The action, such as ReplacePod.
                          type: string
                        target:
                          description: The object that the action applies to, such as a pod.
                          type: string
                        waitsFor:
                          description: What the step is waiting for.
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
                description: State of each bookie pool.
                items:
                  description: A pool of bookies.
                  properties:
                    draining:
                      description: Bookies that are being drained.
                      items:
                        type: string
                      type: array
                    name:
                      description: Name of the pool.
                      maxLength: 63
                      type: string
                    ready:
                      description: Number of ready pods.
                      format: int32
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    replicas:
                      description: Number of pods.
                      format: int32
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    volumeSize:
                      description: >-
                        Size with which the pool's volumes are provisioned. Its `storage.size` cannot
                        be decreased below it.
                      maxLength: 24
                      pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?(m|Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$
                      type: string
                  required:
                  - name
                  - ready
                  - replicas
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              replicas:
                description: Number of broker pods, for the scale subresource.
                format: int32
                maximum: 1000000
                minimum: 0
                type: integer
              security:
                description: State of encryption and authentication.
                properties:
                  audience:
                    description: Audience that ServiceAccount and OIDC tokens must name.
                    type: string
                  authentication:
                    default: ""
                    description: "Authentication of clients in the current pod templates: off, optional or required."
                    type: string
                  caExpires:
                    description: When the CA that issues them expires.
                    format: date-time
                    type: string
                  certificatesExpire:
                    description: When the roles' certificates expire.
                    format: date-time
                    type: string
                  internalTls:
                    default: ""
                    description: "Mutual TLS between the roles in the current pod templates: off, optional or required."
                    type: string
                type: object
              selector:
                description: Label selector of the broker pods, for the scale subresource.
                type: string
              templateRevision:
                description: >-
                  Unused. It is declared so that older operators, which set it, can still write
                  the status.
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
        - message: >-
            a Cluster name must have at most 24 lower-case letters, digits and '-', and
            start with a letter, because pods and volumes are named after it
          rule: >-
            self.metadata.name.size() <= 24 &&
            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.meta.storage
          message: "a volume can grow but not shrink: only bookies can move to smaller volumes, by replacing their pool"
          rule: >-
            quantity(self.spec.meta.storage.size).compareTo(quantity(oldSelf.spec.meta.storage.size)) >= 0 || (has(oldSelf.status) && has(oldSelf.status.metaVolumeSize) && quantity(self.spec.meta.storage.size).compareTo(quantity(oldSelf.status.metaVolumeSize)) >= 0)
        - fieldPath: .spec.bookiePools
          message: "a volume can grow but not shrink: only bookies can move to smaller volumes, by replacing their pool"
          rule: >-
            self.spec.bookiePools.all(p, oldSelf.spec.bookiePools.all(o, o.name != p.name
            || quantity(p.storage.size).compareTo(quantity(o.storage.size)) >= 0) ||
            (has(oldSelf.status) && has(oldSelf.status.pools) && oldSelf.status.pools.exists(s, s.name
            == p.name && has(s.volumeSize) &&
            quantity(p.storage.size).compareTo(quantity(s.volumeSize)) >= 0)))
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.brokers.replicas
        statusReplicasPath: .status.replicas
      status: {}
