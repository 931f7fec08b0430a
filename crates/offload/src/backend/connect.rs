//! Builds the client for a location. No request is sent.
//!
//! `object_store` asks the machine's metadata service whenever it is given no credentials. Each function here therefore passes on
//! only the variables of the configured source, and fails if they are missing.

use std::{io::Read, path::Path, sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, Certificate, ClientOptions, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum},
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::GoogleCloudStorageBuilder,
    local::LocalFileSystem,
};

use super::{Backend, adapter::Adapter, fallbacks::Fallbacks};
use crate::{
    Checksums, CredentialSource, Location, StoreConfig, StoreError,
    location::{Place, Service},
};

/// Allows a part of 16 MiB at 140 kB/s. Reads have a shorter limit of their own.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
/// The largest file with certificates or a key. The CA certificates of a system take about 200 KiB.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// The library prefers this file in the home directory to Google's metadata service, and has no option against that.
const GCLOUD_LOGIN: &str = ".config/gcloud/application_default_credentials.json";

/// Connects to a location. `create` is for a location that is written to: a missing folder is created.
pub(crate) fn connect(
    location: &Location,
    config: &StoreConfig,
    create: bool,
) -> Result<Arc<dyn Backend>, StoreError> {
    if create && config.kms_key.is_some() && !matches!(location.0, Place::Bucket { service: Service::S3, .. })
    {
        return Err(StoreError::Config(format!(
            "cannot use {location}: offload-kms-key is only for S3; elsewhere, set the key as the default of the bucket"
        )));
    }
    let (store, prefix) = match &location.0 {
        Place::Folder(path) => (folder(path, create), ""),
        Place::Bucket { service, name, prefix } => {
            let store = match service {
                Service::S3 => s3(name, config),
                Service::Gcs => gcs(name, config),
                Service::Azure => azure(name, config),
                #[cfg(feature = "test-util")]
                Service::Memory => return super::memory::connect(name, prefix),
            };
            (store, prefix.as_str())
        }
    };
    let (store, fallbacks) =
        store.map_err(|why| StoreError::Config(format!("cannot use {location}: {why}")))?;
    Ok(Arc::new(Adapter::new(store, fallbacks, prefix)))
}

type Built = Result<(Arc<dyn ObjectStore>, Option<Fallbacks>), String>;

fn built(store: object_store::Result<impl ObjectStore>) -> Built {
    let store: Arc<dyn ObjectStore> = Arc::new(store.map_err(|e| e.to_string())?);
    Ok((store, None))
}

/// Callers retry too, so a failure is reported within seconds.
fn retry() -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries: 3, retry_timeout: Duration::from_secs(15) }
}

/// `setting` is where the path comes from.
fn read_file(setting: &str, path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|e| format!("{setting}: cannot read {}: {e}", path.display()))?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("{setting}: {} is larger than 4 MiB", path.display()));
    }
    Ok(bytes)
}

/// `ca_bundle` is the value of `AWS_CA_BUNDLE`, where that applies.
fn client_options(
    config: &StoreConfig,
    endpoint: Option<&str>,
    ca_bundle: Option<&str>,
) -> Result<ClientOptions, String> {
    endpoint.map(StoreConfig::check_endpoint).transpose().map_err(|e| e.to_string())?;
    let options = ClientOptions::new().with_timeout(REQUEST_TIMEOUT).with_allow_http(is_plain_http(endpoint));
    let (setting, path) = match (&config.ca_file, ca_bundle) {
        (Some(path), _) => ("offload-ca-file", path.as_path()),
        (None, Some(path)) => ("AWS_CA_BUNDLE", Path::new(path)),
        (None, None) => return Ok(options),
    };
    let invalid =
        |why: &str| format!("{setting}: {} must hold CA certificates in PEM form: {why}", path.display());
    let certificates =
        Certificate::from_pem_bundle(&read_file(setting, path)?).map_err(|e| invalid(&e.to_string()))?;
    if certificates.is_empty() {
        return Err(invalid("none was found"));
    }
    Ok(certificates.into_iter().fold(options, ClientOptions::with_root_certificate))
}

