"""A test in which about 200 clients of all protocols share three small brokers.

| Module | Job |
| --- | --- |
| `population` | which clients run, how many, and how often |
| `amqp_clients`, `kafka_clients`, `sqs_clients`, `grpc_clients`, `frozen` | what they do |
| `client`, `flow` | running a client, and following its messages |
| `servers`, `admin`, `memory` | the cluster, its resources and its memory |
| `errors`, `report` | what counts as a violation, and the output |
"""
