# Clients use east. For a planned failover, set readOnly to true here and uncomment promote below.
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata:
  name: orders-east
spec:
  clusterRef: {name: east}
  topicName: shop-orders
  partitions: 4
  readOnly: false
---
# The mirror would create this topic by itself. The object is there to manage it after a failover.
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata:
  name: orders-west
spec:
  clusterRef: {name: west}
  topicName: shop-orders
  partitions: 4
---
apiVersion: tidemill.dev/v1alpha1
kind: Mirror
metadata:
  name: from-east
spec:
  clusterRef: {name: west}
  source: east
  topics: {include: ["shop-*"]}
  groups: {include: ["*"]}
  maxLag: 30s
  # promote: {topics: ["*"], mode: Planned}