fn is_plain_http(endpoint: Option<&str>) -> bool {
    endpoint.is_some_and(|url| url.starts_with("http://"))
}

fn missing(variables: &str) -> String {
    format!("no credentials were found: set {variables}, or choose another source with offload-credentials")
}

fn folder(path: &Path, create: bool) -> Built {
    if create {
        std::fs::create_dir_all(path).map_err(|e| e.to_string())?;
    } else if !path.is_dir() {
        return Err("the folder does not exist".to_owned());
    }
    built(LocalFileSystem::new_with_prefix(path).map(|folder| folder.with_fsync(true)))
}

fn s3(bucket: &str, config: &StoreConfig) -> Built {
    use AmazonS3ConfigKey as Key;
    let var = |name| config.var(name);
    let endpoint = config.endpoint.as_deref().or(var("AWS_ENDPOINT_URL_S3")).or(var("AWS_ENDPOINT_URL"));
    let region = config.region.as_deref().or(var("AWS_REGION")).or(var("AWS_DEFAULT_REGION"));
    // These become parts of a URL or a header, where the library panics on other characters.
    if region
        .is_some_and(|r| r.is_empty() || !r.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b)))
    {
        return Err("the region must consist of letters, digits, '-' and '_'".to_owned());
    }
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN"] {
        if var(name).is_some_and(|value| !value.bytes().all(|b| b.is_ascii_graphic())) {
            return Err(format!("{name} must consist of printable ASCII characters"));
        }
    }
    let both = |a, b| var(a).zip(var(b));
    let mut settings = vec![(Key::Endpoint, endpoint), (Key::Region, region)];
    match config.credentials {
        CredentialSource::Env => {
            let (id, secret) = both("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
                .ok_or_else(|| missing("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"))?;
            settings.push((Key::AccessKeyId, Some(id)));
            settings.push((Key::SecretAccessKey, Some(secret)));
            settings.push((Key::Token, var("AWS_SESSION_TOKEN")));
        }
        CredentialSource::WorkloadIdentity => {
            if let Some((file, role)) = both("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN") {
                settings.push((Key::WebIdentityTokenFile, Some(file)));
                settings.push((Key::RoleArn, Some(role)));
                settings.push((Key::RoleSessionName, var("AWS_ROLE_SESSION_NAME")));
                settings.push((Key::StsEndpoint, var("AWS_ENDPOINT_URL_STS")));
            } else if let Some((uri, file)) =
                both("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
            {
                settings.push((Key::ContainerCredentialsFullUri, Some(uri)));
                settings.push((Key::ContainerAuthorizationTokenFile, Some(file)));
            } else {
                return Err(missing(
                    "AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE (IRSA), or AWS_CONTAINER_CREDENTIALS_FULL_URI and \
                     AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE (EKS Pod Identity)",
                ));
            }
        }
        CredentialSource::Instance => {
            settings.push((Key::MetadataEndpoint, var("AWS_EC2_METADATA_SERVICE_ENDPOINT")));
        }
    }
    // Without TLS the client must also work on a machine that has no CA certificates.
    let no_tls = is_plain_http(endpoint) && config.credentials == CredentialSource::Env;
    let options = client_options(config, endpoint, var("AWS_CA_BUNDLE").filter(|_| !no_tls))?;
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_retry(retry())
        .with_client_options(options.with_no_system_certificates(no_tls));
    for (key, value) in settings {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    if let Some(key) = &config.kms_key {
        StoreConfig::check_kms_key(key).map_err(|e| e.to_string())?;
        builder = builder.with_sse_kms_encryption(key);
    }
    if config.checksums == Checksums::Always {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let client = builder.clone().build().map_err(|e| e.to_string())?;
    let fallbacks = Fallbacks::new(builder.with_credentials(client.credentials().clone()), config.checksums);
    let store: Arc<dyn ObjectStore> = Arc::new(client);
    Ok((store, Some(fallbacks)))
}

/// The library takes only the key of a service account, and reports any other file by the first field that it lacks.
fn check_google_key(file: &str) -> Result<(), String> {
    const VARIABLE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
    let bytes = read_file(VARIABLE, Path::new(file))?;
    let text = String::from_utf8_lossy(&bytes);
    let kinds = [
        ("\"external_account", "a configuration for workload identity federation"),
        ("\"impersonated_service_account\"", "a configuration for impersonating a service account"),
        ("\"authorized_user\"", "the login of a user"),
    ];
    match kinds.into_iter().find(|(kind, _)| text.contains(*kind)) {
        Some((_, what)) if !text.contains("\"private_key\"") || text.contains("\"source_credentials\"") => {
            Err(format!(
                "{VARIABLE}: {file} is {what}, which is not supported; use the key file of a service account, or set \
             offload-credentials to instance on GKE and GCE"
            ))
        }
        _ => Ok(()),
    }
}

fn gcs(bucket: &str, config: &StoreConfig) -> Built {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_retry(retry())
        .with_client_options(client_options(config, config.endpoint.as_deref(), None)?);
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_base_url(endpoint);
    }
    match config.credentials {
        CredentialSource::Env => {
            let file = config.var("GOOGLE_APPLICATION_CREDENTIALS").ok_or_else(|| {
                missing("GOOGLE_APPLICATION_CREDENTIALS to the key file of a service account")
            })?;
            check_google_key(file)?;
            built(builder.with_service_account_path(file).build())
        }
        CredentialSource::WorkloadIdentity => {
            Err("GKE Workload Identity uses the metadata service: set offload-credentials to instance"
                .to_owned())
        }
        CredentialSource::Instance => {
            let login = std::env::var_os("HOME").map(|home| Path::new(&home).join(GCLOUD_LOGIN));
            if let Some(file) = login.filter(|file| file.exists()) {
                tracing::warn!(file = %file.display(), "gcloud's login is used for the bucket instead of the metadata service");
            }
            built(builder.build())
        }
    }
}

fn azure(container: &str, config: &StoreConfig) -> Built {
    use AzureConfigKey as Key;
    let var = |name| config.var(name);
    let account = var("AZURE_STORAGE_ACCOUNT_NAME").ok_or("AZURE_STORAGE_ACCOUNT_NAME is not set")?;
    let mut settings = vec![(Key::AccountName, Some(account)), (Key::Endpoint, config.endpoint.as_deref())];
    let credential_type = match config.credentials {
        CredentialSource::Env => {
            let key = var("AZURE_STORAGE_ACCOUNT_KEY").ok_or_else(|| missing("AZURE_STORAGE_ACCOUNT_KEY"))?;
            settings.push((Key::AccessKey, Some(key)));
            "access_key"
        }
        CredentialSource::WorkloadIdentity => {
            for (key, name) in [
                (Key::ClientId, "AZURE_CLIENT_ID"),
                (Key::AuthorityId, "AZURE_TENANT_ID"),
                (Key::FederatedTokenFile, "AZURE_FEDERATED_TOKEN_FILE"),
            ] {
                settings.push((key, Some(var(name).ok_or_else(|| missing(name))?)));
            }
            settings.push((Key::AuthorityHost, var("AZURE_AUTHORITY_HOST")));
            "workload_identity"
        }
        CredentialSource::Instance => {
            settings.push((Key::ClientId, var("AZURE_CLIENT_ID")));
            "managed_identity"
        }
    };
    settings.push((Key::CredentialType, Some(credential_type)));
    let mut builder = MicrosoftAzureBuilder::new()
        .with_container_name(container)
        .with_retry(retry())
        .with_client_options(client_options(config, config.endpoint.as_deref(), None)?);
    for (key, value) in settings {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    built(builder.build())
}
