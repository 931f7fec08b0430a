//! What web pages can do to a cluster without authentication.

use super::*;

const WRITE: &str = "POST /v1/topics/t/records";
const READ: &str = "GET /v1/topics/t/records";
const LISTED: &str = "https://app.example";

#[tokio::test(flavor = "multi_thread")]
async fn only_pages_of_listed_origins_are_served() {
    let cors_origins = vec!["https://App.example:443/".to_owned()];
    let (cluster, broker) = start_with(|config| BrokerConfig { cors_origins, ..config }).await;
    Client(&broker, Version::HTTP_11).create("t", 1).await;
    for version in VERSIONS {
        for (line, header) in [
            (WRITE, ("origin", "https://other.example")),
            (WRITE, ("origin", "http://app.example")),
            (WRITE, ("origin", "null")),
            (READ, ("origin", "https://other.example")),
            (READ, ("sec-fetch-site", "cross-site")),
            (READ, ("sec-fetch-site", "same-origin")),
            (READ, ("host", "rebound.example:7450")),
            (WRITE, ("host", "localhost.example")),
            ("OPTIONS /v1/topics/t/records", ("origin", "https://other.example")),
            // Without gRPC's content type, which needs a preflight request, a page does not reach gRPC either.
            ("POST /tidemill.v1.Producer/Produce", ("origin", "https://other.example")),
        ] {
            let reply = Client(&broker, version).send(line, &[header], "").await;
            reply.assert_error(403, "PERMISSION_DENIED", "cors-origins");
            assert!(!reply.headers.contains_key("access-control-allow-origin"), "{reply:?}");
        }
    }
    assert_eq!(broker.read_all("t", 0).await, []);

    let client = Client(&broker, Version::HTTP_11);
    let names = "authorization,ce-id,content-type,idempotency-key,last-event-id";
    let asked = [("origin", LISTED), ("access-control-request-headers", names)];
    let preflight = client.send("OPTIONS /tidemill.v1.Messages/Publish", &asked, "").await;
    assert_eq!(preflight.status, 204);
    assert_eq!(preflight.headers["access-control-allow-headers"], asked[1].1);
    let page = [("origin", LISTED), ("sec-fetch-site", "cross-site")];
    let written = client.send(WRITE, &page, "v").await;
    let failed = client.send("POST /v1/topics/missing/records", &page, "v").await;
    let stream = Box::pin(client.open(READ, &page, Body::empty())).await;
    assert_eq!([written.status, failed.status, stream.status().as_u16()], [200, 404, 200]);
    for headers in [&preflight.headers, &written.headers, &failed.headers, stream.headers()] {
        assert_eq!(headers["access-control-allow-origin"], LISTED);
    }
    let behind_a_proxy = [("host", "app.example"), ("sec-fetch-site", "same-origin")];
    for headers in [&behind_a_proxy[..], &[("host", "localhost:1"), ("sec-fetch-site", "none")]] {
        assert_eq!(Box::pin(client.open(READ, headers, Body::empty())).await.status(), 200);
    }
    stop(cluster, broker).await;
}

#[test]
fn the_setting_takes_only_origins() {
    for origin in ["*", "app.example", "https://app.example/page"] {
        let config = BrokerConfig { cors_origins: vec![origin.to_owned()], ..BrokerConfig::default() };
        assert_eq!(config.check().unwrap_err().key, "cors-origins");
    }
}
