//! The gRPC server: services, health, reflection, transport settings.

use std::sync::Arc;

use futures::{FutureExt, future::BoxFuture};
use tidemill_broker_core::{
    FrontContext, Frontend,
    listener::{Listener, http::Origins},
};
use tidemill_proto::{
    DESCRIPTORS,
    direct::{Answering, Receiving},
    queue_peer::queue_peer_server::QueuePeerServer,
    v1::{
        admin_server::AdminServer, consumer_server::ConsumerServer, control_server::ControlServer,
        exchanges_server::ExchangesServer, groups_server::GroupsServer, messages_server::MessagesServer,
        metadata_server::MetadataServer, mirror_tools_server::MirrorToolsServer,
        mirrors_server::MirrorsServer, producer_server::ProducerServer, queues_server::QueuesServer,
        schema_import_server::SchemaImportServer, schemas_server::SchemasServer,
        transaction_peers_server::TransactionPeersServer, transactions_server::TransactionsServer,
        users_server::UsersServer,
    },
};
use tidemill_runtime::{Supervisor, net};
use tokio_util::sync::CancellationToken;
use tonic::{codec::CompressionEncoding::Gzip, server::NamedService, service::Routes};
use tonic_health::{
    ServingStatus,
    pb::health_server::HealthServer,
    server::{HealthReporter, HealthService},
};
use tower::{Layer, util::MapResponseLayer};

use crate::{
    authentication::Authenticated,
    charged,
    error::BrokerError,
    lists::Shapes,
    plain::{self, Plain},
    policy,
    relay::Relaying,
    request_body::ChargedRequests,
    service::{
        admin::AdminService,
        consumer::ConsumerService,
        control::ControlService,
        exchanges::ExchangesService,
        group::GroupService,
        large_method::WithLargeMethod,
        messages::{MAX_PUBLISH, MessagesService, PUBLISH},
        metadata::MetadataService,
        mirror_tools::MirrorToolsService,
        mirrors::MirrorsService,
        producer::{self, ProducerService},
        queue_peer::{self, QueuePeerService},
        queues::{MAX_SEND, QueuesService, SEND},
        schema_import::SchemaImportService,
        schemas::SchemasService,
        transactions::TransactionService,
        users::UsersService,
    },
    typed::TypedErrors,
};

/// The largest request other than a write, in bytes.
const MAX_MESSAGE: usize = 4 << 20;
/// HTTP/2 streams on one connection.
const MAX_STREAMS: u32 = 1_024;
/// The call whose messages are taken without a copy.
const PRODUCE_STREAM: &str = "/tidemill.v1.Producer/ProduceStream";

type Producer = ProducerServer<ProducerService>;
type Consumer = ConsumerServer<ConsumerService>;
type Metadata = MetadataServer<MetadataService>;
type Admin = AdminServer<AdminService>;
type Control = ControlServer<ControlService>;
type Groups = GroupsServer<GroupService>;

/// The services that health checks and reflection report.
const SERVICES: [&str; 15] = [
    MessagesServer::<MessagesService>::NAME,
    Producer::NAME,
    QueuesServer::<QueuesService>::NAME,
    ExchangesServer::<ExchangesService>::NAME,
    Consumer::NAME,
    Groups::NAME,
    TransactionsServer::<TransactionService>::NAME,
    Metadata::NAME,
    Admin::NAME,
    Control::NAME,
    UsersServer::<UsersService>::NAME,
    MirrorsServer::<MirrorsService>::NAME,
    MirrorToolsServer::<MirrorToolsService>::NAME,
    SchemasServer::<SchemasService>::NAME,
    SchemaImportServer::<SchemaImportService>::NAME,
];

/// The settings of a service for clients. It is a macro because the generated servers have these methods but share no trait.
macro_rules! for_clients {
    ($server:expr) => {
        $server.accept_compressed(Gzip).max_decoding_message_size(MAX_MESSAGE)
    };
}

/// The running gRPC server.
pub(crate) struct Server {
    health: HealthReporter,
    closed: CancellationToken,
}

impl Frontend for Server {
    fn set_serving(&self, serving: bool) -> BoxFuture<'_, ()> {
        let status = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        Box::pin(async move {
            // The empty name stands for the server as a whole.
            for name in [""].into_iter().chain(SERVICES) {
                self.health.set_service_status(name, status).await;
            }
        })
    }

    fn closed(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.closed.cancelled())
    }
}

