# A small cluster: 3 quorum members, 3 bookies and 3 brokers.
apiVersion: tidemill.dev/v1alpha1
kind: Cluster
metadata:
  name: demo
spec:
  meta:
    storage:
      size: 1Gi
  bookiePools:
    - name: default
      storage:
        size: 5Gi
