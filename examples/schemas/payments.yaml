# An imported file. Confluent's serializers look for it in the subject with its path.
apiVersion: tidemill.dev/v1alpha1
kind: Schema
metadata: {name: money}
spec:
  clusterRef: {name: demo}
  subject: shop/money.proto
  type: Protobuf
  definition: |
    syntax = "proto3";
    package shop;

    message Money {
      string currency = 1;
      int32 cents = 2;
    }
---
apiVersion: tidemill.dev/v1alpha1
kind: Schema
metadata: {name: payments-value}
spec:
  clusterRef: {name: demo}
  type: Protobuf
  references: [{name: shop/money.proto, schemaRef: money}]
  definition: |
    syntax = "proto3";
    package shop;

    import "shop/money.proto";

    message Payment {
      string customer = 1;
      Money amount = 2;
    }
---
# For Confluent's serializers, which put the schema's id into each record. The subject defaults to payments-value.
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata: {name: payments}
spec:
  clusterRef: {name: demo}
  schema:
    value: {validation: Payload}
---
# For clients that send plain Protobuf messages.
apiVersion: tidemill.dev/v1alpha1
kind: Topic
metadata: {name: payments-plain}
spec:
  clusterRef: {name: demo}
  schema:
    value: {subject: payments-value, validation: Payload, framing: None, message: shop.Payment}
