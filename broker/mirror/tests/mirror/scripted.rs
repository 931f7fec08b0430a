//! A Kafka broker whose responses a test decides. Each of its topics has one partition.

use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tidemill_auth::{credential, scram};
use tidemill_kafka_wire::{
    ApiKey, Code, Reader, RecordBatch, Records, RequestHeader, Uuid, Wire, encode_response, messages::*,
};
use tidemill_record::BatchOptions;
use tidemill_runtime::world::BoxIo;
use tidemill_types::user::ScramHash;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
};
use tokio_rustls::TlsAcceptor;

use crate::{harness::ANY_PORT, kafka::batch};

/// The only user.
pub(crate) const USER: &str = "mirror";

#[derive(Default)]
pub(crate) struct Topic {
    pub(crate) id: u128,
    pub(crate) epoch: i32,
    /// Each has one record.
    pub(crate) log: Vec<RecordBatch>,
    /// A fetch that has this topic gets a response that claims to have 1 GiB.
    pub(crate) is_oversized: bool,
    /// Its partition has no leader.
    pub(crate) is_offline: bool,
}

#[derive(Default)]
pub(crate) struct Script {
    pub(crate) cluster: String,
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The password or the token, if clients must log in.
    pub(crate) secret: Option<String>,
}

pub(crate) struct Scripted {
    pub(crate) address: SocketAddr,
    script: Arc<Mutex<Script>>,
    _runtime: Runtime,
}

impl Topic {
    pub(crate) fn push(&mut self, value: &str) {
        let rest = batch(&[value], &BatchOptions::default()).slice(RecordBatch::PREFIX..);
        self.log.push(RecordBatch { base_offset: self.end(), leader_epoch: self.epoch, rest });
    }

    fn end(&self) -> i64 {
        self.log.len().try_into().unwrap()
    }
}

impl Scripted {
    /// Each topic has the records `a` and `b`.
    pub(crate) fn start(topics: &[&str], tls: Option<TlsAcceptor>) -> Self {
        let mut script = Script { cluster: "first".to_owned(), ..Script::default() };
        for (name, id) in topics.iter().zip(1..) {
            let mut topic = Topic { id, ..Topic::default() };
            topic.push("a");
            topic.push("b");
            script.topics.insert((*name).to_owned(), topic);
        }
        let (runtime, script) = (Runtime::new().unwrap(), Arc::new(Mutex::new(script)));
        let listener = runtime.block_on(TcpListener::bind(ANY_PORT)).unwrap();
        let (address, shared) = (listener.local_addr().unwrap(), script.clone());
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let session = Session {
                    script: shared.clone(),
                    address,
                    mechanism: String::new(),
                    scram: None,
                    is_known: false,
                };
                tokio::spawn(session.serve(stream, tls.clone()));
            }
        });
        Self { address, script, _runtime: runtime }
    }

    pub(crate) fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock()
    }

    pub(crate) fn change(&self, topic: &str, change: impl FnOnce(&mut Topic)) {
        change(self.script().topics.get_mut(topic).unwrap());
    }
}

struct Session {
    script: Arc<Mutex<Script>>,
    address: SocketAddr,
    mechanism: String,
    scram: Option<scram::Exchange>,
    is_known: bool,
}

