//! Signing keys, and an issuer that publishes them.

use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use aws_lc_rs::{
    rand::SystemRandom,
    rsa::KeySize,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair, RSA_PKCS1_SHA256, RsaKeyPair},
};
use axum::{
    Router,
    extract::{Request, State},
    http::StatusCode,
    response::{IntoResponse, Redirect, Response},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use jsonwebtoken::{Algorithm, DecodingKey, jwk::Jwk};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use serde_json::{Value, json};
use tidemill_certs::Authority;
use tidemill_types::role::Role;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use super::{AUDIENCE, now};

pub(super) enum Key {
    Es256(&'static str, EcdsaKeyPair),
    Rs256(&'static str, RsaKeyPair),
}

impl Key {
    pub(super) fn es256(id: &'static str) -> Self {
        Self::Es256(id, EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
    }

    pub(super) fn rs256(id: &'static str) -> Self {
        Self::Rs256(id, RsaKeyPair::generate(KeySize::Rsa2048).unwrap())
    }

    fn header(&self) -> Value {
        match self {
            Self::Es256(id, _) => json!({"alg": "ES256", "kid": id}),
            Self::Rs256(id, _) => json!({"alg": "RS256", "kid": id}),
        }
    }

    pub(super) fn jwk(&self) -> Value {
        let (public, algorithm) = match self {
            Self::Es256(_, pair) => (DecodingKey::from_ec_der(pair.public_key().as_ref()), Algorithm::ES256),
            Self::Rs256(_, pair) => (DecodingKey::from_rsa_der(pair.public_key().as_ref()), Algorithm::RS256),
        };
        let jwk = Jwk::from_decoding_key(&public, Some(algorithm)).unwrap();
        with(&serde_json::to_value(jwk).unwrap(), &self.header())
    }

    pub(super) fn sign(&self, claims: &Value) -> String {
        self.sign_with(&json!({}), claims)
    }

    /// Signs with changes to the header.
    pub(super) fn sign_with(&self, header: &Value, claims: &Value) -> String {
        let header = with(&self.header(), header);
        let message = format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
        let random = SystemRandom::new();
        let signature = match self {
            Self::Es256(_, pair) => pair.sign(&random, message.as_bytes()).unwrap().as_ref().to_vec(),
            Self::Rs256(_, pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(&RSA_PKCS1_SHA256, &random, message.as_bytes(), &mut signature).unwrap();
                signature
            }
        };
        format!("{message}.{}", BASE64.encode(signature))
    }
}

/// `object` with the fields of `changes`. A null removes its field.
pub(super) fn with(object: &Value, changes: &Value) -> Value {
    let mut fields = object.as_object().unwrap().clone();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    fields.into()
}

#[derive(Clone, Default)]
pub(super) enum Mode {
    #[default]
    Serve,
    Fail,
    Hang,
    Redirect(String),
}

#[derive(Default)]
pub(super) struct Site {
    pub(super) mode: Mode,
    pub(super) discovery: Value,
    pub(super) keys: Vec<Value>,
    /// The path and the authorization header of each request.
    pub(super) requests: Vec<(String, Option<String>)>,
}

pub(super) struct Server {
    pub(super) url: String,
    pub(super) site: Arc<Mutex<Site>>,
    task: JoinHandle<()>,
}

impl Server {
    pub(super) async fn http(keys: &[&Key]) -> Self {
        Self::start(keys, None).await
    }

    pub(super) async fn start(keys: &[&Key], ca: Option<&Authority>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{}://{}", ca.map_or("http", |_| "https"), listener.local_addr().unwrap());
        let site = Arc::new(Mutex::new(Site {
            discovery: json!({"issuer": url, "jwks_uri": format!("{url}/keys")}),
            keys: keys.iter().map(|key| key.jwk()).collect(),
            ..Site::default()
        }));
        let router = Router::new().fallback(respond).with_state(site.clone());
        let acceptor = ca.map(acceptor);
        let task = tokio::spawn(async move {
            match acceptor {
                Some(acceptor) => axum::serve(Https(listener, acceptor), router).await.unwrap(),
                None => axum::serve(listener, router).await.unwrap(),
            }
        });
        Self { url, site, task }
    }

    /// The claims of a valid token of `alice`.
    pub(super) fn claims(&self) -> Value {
        json!({"iss": self.url, "sub": "alice", "aud": AUDIENCE, "exp": now() + 3_600})
    }

    pub(super) fn requests(&self) -> usize {
        self.site.lock().requests.len()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn respond(State(site): State<Arc<Mutex<Site>>>, request: Request) -> Response {
    let path = request.uri().path().to_owned();
    let authorization = request.headers().get("authorization").map(|v| v.to_str().unwrap().to_owned());
    site.lock().requests.push((path.clone(), authorization));
    let mode = site.lock().mode.clone();
    match (mode, path.as_str()) {
        (Mode::Fail, _) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        (Mode::Hang, _) => std::future::pending().await,
        (Mode::Redirect(to), _) => Redirect::temporary(&format!("{to}{path}")).into_response(),
        (Mode::Serve, "/.well-known/openid-configuration") => {
            site.lock().discovery.to_string().into_response()
        }
        (Mode::Serve, "/keys" | "/openid/v1/jwks") => {
            json!({"keys": site.lock().keys}).to_string().into_response()
        }
        (Mode::Serve, _) => StatusCode::NOT_FOUND.into_response(),
    }
}

fn tomorrow() -> SystemTime {
    SystemTime::now() + Duration::from_secs(86_400)
}

pub(super) fn authority() -> Authority {
    Authority::generate("test", tomorrow()).unwrap()
}

fn acceptor(ca: &Authority) -> TlsAcceptor {
    let issued = ca.issue_role(&[Role::Broker], "test", &["127.0.0.1".to_owned()], tomorrow()).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(issued.key.0.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    Arc::new(config.unwrap().with_no_client_auth().with_single_cert(chain, key).unwrap()).into()
}

struct Https(TcpListener, TlsAcceptor);

impl axum::serve::Listener for Https {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            let (stream, address) = self.0.accept().await.unwrap();
            // A client that does not trust the CA ends the handshake.
            if let Ok(stream) = self.1.accept(stream).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
