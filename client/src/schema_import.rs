//! Copying schemas from another registry.

use tidemill_proto::v1;

use crate::{Client, call::Reply};

impl Client {
    /// Stores versions with the ids that they have in another registry. What cannot be copied is listed in the response.
    pub fn import_schemas(&self, request: v1::ImportSchemasRequest) -> Reply<'_, v1::ImportSchemasResponse> {
        self.call_any("import schemas", move |call| {
            let request = request.clone();
            async move { call.schema_import().import_schemas(request).await }
        })
    }
}