impl Session {
    /// It ends with an error when the mirror disconnects.
    async fn serve(mut self, stream: TcpStream, tls: Option<TlsAcceptor>) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut io: BoxIo = match tls {
            Some(tls) => Box::new(tls.accept(stream).await?),
            None => Box::new(stream),
        };
        loop {
            let mut frame = vec![0; io.read_u32().await? as usize];
            io.read_exact(&mut frame).await?;
            let api = ApiKey::from_number(i16::from_be_bytes([frame[0], frame[1]])).unwrap();
            let (header, mut body) = RequestHeader::decode(api, frame.into()).unwrap();
            let response = self.respond(&header, &mut body);
            io.write_all(&response).await?;
            io.flush().await?;
            if api == ApiKey::Fetch {
                // In place of a long poll.
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    }

    fn respond(&mut self, header: &RequestHeader, body: &mut Reader) -> Vec<u8> {
        assert_eq!(header.client_id, "tidemill-mirror-m");
        let encode = |response: &dyn Wire| encode_response(header, response).concat();
        let shared = self.script.clone();
        let script = shared.lock();
        match header.api {
            ApiKey::ApiVersions => {
                let range = |api: &ApiKey| ApiRange { key: *api as i16, min: 0, max: *api.versions().end() };
                encode(&ApiVersionsResponse {
                    apis: ApiKey::ALL.iter().map(range).collect(),
                    ..Default::default()
                })
            }
            ApiKey::SaslHandshake => {
                self.mechanism = SaslHandshakeRequest::read(body).unwrap().mechanism;
                encode(&SaslHandshakeResponse::default())
            }
            ApiKey::SaslAuthenticate => {
                let message = SaslAuthenticateRequest::read(body).unwrap().token;
                let token = self.log_in(script.secret.as_deref().unwrap(), &message);
                let error = if token.is_some() { Code::NONE } else { Code::SASL_AUTHENTICATION_FAILED };
                encode(&SaslAuthenticateResponse {
                    error,
                    token: token.unwrap_or_default(),
                    ..Default::default()
                })
            }
            api if script.secret.is_some() && !self.is_known => panic!("{api:?} before the login"),
            ApiKey::Metadata => encode(&script.metadata(&MetadataRequest::read(body).unwrap(), self.address)),
            ApiKey::DescribeConfigs => {
                let configs = [("cleanup.policy", "delete"), ("retention.ms", "-1")].map(|(key, value)| {
                    DescribedConfig {
                        name: key.to_owned(),
                        value: Some(value.to_owned()),
                        ..Default::default()
                    }
                });
                let resource = |ConfigQuery { kind, name, .. }| DescribedResource {
                    kind,
                    name,
                    configs: configs.to_vec(),
                    ..Default::default()
                };
                let resources =
                    DescribeConfigsRequest::read(body).unwrap().resources.into_iter().map(resource).collect();
                encode(&DescribeConfigsResponse { throttle_ms: 0, resources })
            }
            ApiKey::Fetch => match script.fetch(&FetchRequest::read(body).unwrap()) {
                Some(response) => encode(&response),
                None => [(1_i32 << 30).to_be_bytes(), header.correlation_id.to_be_bytes()].concat(),
            },
            ApiKey::OffsetForLeaderEpoch => {
                encode(&script.epoch_ends(&OffsetForLeaderEpochRequest::read(body).unwrap()))
            }
            ApiKey::ListOffsets => encode(&script.ends(&ListOffsetsRequest::read(body).unwrap())),
            ApiKey::ListGroups => encode(&ListGroupsResponse::default()),
            other => panic!("unexpected request {other:?}"),
        }
    }

    /// The response to a SASL message, unless the credentials are wrong.
    fn log_in(&mut self, secret: &str, message: &[u8]) -> Option<Bytes> {
        let expected = match (self.mechanism.as_str(), self.scram.take()) {
            ("PLAIN", _) => format!("\0{USER}\0{secret}"),
            ("OAUTHBEARER", _) => format!("n,,\x01auth=Bearer {secret}\x01\x01"),
            (_, Some(exchange)) => {
                let signature = exchange.finish(message).unwrap()?;
                self.is_known = true;
                return Some(signature.into());
            }
            (name, None) => {
                let hash = if name == "SCRAM-SHA-256" { ScramHash::Sha256 } else { ScramHash::Sha512 };
                let keys = credential::derive_with_passwords(secret).unwrap().scram(hash).unwrap().clone();
                let first = scram::ClientFirst::parse(message).ok().filter(|first| first.user == USER)?;
                let (exchange, challenge) = first.challenge(hash, keys).unwrap();
                self.scram = Some(exchange);
                return Some(challenge.into());
            }
        };
        self.is_known = message == expected.as_bytes();
        self.is_known.then(Bytes::new)
    }
}

impl Script {
    fn metadata(&self, request: &MetadataRequest, address: SocketAddr) -> MetadataResponse {
        assert!(!request.allow_auto_topic_creation);
        let is_wanted = |name: &str| {
            request.topics.as_ref().is_none_or(|all| all.iter().any(|t| t.name.as_deref() == Some(name)))
        };
        let topics =
            self.topics.iter().filter(|(name, _)| is_wanted(name)).map(|(name, topic)| MetadataTopic {
                name: Some(name.clone()),
                id: Uuid(topic.id),
                partitions: vec![MetadataPartition {
                    leader: if topic.is_offline { -1 } else { 0 },
                    leader_epoch: topic.epoch,
                    ..Default::default()
                }],
                ..Default::default()
            });
        MetadataResponse {
            brokers: vec![MetadataBroker {
                id: 0,
                host: address.ip().to_string(),
                port: address.port().into(),
                rack: None,
            }],
            cluster_id: Some(self.cluster.clone()),
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// `None` if the response would be oversized.
    fn fetch(&self, request: &FetchRequest) -> Option<FetchResponse> {
        let mut topics = Vec::new();
        for FetchTopic { name, id, partitions, .. } in &request.topics {
            let topic =
                self.topics.iter().find(|(own, topic)| *own == name || (id.0 != 0 && topic.id == id.0));
            let failed = |error| FetchedPartition { error, ..Default::default() };
            let fetched = match topic.map(|(_, topic)| topic) {
                None => failed(Code::UNKNOWN_TOPIC_ID),
                Some(topic) if topic.is_oversized => return None,
                Some(topic) if topic.epoch != partitions[0].current_leader_epoch => {
                    failed(Code::NOT_LEADER_OR_FOLLOWER)
                }
                Some(topic) => FetchedPartition {
                    high_watermark: topic.end(),
                    last_stable_offset: topic.end(),
                    log_start: 0,
                    records: Records(
                        topic.log.iter().filter(|b| b.base_offset >= partitions[0].offset).cloned().collect(),
                    ),
                    ..Default::default()
                },
            };
            topics.push(FetchedTopic {
                name: name.clone(),
                id: *id,
                partitions: vec![fetched],
                growths: Vec::new(),
            });
        }
        Some(FetchResponse { topics, ..Default::default() })
    }

    fn ends(&self, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        let end = |asked: &ListOffsetsTopic| {
            assert_eq!(asked.partitions[0].timestamp, -1);
            ListedTopic {
                name: asked.name.clone(),
                partitions: vec![ListedPartition {
                    offset: self.topics[&asked.name].end(),
                    ..Default::default()
                }],
            }
        };
        ListOffsetsResponse { throttle_ms: 0, topics: request.topics.iter().map(end).collect() }
    }

    fn epoch_ends(&self, request: &OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
        let end = |asked: &EpochTopic| {
            let (topic, leader_epoch) = (&self.topics[&asked.name], asked.partitions[0].leader_epoch);
            let later = topic.log.iter().find(|batch| batch.leader_epoch > leader_epoch);
            let end_offset = later.map_or(topic.end(), |batch| batch.base_offset);
            EpochEndTopic {
                name: asked.name.clone(),
                partitions: vec![EpochEnd { leader_epoch, end_offset, ..Default::default() }],
            }
        };
        OffsetForLeaderEpochResponse { throttle_ms: 0, topics: request.topics.iter().map(end).collect() }
    }
}
