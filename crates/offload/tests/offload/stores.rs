//! Stores that differ from a plain S3 bucket. Every address in these tests is a mock on loopback.

use std::sync::Arc;

use parking_lot::Mutex;
use tidemill_offload::{Checksums, Store, StoreConfig, StoreError};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

use crate::support::CLUSTER;

const NEEDS_CHECKSUM: &str = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is \
                              required for Put Object requests with Object Lock parameters</Message></Error>";
const DELETED: &str = "<DeleteResult><Deleted><Key>key</Key></Deleted></DeleteResult>";

/// The heads of the requests that a mock has received.
type Requests = Arc<Mutex<Vec<String>>>;

fn config(endpoint: String) -> StoreConfig {
    let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    let env = names.into_iter().map(|name| (name.to_owned(), "test".to_owned())).collect();
    StoreConfig { endpoint: Some(endpoint), env, ..StoreConfig::default() }
}

fn open(config: &StoreConfig, location: &str) -> Result<Store, StoreError> {
    Store::open(config, CLUSTER, Some(&location.parse().unwrap()), &[])
}

/// A store that accepts every request, unless `refusal` returns a status and a body for its head.
async fn mock(
    refusal: impl Fn(&str) -> Option<(u16, &'static str)> + Send + 'static,
) -> (StoreConfig, Requests) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, requests) = (format!("http://{}", listener.local_addr().unwrap()), Requests::default());
    let seen = requests.clone();
    tokio::spawn(async move {
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |n| n.parse().unwrap())];
            stream.read_exact(&mut body).await.unwrap();
            let (status, body) = refusal(&head).unwrap_or((200, DELETED));
            seen.lock().push(head);
            let response = format!(
                "HTTP/1.1 {status} Mock\r\nconnection: close\r\netag: \"x\"\r\n\
                 last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (config(url), requests)
}

fn methods(requests: &Requests) -> Vec<String> {
    requests.lock().iter().map(|head| head.split(' ').next().unwrap().to_owned()).collect()
}

fn object_lock(head: &str) -> Option<(u16, &'static str)> {
    (head.starts_with("PUT") && !head.contains("x-amz-checksum-sha256")).then_some((400, NEEDS_CHECKSUM))
}

#[tokio::test]
async fn uploads_get_checksums_once_the_bucket_asks_for_them() {
    for (checksums, puts) in [(Checksums::Auto, 3), (Checksums::Always, 2)] {
        let (config, requests) = mock(object_lock).await;
        let store = open(&StoreConfig { checksums, ..config }, "s3://bucket").unwrap();
        store.check_writes().await.unwrap();
        store.check_writes().await.unwrap();
        assert_eq!(methods(&requests).iter().filter(|method| *method == "PUT").count(), puts);
    }
    let config = StoreConfig { checksums: Checksums::Never, ..mock(object_lock).await.0 };
    let error = open(&config, "s3://bucket").unwrap().check_writes().await.unwrap_err().to_string();
    assert!(error.contains("InvalidRequest") && error.contains("offload-checksums"), "{error}");
}

#[tokio::test]
async fn a_store_without_bulk_delete_gets_single_deletions() {
    for status in [400, 404, 405] {
        let (config, requests) = mock(move |head| head.starts_with("POST").then_some((status, ""))).await;
        let store = open(&config, "s3://bucket").unwrap();
        store.check_writes().await.unwrap();
        store.check_writes().await.unwrap();
        assert_eq!(methods(&requests), ["PUT", "GET", "POST", "DELETE", "PUT", "GET", "DELETE"]);
    }
}

#[tokio::test]
async fn a_denied_deletion_fails_no_write_and_does_not_end_bulk_deletions() {
    let deletes = |head: &str| head.starts_with("POST") || head.starts_with("DELETE");
    let (config, requests) = mock(move |head| deletes(head).then_some((403, ""))).await;
    let store = open(&config, "s3://bucket").unwrap();
    store.check_writes().await.unwrap();
    store.check_writes().await.unwrap();
    assert_eq!(methods(&requests), ["PUT", "GET", "POST", "DELETE", "PUT", "GET", "POST", "DELETE"]);
}

#[tokio::test]
async fn uploads_name_the_kms_key_which_only_s3_takes() {
    let (config, requests) = mock(|head| head.starts_with("POST").then_some((400, ""))).await;
    let config = StoreConfig { kms_key: Some("alias/logs".to_owned()), ..config };
    open(&config, "s3://bucket").unwrap().check_writes().await.unwrap();
    let put = requests.lock()[0].clone();
    assert!(put.contains("x-amz-server-side-encryption: aws:kms\r\n"), "{put}");
    assert!(put.contains("x-amz-server-side-encryption-aws-kms-key-id: alias/logs\r\n"), "{put}");
    let error = open(&config, "gs://bucket").unwrap_err().to_string();
    assert!(error.contains("offload-kms-key is only for S3"), "{error}");
}

#[test]
fn unusable_files_are_refused_by_name() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"type": "external_account"}"#).unwrap();
    let path = file.path().to_str().unwrap();
    let plain = config("https://127.0.0.1:1".to_owned());
    let with = |name: &str| {
        let mut config = plain.clone();
        config.env.insert(name.to_owned(), path.to_owned());
        config
    };
    for (config, location, named) in [
        (with("AWS_CA_BUNDLE"), "s3://bucket", "AWS_CA_BUNDLE"),
        (StoreConfig { ca_file: Some(path.into()), ..plain.clone() }, "s3://bucket", "offload-ca-file"),
        (with("GOOGLE_APPLICATION_CREDENTIALS"), "gs://bucket", "workload identity federation"),
    ] {
        let error = open(&config, location).unwrap_err();
        assert!(matches!(&error, StoreError::Config(why) if why.contains(named)), "{error}");
    }
}
