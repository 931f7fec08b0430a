apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata: {name: thumbnails}
spec: {clusterRef: {name: demo}, deleteOnAck: true, retention: {time: Unlimited}}
---
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata: {name: thumbnails-dead}
spec: {clusterRef: {name: demo}, deleteOnAck: true, retention: {time: Unlimited}}
---
apiVersion: tidemill.dev/v1alpha1
kind: ConsumerGroup
metadata: {name: thumbnails}
spec:
  clusterRef: {name: demo}
  mode: Queue
  delivery: {leaseDuration: 1m, maxDeliveries: 3, deadLetterTopic: thumbnails-dead}
---
apiVersion: tidemill.dev/v1alpha1
kind: ConsumerGroup
metadata: {name: thumbnails-dead}
spec: {clusterRef: {name: demo}, mode: Queue}
