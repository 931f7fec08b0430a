//! The status, headers and body with which the schema registry, the management API and SQS refuse requests.
//!
//! Clients depend on them. `http_refusals.jsonl` has the responses of the release b9d16b2e, without the `Date` header.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Context, Result};
use serde::Deserialize;
use tidemill_e2e::{
    Cluster, Options, free,
    security::{SecureCluster, tls_stream},
};

#[derive(Deserialize)]
struct Case {
    to: Listener,
    /// The method and the target.
    request: String,
    /// `TOKEN` stands for the token of a user without grants.
    #[serde(default)]
    headers: Vec<String>,
    #[serde(default)]
    body: String,
    /// How often `body` is repeated.
    repeat: Option<usize>,
    framing: Option<Framing>,
    /// How it reaches a secure cluster. Without it, the cluster is open.
    security: Option<Security>,
    response: String,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Listener {
    Registry,
    Management,
    Sqs,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Framing {
    Chunked,
    /// Announces chunks, and sends none.
    Broken,
    /// Never sends its last byte.
    Stalled,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Security {
    Plaintext,
    Tls,
}

impl Case {
    /// A stalled request takes 30 seconds, so only the long form has those.
    fn all() -> Result<Vec<Self>> {
        let lines = include_str!("http_refusals.jsonl").lines();
        let mut cases = lines.map(serde_json::from_str).collect::<Result<Vec<Self>, _>>()?;
        cases.retain(|case| case.framing != Some(Framing::Stalled) || tidemill_e2e::full());
        Ok(cases)
    }

    fn check(&self, mut stream: impl Read + Write, token: &str) -> Result<()> {
        let body = self.body.repeat(self.repeat.unwrap_or(1));
        let rest = match self.framing {
            None => format!("content-length: {}\r\n\r\n{body}", body.len()),
            Some(Framing::Stalled) => format!("content-length: {}\r\n\r\n{body}", body.len() + 1),
            Some(Framing::Broken) => format!("transfer-encoding: chunked\r\n\r\n{body}\r\n"),
            Some(Framing::Chunked) => {
                format!("transfer-encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len())
            }
        };
        let headers: String = self.headers.iter().map(|line| line.replace("TOKEN", token) + "\r\n").collect();
        stream.write_all(format!("{} HTTP/1.1\r\nhost: test\r\n{headers}{rest}", self.request).as_bytes())?;
        assert_eq!(self.read_response(stream)?, self.response, "{} {:?}", self.request, self.headers);
        Ok(())
    }

    fn read_response(&self, stream: impl Read) -> Result<String> {
        let mut reader = BufReader::new(stream);
        let lines = reader.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
        let mut head = lines.collect::<Result<Vec<_>, _>>()?;
        head.retain(|line| !line.starts_with("date: "));
        head.get_mut(1..).context("no response")?.sort();
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
        let mut body = String::new();
        if !self.request.starts_with("HEAD") {
            let length = header("content-length: ").context("no length")?.parse()?;
            reader.take(length).read_to_string(&mut body)?;
        }
        let text = format!("{}\n\n{body}", head.join("\n"));
        Ok(header("x-amzn-requestid: ").map(|id| text.replace(id, "ID")).unwrap_or(text))
    }
}

fn connect(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(90)))?;
    Ok(stream)
}

#[test]
fn an_open_cluster_refuses_as_the_release_did() -> Result<()> {
    let addresses @ [registry, management, sqs] = [free()?, free()?, free()?];
    let set = vec!["broker.memory-bytes=128MiB".to_owned()];
    let options = Options { bookies: 1, processes: false, set, ..Options::default() };
    let flags = [
        &*format!("--schema-registry={registry}"),
        &*format!("--amqp-management={management}"),
        &*format!("--sqs={sqs}"),
    ];
    let _cluster = Cluster::with_args(options, &flags, &[])?;
    for case in Case::all()?.iter().filter(|case| case.security.is_none()) {
        case.check(connect(addresses[case.to as usize])?, "")?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secure_cluster_refuses_as_the_release_did() -> Result<()> {
    let [registry, management] = [free()?, free()?];
    let set = [
        &*format!("broker.schema-registry-listen={registry}"),
        &*format!("broker.amqp-management-listen={management}"),
    ];
    let secure = SecureCluster::small(1, &set)?;
    let token = secure.user("app", &[]).await?;
    for case in Case::all()? {
        let address = [registry, management, secure.sqs][case.to as usize];
        match case.security {
            Some(Security::Plaintext) => case.check(connect(address)?, &token)?,
            Some(Security::Tls) => case.check(tls_stream(address, &secure.ca_file())?, &token)?,
            None => {}
        }
    }
    Ok(())
}
