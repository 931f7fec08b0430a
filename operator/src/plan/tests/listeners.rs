use serde_json::{Value, json};

use super::world::World;

fn with(listeners: &Value) -> World {
    let mut w = World::settled(1, 3, 2);
    w.change(&json!({"listeners": listeners}));
    w
}

#[test]
fn sqs_and_kafka_listeners_get_ports_and_grpc_stays() {
    let w = with(&json!([
        {"name": "queues", "port": 80, "protocol": "SQS"},
        {"name": "kafka", "port": 9092, "protocol": "Kafka", "autoCreateTopics": true},
    ]));
    let service = w.child("Service", "c");
    let ports: Vec<_> = service["spec"]["ports"]
        .as_array()
        .unwrap()
        .iter()
        .map(|p| json!([p["port"], p["targetPort"]]))
        .collect();
    assert_eq!(json!(ports), json!([[7450, "grpc"], [80, "sqs"], [9092, "kafka"]]));
    assert_eq!(crate::render::client_port(&w.cluster.spec), 7450);
    assert_eq!(w.broker_flags("--sqs"), ["--sqs-listen=0.0.0.0:9324"]);
    let kafka = [
        "--kafka-listen=0.0.0.0:9092",
        "--kafka-advertise=$(POD_NAME).c-broker.ns.svc.cluster.local:9092",
        "--kafka-auto-create-topics=true",
    ];
    assert_eq!(w.broker_flags("--kafka"), kafka);
    for variable in ["AWS_ENDPOINT_URL_SQS", "AWS_ENDPOINT_URL_SNS"] {
        assert_eq!(w.child("ConfigMap", "c-client")["data"][variable], "http://c.ns.svc.cluster.local:80");
    }
    let ingress = w.child("NetworkPolicy", "c-broker")["spec"]["ingress"].to_string();
    assert!(ingress.contains("9324") && ingress.contains("9092"), "{ingress}");
}

#[test]
fn only_services_for_any_broker_prefer_the_clients_zone() {
    let external = json!({"type": "NodePort", "nodePort": 30_000});
    let mut w = with(&json!([{"name": "kafka", "port": 9092, "protocol": "Kafka", "external": external}]));
    let preferences = |w: &World| {
        let names = ["c", "c-kafka", "c-kafka-0", "c-broker", "c-bookie"];
        json!(names.map(|name| w.child("Service", name)["spec"]["trafficDistribution"].clone()))
    };
    assert_eq!(preferences(&w), json!(["PreferClose", "PreferClose", null, null, null]));
    w.change(&json!({"placement": {"preferClientZone": false}}));
    assert_eq!(preferences(&w), json!([null, null, null, null, null]));
}

#[test]
fn a_schema_registry_listener_opens_its_port_and_tells_clients_its_url() {
    let w = with(&json!([{"name": "schemas", "port": 80, "protocol": "SchemaRegistry"}]));
    assert_eq!(w.child("Service", "c")["spec"]["ports"][1]["targetPort"], "schema-registry");
    assert_eq!(w.broker_flags("--schema"), ["--schema-registry-listen=0.0.0.0:8081"]);
    assert_eq!(
        w.child("ConfigMap", "c-client")["data"]["SCHEMA_REGISTRY_URL"],
        "http://c.ns.svc.cluster.local:80"
    );
    assert!(w.child("NetworkPolicy", "c-broker")["spec"]["ingress"].to_string().contains(":8081"));
}

#[test]
fn an_amqp_listener_and_its_management_port_are_behind_one_service() {
    let w = with(&json!([{"name": "rabbit", "port": 5000, "protocol": "AMQP", "managementPort": 80}]));
    let service = w.child("Service", "c");
    let ports = service["spec"]["ports"].as_array().unwrap().iter().skip(1);
    let ports: Vec<_> = ports.map(|p| json!([p["name"], p["port"], p["targetPort"]])).collect();
    assert_eq!(json!(ports), json!([["rabbit", 5000, "amqp"], ["rabbit-management", 80, "amqp-management"]]));
    assert_eq!(
        w.broker_flags("--amqp"),
        ["--amqp-listen=0.0.0.0:5672", "--amqp-management-listen=0.0.0.0:15672"]
    );
    assert_eq!(w.child("ConfigMap", "c-client")["data"]["AMQP_URL"], "amqp://c.ns.svc.cluster.local:5000");
    let ingress = w.child("NetworkPolicy", "c-broker")["spec"]["ingress"].to_string();
    assert!(ingress.contains(":5672") && ingress.contains(":15672"), "{ingress}");
}

