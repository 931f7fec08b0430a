# The topic that the group reads.
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata:
  name: sales
spec:
  clusterRef:
    name: demo
