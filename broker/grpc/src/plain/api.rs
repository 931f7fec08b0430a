//! The methods that are served as JSON, and the mapping of their messages. Both come from the descriptors.

use std::{collections::HashMap, error::Error, sync::LazyLock};

use prost::Message;
use prost_types::FileDescriptorSet;
use tidemill_broker_core::{RequestError, api::json_mapping};
use tidemill_proto::DESCRIPTORS;
use tidemill_schema::JsonMapping;

const PACKAGE: &str = "tidemill.v1";
/// The services whose unary methods are all served.
const SERVICES: [&str; 4] = ["Messages", "Queues", "Exchanges", "Transactions"];
/// What applications need of the other services.
const METHODS: [&str; 4] = ["Admin/CreateTopic", "Admin/DeleteTopic", "Metadata/Describe", "Users/WhoAmI"];

/// It is built by the first plain request, so that other brokers do not pay for it.
static API: LazyLock<Result<Api, String>> = LazyLock::new(|| Api::load().map_err(|error| error.to_string()));

pub(super) struct Api {
    /// By their path, such as `/tidemill.v1.Queues/Send`.
    methods: HashMap<String, Method>,
    pub(super) mapping: &'static JsonMapping,
}

/// A unary method, with the full names of its messages.
pub(super) struct Method {
    pub(super) path: String,
    pub(super) request: String,
    pub(super) response: String,
}

impl Api {
    pub(super) fn get() -> Result<&'static Self, RequestError> {
        API.as_ref().map_err(|why| RequestError::internal("load the descriptors", why))
    }

    pub(super) fn method(&self, path: &str) -> Option<&Method> {
        self.methods.get(path)
    }

    fn load() -> Result<Self, Box<dyn Error>> {
        let mut files = FileDescriptorSet::decode(DESCRIPTORS)?;
        files.file.retain(|file| file.package() == PACKAGE);
        let mut methods = HashMap::new();
        for file in &files.file {
            for service in &file.service {
                for method in &service.method {
                    let name = format!("{}/{}", service.name(), method.name());
                    let is_listed = SERVICES.contains(&service.name()) || METHODS.contains(&name.as_str());
                    if is_listed && !method.client_streaming() && !method.server_streaming() {
                        let path = format!("/{PACKAGE}.{name}");
                        let request = method.input_type().trim_start_matches('.').to_owned();
                        let response = method.output_type().trim_start_matches('.').to_owned();
                        methods.insert(path.clone(), Method { path, request, response });
                    }
                }
            }
        }
        Ok(Self { methods, mapping: json_mapping()? })
    }
}