#[test]
fn clients_and_the_operator_dial_the_port_of_the_grpc_listener() {
    let w = with(&json!([{"name": "grpc", "port": 9000}]));
    assert_eq!(w.child("Service", "c")["spec"]["ports"][0]["port"], 9000);
    assert_eq!(crate::render::client_port(&w.cluster.spec), 9000);
    let server = &w.child("ConfigMap", "c-client")["data"]["TIDEMILL_SERVER"];
    assert_eq!(server, "http://c.ns.svc.cluster.local:9000");
}

#[test]
fn a_grpc_listener_changes_no_pod() {
    let w = with(&json!([{"name": "outside", "port": 9000, "external": {"type": "LoadBalancer"}}]));
    assert_eq!(w.child("StatefulSet", "c-broker"), with(&json!([])).child("StatefulSet", "c-broker"));
    assert_eq!(w.child("Service", "c-outside")["spec"]["type"], "LoadBalancer");
}

#[test]
fn each_broker_gets_a_load_balancer_and_advertises_its_name() {
    let external = json!({"type": "LoadBalancer", "advertisedHost": "k-{id}.example.com", "annotations": {"dns": "k-{id}.example.com"}});
    let w = with(&json!([{"name": "kafka", "port": 9095, "protocol": "Kafka", "external": external}]));
    let flags = [
        "--kafka-external-listen=0.0.0.0:9094",
        "--kafka-external-advertise=k-$(POD_INDEX).example.com:9095",
    ];
    assert_eq!(w.broker_flags("--kafka-external"), flags);
    assert_eq!(w.child("Service", "c-kafka")["metadata"]["annotations"]["dns"], "k-bootstrap.example.com");
    let second = w.child("Service", "c-kafka-1");
    assert_eq!(second["metadata"]["annotations"]["dns"], "k-1.example.com");
    assert_eq!(second["spec"]["selector"]["statefulset.kubernetes.io/pod-name"], "c-broker-1");
    assert_eq!(second["spec"]["ports"][0]["targetPort"], "kafka-external");
}

#[test]
fn node_ports_follow_the_ordinal_and_scaling_replaces_no_pod() {
    let external = json!({"type": "NodePort", "nodePort": 30100});
    let mut w = with(&json!([{"name": "kafka", "port": 9092, "protocol": "Kafka", "external": external}]));
    assert_eq!(w.broker_flags("--kafka-external-adv"), ["--kafka-external-advertise=$(NODE_IP):30101+id"]);
    let before = w.broker_container();
    w.cluster.spec.brokers.replicas = 3;
    assert_eq!(w.broker_container(), before);
    for (name, port) in [("c-kafka", 30100), ("c-kafka-0", 30101), ("c-kafka-2", 30103)] {
        assert_eq!(w.child("Service", name)["spec"]["ports"][0]["nodePort"], port);
    }
}

#[test]
fn invalid_listeners_name_their_field() {
    let kafka = |external: Value| json!({"name": "k", "port": 1, "protocol": "Kafka", "external": external});
    for (listener, field) in [
        (json!({"name": "q", "port": 7450, "protocol": "SQS"}), "[q].port"),
        (json!({"name": "grpc", "port": 1, "protocol": "SQS"}), "[grpc].name"),
        (json!({"name": "a", "port": 1, "autoCreateTopics": true}), "[a].autoCreateTopics"),
        (json!({"name": "a", "port": 1, "managementPort": 2}), "[a].managementPort"),
        (json!({"name": "a", "port": 1, "protocol": "AMQP", "managementPort": 7450}), "[a].managementPort"),
        (json!({"name": "broker", "port": 1, "external": {"type": "NodePort"}}), "[broker].name"),
        (kafka(json!({"type": "NodePort"})), "[k].external.nodePort"),
        (kafka(json!({"type": "LoadBalancer", "advertisedHost": "same"})), "[k].external.advertisedHost"),
    ] {
        let (reason, message) = with(&json!([listener])).stalled();
        assert!(
            reason == "InvalidSpec" && message.starts_with(&format!("spec.listeners{field}")),
            "{message}"
        );
    }
}
