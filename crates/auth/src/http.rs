//! Requests to identity providers. They are limited in time and size, and follow no redirect.

use std::{error::Error, fs::File, io::Read, path::Path, time::Duration};

use reqwest::{
    Certificate, Client, ClientBuilder, RequestBuilder, Response, StatusCode, header::CONTENT_TYPE,
    redirect::Policy,
};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};
use url::{Host, Url, form_urlencoded};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The limit for a response or a file.
const MAX_BYTES: usize = 1 << 20;

/// Plain HTTP is only for this machine or its node, so it never goes through a proxy.
pub(crate) fn builder(url: &Url) -> ClientBuilder {
    let client = Client::builder().redirect(Policy::none()).timeout(TIMEOUT).user_agent("tidemill");
    if is_plain(url) || is_loopback(url) || url.domain() == Some("localhost") {
        client.no_proxy()
    } else {
        client
    }
}

/// Trusts `ca_file`, or else the system's CAs. It blocks.
pub(crate) fn client(url: &Url, ca_file: Option<&Path>) -> Result<Client, String> {
    let client = match ca_file {
        _ if is_plain(url) => builder(url).tls_certs_only([]),
        Some(file) => builder(url).tls_certs_only(read_authorities(file)?),
        None => builder(url),
    };
    client.build().map_err(explain)
}

/// It blocks.
pub(crate) fn post_form(
    url: Url,
    ca_file: Option<&Path>,
    form: &[(&str, &str)],
) -> Result<RequestBuilder, String> {
    let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
    Ok(client(&url, ca_file)?.post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(body))
}

/// Returns the body of a refusal too.
pub(crate) async fn send(request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), String> {
    let response = request.send().await.map_err(explain)?;
    Ok((response.status(), body(response, MAX_BYTES).await?))
}

/// Describes a refusal by its status and the provider's error code.
pub(crate) fn refusal(status: StatusCode, code: Option<&str>) -> String {
    let code = code.map(|code| format!(", with the error {}", quoted(code))).unwrap_or_default();
    format!("the status is {status}{code}")
}

pub(crate) async fn download(request: RequestBuilder) -> Result<Vec<u8>, String> {
    let response = request.send().await.map_err(explain)?;
    if !response.status().is_success() {
        return Err(refusal(response.status(), None));
    }
    body(response, MAX_BYTES).await
}

pub(crate) async fn body(response: Response, max_bytes: usize) -> Result<Vec<u8>, String> {
    reserved_body(response, max_bytes, &|_| Box::pin(std::future::ready(()))).await
}

/// As [`body`], but waits for `reserve` before it keeps each piece.
pub(crate) async fn reserved_body(
    mut response: Response,
    max_bytes: usize,
    reserve: &(dyn Fn(usize) -> futures::future::BoxFuture<'static, ()> + Sync),
) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(explain)? {
        if body.len() + chunk.len() > max_bytes {
            return Err(format!("the response is larger than {max_bytes} bytes"));
        }
        reserve(chunk.len()).await;
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// The error with its causes.
pub(crate) fn explain(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

pub(crate) fn allowed_url(field: &str, text: &str) -> Result<Url, String> {
    // Text with an @ may contain a password.
    let shown = if text.contains('@') { String::new() } else { format!(" {}", quoted(text)) };
    let invalid = |why: &str| format!("invalid {field}{shown}: {why}");
    let url = Url::parse(text).map_err(|error| invalid(&format!("expected an https URL ({error})")))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid("it must not contain a user name or a password"));
    }
    if url.scheme() == "https" || (is_plain(&url) && is_loopback(&url)) {
        Ok(url)
    } else {
        Err(invalid("it must use https, or http with a loopback IP address"))
    }
}

pub(crate) fn is_plain(url: &Url) -> bool {
    url.scheme() == "http"
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(_)) | None => false,
    }
}

/// The CA certificates in a PEM file.
pub(crate) fn read_authorities(path: &Path) -> Result<Vec<Certificate>, String> {
    let invalid = |why: String| format!("invalid CA file {}: {why}", path.display());
    let mut certificates = Vec::new();
    for der in CertificateDer::pem_slice_iter(&read(path)?) {
        let der = der.map_err(|_| invalid("it is not valid PEM".to_owned()))?;
        certificates.push(Certificate::from_der(&der).map_err(|error| invalid(explain(error)))?);
        RootCertStore::empty().add(der).map_err(|error| invalid(error.to_string()))?;
    }
    if certificates.is_empty() {
        return Err(invalid("it contains no PEM certificate".to_owned()));
    }
    Ok(certificates)
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    if bytes.len() > MAX_BYTES {
        return Err(format!("{} is larger than {MAX_BYTES} bytes", path.display()));
    }
    Ok(bytes)
}

/// Text from outside as it may appear in a message: shortened, escaped and in quotes.
pub(crate) fn quoted(text: &str) -> String {
    const MAX_CHARS: usize = 100;
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
