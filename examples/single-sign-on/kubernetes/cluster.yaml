# A Cluster that accepts the ID tokens of Keycloak's two clients.
apiVersion: v1
kind: Namespace
metadata:
  name: messaging
---
apiVersion: tidemill.dev/v1alpha1
kind: Cluster
metadata:
  name: main
  namespace: messaging
spec:
  meta:
    replicas: 3
    storage: {size: 1Gi}
  bookiePools:
    - name: main
      replicas: 3
      storage: {size: 10Gi}
  security:
    oidc:
      issuers: [https://login.example.com/realms/company]
      audiences:
        - {issuer: https://login.example.com/realms/company, audience: tidemill-console}
        - {issuer: https://login.example.com/realms/company, audience: tidemill-cli}
  tls:
    # The name under which oauth2-proxy reaches the brokers.
    hosts: [console-brokers.messaging.svc]