/// Serves on `socket` under `tasks`, until the broker closes its servers and every request has ended.
pub(crate) async fn start(
    context: &FrontContext,
    socket: net::Listener,
    origins: Origins,
    tasks: &Supervisor,
) -> Result<Server, BrokerError> {
    let slot = context.slot.clone();
    let server = Server { health: HealthReporter::new(), closed: CancellationToken::new() };
    server.set_serving(false).await;
    let health = HealthServer::new(HealthService::from_health_reporter(server.health.clone()));
    let refused = |e: tonic_reflection::server::Error| BrokerError::Reflection(e.to_string());
    let reflection = described().build_v1().map_err(refused)?;
    // Many tools and libraries still ask by the older name of the same service.
    let reflection_alpha = described().build_v1alpha().map_err(refused)?;
    let messages = MessagesServer::new(MessagesService(slot.clone())).accept_compressed(Gzip);
    let queues = QueuesServer::new(QueuesService(slot.clone())).accept_compressed(Gzip);
    let router = Routes::default()
        .add_service(Answering(WithLargeMethod {
            paths: &PUBLISH,
            large: messages.clone().max_decoding_message_size(MAX_PUBLISH),
            others: messages.max_decoding_message_size(MAX_MESSAGE),
        }))
        .add_service(Receiving::new(
            ProducerServer::new(ProducerService(slot.clone()))
                .accept_compressed(Gzip)
                .max_decoding_message_size(producer::MAX_MESSAGE),
            PRODUCE_STREAM,
        ))
        .add_service(WithLargeMethod {
            paths: &[SEND],
            large: queues.clone().max_decoding_message_size(MAX_SEND),
            others: queues.max_decoding_message_size(MAX_MESSAGE),
        })
        .add_service(for_clients!(ExchangesServer::new(ExchangesService(slot.clone()))))
        .add_service(Answering(for_clients!(ConsumerServer::new(ConsumerService(slot.clone())))))
        .add_service(for_clients!(GroupsServer::new(GroupService(slot.clone()))))
        .add_service(for_clients!(MetadataServer::new(MetadataService(slot.clone()))))
        .add_service(for_clients!(AdminServer::new(AdminService(slot.clone()))))
        .add_service(for_clients!(ControlServer::new(ControlService(slot.clone()))))
        .add_service(for_clients!(TransactionsServer::new(TransactionService(slot.clone()))))
        .add_service(for_clients!(UsersServer::new(UsersService(slot.clone()))))
        .add_service(for_clients!(MirrorsServer::new(MirrorsService(slot.clone()))))
        .add_service(for_clients!(MirrorToolsServer::new(MirrorToolsService(slot.clone()))))
        .add_service(for_clients!(SchemaImportServer::new(SchemaImportService(slot.clone()))))
        .add_service(for_clients!(SchemasServer::new(SchemasService(slot.clone()))))
        // A forwarded request can be larger than the client's own.
        .add_service(
            TransactionPeersServer::new(TransactionService(slot.clone()))
                .max_decoding_message_size(2 * MAX_MESSAGE),
        )
        .add_service(
            QueuePeerServer::new(QueuePeerService(slot.clone()))
                .max_decoding_message_size(queue_peer::MAX_MESSAGE),
        )
        .add_service(health)
        .add_service(reflection)
        .add_service(reflection_alpha);
    let services = TypedErrors(MapResponseLayer::new(charged::attach).layer(router.prepare()), slot.clone());
    let policy = policy::policy().map_err(|e| BrokerError::Reflection(e.to_string()))?;
    let shapes = Arc::new(Shapes::load().map_err(|e| BrokerError::Reflection(e.to_string()))?);
    let relay_channels = Arc::default();
    let origins = Arc::new(origins);
    let serve = Listener::new(policy, context).serve(socket, policy::TRANSPORT, move |session, socket| {
        let charged = ChargedRequests(services.clone(), slot.clone(), session.memory().clone());
        let relaying =
            Relaying { services: charged, slot: slot.clone(), channels: Arc::clone(&relay_channels) };
        let plain = Plain { session: session.clone(), slot: slot.clone(), origins: origins.clone() };
        plain::serve(socket, Authenticated(relaying, session, shapes.clone()), plain, MAX_STREAMS).boxed()
    });
    let closed = server.closed.clone().drop_guard();
    tasks.spawn_until_stop("broker server", async move {
        serve.await;
        drop(closed);
    });
    Ok(server)
}

/// The services that reflection describes.
fn described() -> tonic_reflection::server::Builder<'static> {
    let builder = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .with_service_name("grpc.health.v1.Health");
    SERVICES.into_iter().fold(builder, tonic_reflection::server::Builder::with_service_name)
}
