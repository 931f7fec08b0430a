//! The key `mirror-sources`.

use tidemill_kafka_client::config::{SourceConfig, SourceTls, parse};
use tidemill_runtime::config::Layers;

use super::BrokerConfig;

fn from_flag(text: &str) -> Result<Vec<SourceConfig>, String> {
    let mut layers = Layers::new(&BrokerConfig::default()).unwrap();
    layers.flag("mirror-sources", text).unwrap();
    let config = layers.build::<BrokerConfig>().map_err(|e| e.to_string())?;
    config.check().map_err(|e| e.to_string())?;
    Ok(config.mirror_sources)
}

#[test]
fn a_flag_has_the_sources_as_json() {
    let text = r#"[{"name":"old","bootstrap-servers":["a:1","[::1]:2"],"tls":{},
        "sasl":{"mechanism":"PLAIN","username":"u","password-file":"/p"}}]"#;
    let sources = from_flag(text).unwrap();
    let hosts: Vec<_> = sources[0].bootstrap_endpoints().into_iter().map(|e| e.host).collect();
    assert_eq!(hosts, ["a", "::1"]);
    assert_eq!(sources[0].tls, Some(SourceTls::default()));
    assert_eq!(parse(serde_json::to_value(&sources).unwrap()), Ok(sources));
    assert_eq!(from_flag(""), Ok(Vec::new()));
}

#[test]
fn an_invalid_source_is_named_with_what_is_allowed() {
    let source = |rest: &str| format!(r#"{{"name":"old","bootstrap-servers":["a:1"]{rest}}}"#);
    let sasl = |mechanism: &str, rest: &str| {
        source(&format!(r#","tls":{{}},"sasl":{{"mechanism":"{mechanism}",{rest}}}"#))
    };
    let oauth = r#""oauth":{"token-url":"http://issuer","client-id":"c","client-secret-file":"/s"}"#;
    for (item, expected) in [
        (source(r#","tls":{"ca-file":"/c","pinned-file":"/p"}"#), "not both"),
        (sasl("OAUTHBEARER", oauth), "must use https"),
        (sasl("OAUTHBEARER", &format!(r#"{oauth},"token-file":"/t""#)), "either token-file or oauth"),
        (sasl("OAUTHBEARER", r#""token-file":"/t","extensions":{"auth":"x"}"#), "invalid name"),
        (sasl("OAUTHBEARER", r#""token-file":"/t","extensions":{"a":"\u0001"}"#), "invalid value"),
        (sasl("AWS_MSK_IAM", r#""aws":{"region":"r"},"extensions":{"a":"b"}"#), "only OAUTHBEARER"),
        (sasl("AWS_MSK_IAM", r#""token-file":"/t""#), "takes aws"),
        (sasl("AWS_MSK_IAM", r#""aws":{"region":"r","access-key-id-file":"/k"}"#), "or both"),
        (source(r#","sasl":{"mechanism":"AWS_MSK_IAM","allow-plaintext":true}"#), "needs tls"),
        (source(r#","schema-registry":{"url":"https://u:p@r"}"#), "must not contain a user"),
        (source(r#","schema-registry":{"url":"http://r","token-file":"/t"}"#), "needs an https url"),
        ("a:1".to_owned(), "expected JSON"),
        (r#"{"name":"a b","bootstrap-servers":["a:1"]}"#.to_owned(), "name: expected"),
        (r#"{"name":"old","bootstrap-servers":["a"]}"#.to_owned(), "is not host:port"),
        (source(r#","password":"p""#), "unknown field"),
        (source(r#","tls":{"key-file":"/k"}"#), "expected both"),
        (source(r#","sasl":{"mechanism":"PLAIN","username":"u","password-file":"/p"}"#), "needs tls"),
        (source(r#","sasl":{"mechanism":"OAUTHBEARER","token-file":"/t"}"#), "needs tls"),
        (source(r#","sasl":{"mechanism":"SCRAM-SHA-512","username":"u"}"#), "takes password-file"),
        (format!("{0},{0}", source("")), "two sources"),
    ] {
        let error = from_flag(&format!("[{item}]")).unwrap_err();
        assert!(error.contains("mirror-sources") && error.contains(expected), "{error}");
    }
}
