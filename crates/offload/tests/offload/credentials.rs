//! The credential source is explicit. Every address in these tests is a mock on loopback.

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_offload::{CredentialSource, Store, StoreConfig, StoreError};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

const CREDENTIALS: &str =
    r#"{"AccessKeyId":"FROM-MOCK","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}"#;
const DENIED: &str = "<Error><Code>InvalidAccessKeyId</Code><Message>Unknown key.</Message></Error>";

/// Hands out credentials, and denies every request for the bucket. Returns its URL and the heads of the requests.
async fn mock() -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, requests) =
        (format!("http://{}", listener.local_addr().unwrap()), Arc::new(Mutex::new(Vec::new())));
    let seen = requests.clone();
    tokio::spawn(async move {
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let (status, body) = match head.split(' ').nth(1).unwrap() {
                "/latest/api/token" | "/latest/meta-data/iam/security-credentials/" => ("200 OK", "name"),
                "/latest/meta-data/iam/security-credentials/name" | "/pod-identity" => {
                    ("200 OK", CREDENTIALS)
                }
                _ => ("403 Forbidden", DENIED),
            };
            seen.lock().push(head);
            let response = format!(
                "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (url, requests)
}

fn open(
    location: &str,
    url: &str,
    credentials: CredentialSource,
    env: &[(&str, &str)],
) -> Result<Store, StoreError> {
    let always = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", url), ("AZURE_STORAGE_ACCOUNT_NAME", "account")];
    let env =
        env.iter().chain(&always).map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let config = StoreConfig { endpoint: Some(url.to_owned()), credentials, env, ..StoreConfig::default() };
    Store::open_read_only(&config, &location.parse().unwrap())
}

#[tokio::test]
async fn missing_credentials_are_an_error_and_not_a_reason_to_try_another_source() {
    use CredentialSource::{Env, WorkloadIdentity};
    let (url, requests) = mock().await;
    let keys = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    for (location, source, env, named) in [
        ("s3://bucket", Env, &[][..], "AWS_ACCESS_KEY_ID"),
        ("s3://bucket", Env, &[keys[0], ("AWS_SECRET_ACCESS_KEY", "")], "AWS_SECRET_ACCESS_KEY"),
        ("s3://bucket", Env, &[("AWS_ACCESS_KEY_ID", "a\nb"), keys[1]], "printable"),
        ("s3://bucket", WorkloadIdentity, &keys, "AWS_ROLE_ARN"),
        ("gs://bucket", Env, &[], "GOOGLE_APPLICATION_CREDENTIALS"),
        ("gs://bucket", WorkloadIdentity, &[], "instance"),
        ("az://container", Env, &[], "AZURE_STORAGE_ACCOUNT_KEY"),
        ("az://container", WorkloadIdentity, &[], "AZURE_CLIENT_ID"),
    ] {
        let error = open(location, &url, source, env).unwrap_err();
        assert!(matches!(&error, StoreError::Config(why) if why.contains(named)), "{error}");
    }
    assert_eq!(requests.lock().len(), 0);
}

#[tokio::test]
async fn each_source_signs_with_its_own_credentials_and_the_stores_error_is_kept() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "token").unwrap();
    for (source, signature, count) in [
        (CredentialSource::Env, "Credential=FROM-ENV/", 1),
        (CredentialSource::WorkloadIdentity, "Credential=FROM-MOCK/", 2),
        (CredentialSource::Instance, "Credential=FROM-MOCK/", 4),
    ] {
        let (url, requests) = mock().await;
        let pod_identity = format!("{url}/pod-identity");
        let env = [
            ("AWS_ACCESS_KEY_ID", "FROM-ENV\n"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &pod_identity),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.path().to_str().unwrap()),
        ];
        let error = open("s3://bucket/prefix", &url, source, &env).unwrap().owner().await.unwrap_err();
        assert_eq!(error, StoreError::Denied("InvalidAccessKeyId: Unknown key.".to_owned()));
        let requests = requests.lock();
        let last = requests.last().unwrap();
        assert!(last.starts_with("GET /bucket/prefix/owner ") && last.contains(signature), "{last}");
        assert_eq!(requests.len(), count, "{requests:?}");
    }
}
