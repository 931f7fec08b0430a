# Input for `tidemill mirror import -f`.
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata:
  name: reports
  labels: {strimzi.io/cluster: old}
spec:
  authentication: {type: scram-sha-512}
  authorization:
    type: simple
    acls:
      - resource: {type: topic, name: shop, patternType: prefix}
        operations: [Read, Write]
      - resource: {type: topic, name: shop_Cards}
        operations: [All]
        type: deny
  quotas: {consumerByteRate: 1048576}
---
apiVersion: v1
kind: Secret
metadata:
  name: reports
data:
  password: ZXhhbXBsZQ==
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata:
  name: checkout
  labels: {strimzi.io/cluster: old}
spec:
  authentication: {type: tls}
  authorization:
    type: simple
    acls:
      - resource: {type: topic, name: shop_Cards}
        operation: Write
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaTopic
metadata:
  name: shop-cards
  labels: {strimzi.io/cluster: old}
spec:
  topicName: shop_Cards
  partitions: 2
  replicas: 3
  config:
    cleanup.policy: compact,delete
    retention.ms: 172800000
    min.compaction.lag.ms: 60000
    segment.bytes: 1073741824
