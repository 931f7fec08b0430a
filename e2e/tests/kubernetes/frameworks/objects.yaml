# The smallest secure Cluster, with the topic and the Users of the two services.
apiVersion: tidemill.dev/v1alpha1
kind: Cluster
metadata: {name: tide}
spec:
  meta: {replicas: 1, storage: {size: 1Gi}}
  bookiePools: [{name: main, replicas: 1, storage: {size: 1Gi}}]
  brokers: {replicas: 1}
  config:
    broker.max-copies: "1"
    broker.internal-partitions: "1"
    broker.connection-renewal-ms: "10000"
  security: {}
  # The test ends this delay when the pods have the new CA.
  tls: {rotationDelay: 1h}
---
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata: {name: orders}
spec:
  clusterRef: {name: tide}
  partitions: 2
  replication: {copies: 1, ackQuorum: 1}
---
apiVersion: tidemill.dev/v1alpha1
kind: User
metadata: {name: shop}
spec:
  clusterRef: {name: tide}
  grants: ["write:topic:orders"]
  keepPreviousCredential: 3m
---
apiVersion: tidemill.dev/v1alpha1
kind: User
metadata: {name: billing}
spec:
  clusterRef: {name: tide}
  # At its start, the service creates the topic unless it exists.
  grants: ["read:topic:orders", "create:topic:orders", "read:group:billing"]
