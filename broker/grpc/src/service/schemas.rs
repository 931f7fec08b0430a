//! `Schemas`: the schema registry through any broker.

use futures::future::BoxFuture;
use prost::Message;
use tidemill_broker_core::{
    Broker, BrokerSlot, RequestContext, RequestError, ResponseCharge,
    api::schemas::{Refusal, Registered, RegistryError, SchemaId, WhichVersion},
};
use tidemill_proto::v1::{self, schemas_server::Schemas};
use tonic::{Request, Response};

use super::dispatch::{Reply, call_admin};
use crate::{
    charged::Charges,
    convert::{optional, schemas},
};

/// An estimate of a version's encoding, besides its subject and schema.
const VERSION_BYTES: usize = 64;

/// The service.
pub(crate) struct SchemasService(pub(crate) BrokerSlot);

fn bytes(one: &Registered) -> usize {
    VERSION_BYTES + one.version.key.subject.len() + one.record.content.bytes()
}

fn reserve<'a>(
    broker: &'a Broker,
    ctx: &'a RequestContext,
    bytes: usize,
) -> BoxFuture<'a, Result<ResponseCharge, RequestError>> {
    Box::pin(broker.memory().reserve_response(ctx, bytes))
}

/// Keeps the charge until the message is sent.
fn charged<T>(response: Response<(T, ResponseCharge)>) -> Response<T> {
    let (message, charge) = response.into_inner();
    let mut response = Response::new(message);
    response.extensions_mut().get_or_insert_default::<Charges>().add(charge);
    response
}

#[tonic::async_trait]
impl Schemas for SchemasService {
    async fn apply_schema(&self, request: Request<v1::ApplySchemaRequest>) -> Reply<v1::ApplySchemaResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let response = broker.schemas().apply(&ctx, &schemas::spec(r)?).await?;
            // The change is made, so the response cannot be refused.
            let mut charge = reserve(broker, &ctx, 0).await?;
            charge.set(response.encoded_len());
            Ok((response, charge))
        })
        .await
        .map(charged)
    }

    async fn look_up_schema(&self, request: Request<v1::LookUpSchemaRequest>) -> Reply<v1::SchemaVersion> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let content = schemas::content(r.definition)?;
            let found = broker.schemas().look_up(&ctx, &r.subject, &content, r.include_deleted).await?;
            let charge = reserve(broker, &ctx, bytes(&found)).await?;
            Ok((found.message(true), charge))
        })
        .await
        .map(charged)
    }

    async fn check_schema(&self, request: Request<v1::CheckSchemaRequest>) -> Reply<v1::CheckSchemaResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let (content, level) = (schemas::content(r.definition)?, schemas::level(r.compatibility)?);
            let pending = schemas::pending(r.pending)?;
            let against = optional(r.version).map(WhichVersion::Number);
            let findings =
                broker.schemas().check(&ctx, &r.subject, &content, &pending, against, level).await?;
            Ok(v1::CheckSchemaResponse { findings: findings.into_iter().map(Into::into).collect() })
        })
        .await
    }

    async fn get_schema(&self, request: Request<v1::GetSchemaRequest>) -> Reply<v1::GetSchemaResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let version = optional(r.version).map_or(WhichVersion::Current, WhichVersion::Number);
            let found = match schemas::which_schema(&r)? {
                Some(which) => broker.schemas().schema(&ctx, which).await?,
                None => broker.schemas().version(&ctx, &r.subject, version, r.include_deleted).await?,
            };
            let used = broker.schemas().dependencies(&ctx, &found.record)?;
            let used_bytes: usize =
                used.iter().map(|(name, record)| name.len() + record.content.text.len()).sum();
            let charge = reserve(broker, &ctx, bytes(&found) + used_bytes).await?;
            let dependencies = used
                .into_iter()
                .map(|(name, record)| v1::SchemaDependency { name, text: record.content.text.clone() })
                .collect();
            Ok((v1::GetSchemaResponse { schema: Some(found.message(true)), dependencies }, charge))
        })
        .await
        .map(charged)
    }

    async fn list_schemas(&self, request: Request<v1::ListSchemasRequest>) -> Reply<v1::ListSchemasResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let with_text = r.include_text;
            let page = broker.schemas().version_page(&ctx, &schemas::version_query(r)?).await?;
            let charge = reserve(broker, &ctx, page.items.iter().map(bytes).sum()).await?;
            let schemas = page.items.iter().map(|one| one.message(with_text)).collect();
            Ok((v1::ListSchemasResponse { schemas, next_page_token: schemas::page_token(page.next) }, charge))
        })
        .await
        .map(charged)
    }

    async fn list_subjects(
        &self,
        request: Request<v1::ListSubjectsRequest>,
    ) -> Reply<v1::ListSubjectsResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let query = schemas::page_query(r.prefix, r.include_deleted, r.page_size, &r.page_token)?;
            let page = broker.schemas().subject_page(&ctx, &query).await?;
            let response = v1::ListSubjectsResponse {
                subjects: page.items,
                next_page_token: schemas::page_token(page.next),
            };
            let charge = reserve(broker, &ctx, response.encoded_len()).await?;
            Ok((response, charge))
        })
        .await
        .map(charged)
    }

    async fn describe_subject(&self, request: Request<v1::DescribeSubjectRequest>) -> Reply<v1::Subject> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            Ok(broker.schemas().subject(&ctx, optional(r.subject.as_str())).await?.0)
        })
        .await
    }

    async fn configure_subject(
        &self,
        request: Request<v1::ConfigureSubjectRequest>,
    ) -> Reply<v1::ConfigureSubjectResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.schemas().configure(&ctx, optional(r.subject.as_str()), schemas::setting(&r)?).await?;
            Ok(v1::ConfigureSubjectResponse {})
        })
        .await
    }

    async fn delete_subject(
        &self,
        request: Request<v1::DeleteSubjectRequest>,
    ) -> Reply<v1::DeleteSubjectResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let (which, uid) = (r.version.map(WhichVersion::Number), optional(r.claim_uid.as_str()));
            let versions = match broker.schemas().delete(&ctx, &r.subject, which, r.permanent, uid).await {
                // A client repeats a request whose response was lost.
                Err(RegistryError::Refused(Refusal::SubjectDeleted | Refusal::VersionDeleted, _)) => {
                    Vec::new()
                }
                deleted => deleted?,
            };
            Ok(v1::DeleteSubjectResponse { versions })
        })
        .await
    }

    async fn release_subject(
        &self,
        request: Request<v1::ReleaseSubjectRequest>,
    ) -> Reply<v1::ReleaseSubjectResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let released = broker.schemas().release(&ctx, &r.subject, &r.claim_uid).await?;
            Ok(v1::ReleaseSubjectResponse { released })
        })
        .await
    }

    async fn check_topic_schemas(
        &self,
        request: Request<v1::CheckTopicSchemasRequest>,
    ) -> Reply<v1::CheckTopicSchemasResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let all = broker.schemas().check_topics(&ctx, &r.topics).await?;
            Ok(v1::CheckTopicSchemasResponse {
                topics: all.into_iter().map(|problems| v1::TopicSchemaProblems { problems }).collect(),
            })
        })
        .await
    }

    async fn erase_schema(&self, request: Request<v1::EraseSchemaRequest>) -> Reply<v1::EraseSchemaResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.schemas().erase(&ctx, SchemaId(r.id)).await?;
            Ok(v1::EraseSchemaResponse {})
        })
        .await
    }
}
