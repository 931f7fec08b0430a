//! Copying schemas from another registry.

use futures::future::BoxFuture;
use tidemill_proto::v1;

use crate::{Client, ClientError};

impl Client {
    /// Stores versions with the ids that they have in another registry. What cannot be copied is listed in the response.
    pub fn import_schemas(
        &self,
        request: v1::ImportSchemasRequest,
    ) -> BoxFuture<'_, Result<v1::ImportSchemasResponse, ClientError>> {
        Box::pin(async move {
            let request = &request;
            self.call_any("import schemas", |call| async move {
                call.schema_import().import_schemas(request.clone()).await
            })
            .await
        })
    }
}
