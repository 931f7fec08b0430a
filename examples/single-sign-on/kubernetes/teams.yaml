# Each team is one group in Keycloak, and one User.
apiVersion: tidemill.dev/v1alpha1
kind: User
metadata:
  name: shop
  namespace: messaging
spec:
  clusterRef: {name: main}
  oidcGroup: {issuer: https://login.example.com/realms/company, group: /shop}
  grants: ["all:topic:shop-*", "all:group:shop-*"]
---
apiVersion: tidemill.dev/v1alpha1
kind: User
metadata:
  name: payments
  namespace: messaging
spec:
  clusterRef: {name: main}
  oidcGroup: {issuer: https://login.example.com/realms/company, group: /payments}
  grants: ["all:topic:payments-*", "all:group:payments-*"]
