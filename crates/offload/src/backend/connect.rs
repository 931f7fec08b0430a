//! Builds the client for a location. No request is sent.
//!
//! `object_store` asks the machine's metadata service whenever it is given no credentials. Each function here therefore passes on
//! only the variables of the configured source, and fails if they are missing.

use std::{path::Path, sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, ClientOptions, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::GoogleCloudStorageBuilder,
    local::LocalFileSystem,
};

use super::{Backend, adapter::Adapter};
use crate::{
    CredentialSource, Location, StoreConfig, StoreError,
    location::{Place, Service},
};

/// Allows a part of 16 MiB at 140 kB/s. Reads have a shorter limit of their own.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Connects to a location. With `create`, a missing folder is created.
pub(crate) fn connect(
    location: &Location,
    config: &StoreConfig,
    create: bool,
) -> Result<Arc<dyn Backend>, StoreError> {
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
    let store = store.map_err(|why| StoreError::Config(format!("cannot use {location}: {why}")))?;
    Ok(Arc::new(Adapter::new(store, prefix)))
}

type Built = Result<Arc<dyn ObjectStore>, String>;

fn built(store: object_store::Result<impl ObjectStore>) -> Built {
    Ok(Arc::new(store.map_err(|e| e.to_string())?))
}

/// Callers retry too, so a failure is reported within seconds.
fn retry() -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries: 3, retry_timeout: Duration::from_secs(15) }
}

fn client_options(endpoint: Option<&str>) -> Result<ClientOptions, String> {
    endpoint.map(StoreConfig::check_endpoint).transpose().map_err(|e| e.to_string())?;
    Ok(ClientOptions::new().with_timeout(REQUEST_TIMEOUT).with_allow_http(is_plain_http(endpoint)))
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
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_retry(retry())
        .with_client_options(client_options(endpoint)?.with_no_system_certificates(no_tls));
    for (key, value) in settings {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    built(builder.build())
}

fn gcs(bucket: &str, config: &StoreConfig) -> Built {
    let mut builder = GoogleCloudStorageBuilder::new()
        .with_bucket_name(bucket)
        .with_retry(retry())
        .with_client_options(client_options(config.endpoint.as_deref())?);
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_base_url(endpoint);
    }
    match config.credentials {
        CredentialSource::Env => {
            let file = config.var("GOOGLE_APPLICATION_CREDENTIALS").ok_or_else(|| {
                missing("GOOGLE_APPLICATION_CREDENTIALS to the key file of a service account")
            })?;
            built(builder.with_service_account_path(file).build())
        }
        CredentialSource::WorkloadIdentity => {
            Err("GKE Workload Identity uses the metadata service: set offload-credentials to instance"
                .to_owned())
        }
        CredentialSource::Instance => built(builder.build()),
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
        .with_client_options(client_options(config.endpoint.as_deref())?);
    for (key, value) in settings {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    built(builder.build())
}
