//! Lists that follow the size of the cluster wait for memory before they are built.

use tidemill_proto::v1::{
    self, admin_client::AdminClient, exchanges_client::ExchangesClient, users_client::UsersClient,
};
use tonic::{Request, Status};

use super::{cancelled::connect, *};
use crate::harness::code;

/// Enough exchanges or virtual hosts for their list to be charged, and enough connections.
const OBJECTS: usize = 45;
const CONNECTIONS: usize = 130;

#[tokio::test(flavor = "multi_thread")]
async fn lists_of_users_connections_bindings_and_policies_wait_for_the_memory_of_other_lists() {
    let cluster = Cluster::start(1).await;
    let node = Node::start(&cluster, "a").await;
    let (connection, origin) = connect(&node).await;
    let exchanges = ExchangesClient::with_origin(connection.clone(), origin.clone());
    for name in (0..OBJECTS).map(|n| format!("n{n}")) {
        let config = v1::ExchangeConfig { kind: "direct".into(), ..Default::default() };
        let create = v1::CreateExchangeRequest { name: name.clone(), config: Some(config) };
        exchanges.clone().create_exchange(create).await.unwrap();
        let virtual_host = Some(v1::VirtualHost { name, ..Default::default() });
        let apply = v1::ApplyVirtualHostRequest { virtual_host, ..Default::default() };
        exchanges.clone().apply_virtual_host(apply).await.unwrap();
    }
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS {
        let (other, origin) = connect(&node).await;
        UsersClient::with_origin(other.clone(), origin).who_am_i(v1::WhoAmIRequest {}).await.unwrap();
        open.push(other);
    }
    let list = async |what: &str, timeout: Duration| -> Result<(), Status> {
        fn request<T: Default>(timeout: Duration) -> Request<T> {
            let mut request = Request::new(T::default());
            request.set_timeout(timeout);
            request
        }
        let (connection, origin) = (connection.clone(), origin.clone());
        match what {
            "users" => {
                UsersClient::with_origin(connection, origin).list_users(request(timeout)).await.map(drop)
            }
            "connections" => AdminClient::with_origin(connection, origin)
                .list_connections(request(timeout))
                .await
                .map(drop),
            "bindings" => exchanges.clone().list_bindings(request(timeout)).await.map(drop),
            _ => exchanges.clone().list_policies(request(timeout)).await.map(drop),
        }
    };
    for what in ["users", "connections", "bindings", "policies"] {
        let all = node.core.metadata().reserve_listing(&ctx(), usize::MAX).await.unwrap();
        // On a busy machine, the deadline can pass before the request waits.
        let refusal = async || Some(code(&list(what, Duration::from_millis(100)).await.unwrap_err()));
        eventually(what, async || refusal().await.filter(|code| *code == ErrorCode::Overloaded)).await;
        drop(all);
        list(what, TIMEOUT).await.unwrap();
    }
    node.kill().await;
    cluster.stop().await;
}
