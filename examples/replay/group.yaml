# Rewinds the group once. To rewind it again, change the id.
apiVersion: tidemill.dev/v1alpha1
kind: ConsumerGroup
metadata:
  name: invoicing
spec:
  clusterRef:
    name: demo
  topics:
    - sales
  reset:
    id: replay-2026-01-30
    to: "2026-01-30T00:00:00Z"
