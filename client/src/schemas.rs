//! The schema registry.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_proto::v1::{self, schemas_client::SchemasClient};
use tonic::{Request, Response, Status};

use crate::{Client, ClientError, connection::Connection, epoch::Epoch};

type Reply<'a, T> = BoxFuture<'a, Result<T, ClientError>>;

/// Registers and reads schemas, on any broker. Each method retries within the client's timeout, and returns the broker's error or
/// `DEADLINE_EXCEEDED` otherwise. What does not exist gives the subcode `UNKNOWN_SUBJECT` or `UNKNOWN_SCHEMA`.
///
/// After a retry, a change can report that there was nothing to do, although this call made it.
#[derive(Clone, Debug)]
pub struct Schemas {
    client: Client,
    epoch: Epoch,
}

impl Client {
    /// The schema registry.
    #[must_use]
    pub fn schemas(&self) -> Schemas {
        Schemas { client: self.clone(), epoch: Epoch::default() }
    }
}

impl Schemas {
    /// Makes every change fail with `STALE_OPERATOR_EPOCH` once another operator has acquired a later epoch.
    #[must_use]
    pub fn with_operator_epoch(mut self, epoch: u64) -> Self {
        self.epoch = Epoch(Some(epoch));
        self
    }

    /// Registers a definition, and sets the subject's level and claim. If the response has `findings`, nothing was changed.
    pub fn apply(&self, request: v1::ApplySchemaRequest) -> Reply<'_, v1::ApplySchemaResponse> {
        let what = format!("apply subject {:?}", request.subject);
        Box::pin(async move {
            self.call(&what, request, |mut stub, r| async move { stub.apply_schema(r).await }).await
        })
    }

    /// Finds the version of a subject that has a definition.
    pub fn look_up(&self, request: v1::LookUpSchemaRequest) -> Reply<'_, v1::SchemaVersion> {
        let what = format!("search subject {:?}", request.subject);
        Box::pin(async move {
            self.call(&what, request, |mut stub, r| async move { stub.look_up_schema(r).await }).await
        })
    }

    /// Returns a definition's incompatibilities with a subject.
    pub fn check(&self, request: v1::CheckSchemaRequest) -> Reply<'_, Vec<v1::SchemaFinding>> {
        let what = format!("check subject {:?}", request.subject);
        Box::pin(async move {
            self.call(&what, request, |mut stub, r| async move { stub.check_schema(r).await })
                .await
                .map(|response| response.findings)
        })
    }

    /// A schema with its direct and indirect references.
    pub fn get(&self, request: v1::GetSchemaRequest) -> Reply<'_, v1::GetSchemaResponse> {
        Box::pin(self.call("get a schema", request, |mut stub, r| async move { stub.get_schema(r).await }))
    }

    /// The schema with this id, even if it is deleted.
    pub fn by_id(&self, id: u32) -> Reply<'_, v1::GetSchemaResponse> {
        self.get(v1::GetSchemaRequest { id, ..Default::default() })
    }

    /// The schema with this GUID, even if it is deleted.
    pub fn by_guid(&self, guid: [u8; 16]) -> Reply<'_, v1::GetSchemaResponse> {
        let guid = format!("{:032x}", u128::from_be_bytes(guid));
        self.get(v1::GetSchemaRequest { guid, ..Default::default() })
    }

    /// A version of a subject. 0 selects the current one.
    pub fn version(&self, subject: &str, version: u32) -> Reply<'_, v1::GetSchemaResponse> {
        self.get(v1::GetSchemaRequest { subject: subject.to_owned(), version, ..Default::default() })
    }

    /// The versions of all pages, in order of subject and number.
    pub fn versions(&self, mut request: v1::ListSchemasRequest) -> Reply<'_, Vec<v1::SchemaVersion>> {
        Box::pin(async move {
            let mut all = Vec::new();
            loop {
                let page =
                    self.call("list schemas", request.clone(), |mut stub, r| async move {
                        stub.list_schemas(r).await
                    })
                    .await?;
                all.extend(page.schemas);
                if page.next_page_token.is_empty() {
                    return Ok(all);
                }
                request.page_token = page.next_page_token;
            }
        })
    }

    /// The subjects with a prefix, in order of name.
    pub fn subjects(&self, prefix: &str, include_deleted: bool) -> Reply<'_, Vec<v1::Subject>> {
        let mut request =
            v1::ListSubjectsRequest { prefix: prefix.to_owned(), include_deleted, ..Default::default() };
        Box::pin(async move {
            let mut all = Vec::new();
            loop {
                let page = self
                    .call("list subjects", request.clone(), |mut stub, r| async move {
                        stub.list_subjects(r).await
                    })
                    .await?;
                all.extend(page.subjects);
                if page.next_page_token.is_empty() {
                    return Ok(all);
                }
                request.page_token = page.next_page_token;
            }
        })
    }

    /// The settings and claim of a subject, which need not exist. The empty name gives the global settings.
    pub fn describe(&self, subject: &str) -> Reply<'_, v1::Subject> {
        let request = v1::DescribeSubjectRequest { subject: subject.to_owned() };
        let what = format!("describe subject {:?}", request.subject);
        Box::pin(async move {
            self.call(&what, request, |mut stub, r| async move { stub.describe_subject(r).await }).await
        })
    }

    /// Changes one setting of a subject, or a global one.
    pub fn configure(&self, request: v1::ConfigureSubjectRequest) -> Reply<'_, ()> {
        let what = match request.subject.as_str() {
            "" => "change the global schema settings".to_owned(),
            subject => format!("configure subject {subject:?}"),
        };
        Box::pin(async move {
            self.call(&what, request, |mut stub, r| async move { stub.configure_subject(r).await })
                .await
                .map(drop)
        })
    }

    /// Deletes a subject or one version, and returns the deleted versions.
    pub fn delete(&self, request: v1::DeleteSubjectRequest) -> Reply<'_, Vec<u32>> {
        let what = format!("delete from subject {:?}", request.subject);
        Box::pin(async move {
            self.call(&what, request, |mut stub, r| async move { stub.delete_subject(r).await })
                .await
                .map(|response| response.versions)
        })
    }

    /// Removes a claim, and returns whether `claim_uid` held it.
    pub fn release(&self, subject: &str, claim_uid: &str) -> Reply<'_, bool> {
        let request =
            v1::ReleaseSubjectRequest { subject: subject.to_owned(), claim_uid: claim_uid.to_owned() };
        let what = format!("release subject {:?}", request.subject);
        Box::pin(async move {
            self.call(&what, request, |mut stub, r| async move { stub.release_subject(r).await })
                .await
                .map(|response| response.released)
        })
    }

    /// Removes a permanently deleted schema. Records that have its id become unreadable.
    pub fn erase(&self, id: u32) -> Reply<'_, ()> {
        let request = v1::EraseSchemaRequest { id };
        let what = format!("erase schema {id}");
        Box::pin(async move {
            self.call(&what, request, |mut stub, r| async move { stub.erase_schema(r).await }).await.map(drop)
        })
    }

    /// For each topic, a sentence for each subject or message that its `schema.*` settings name and the registry lacks.
    pub fn check_topics(&self, topics: Vec<String>) -> Reply<'_, Vec<Vec<String>>> {
        let (what, request) = ("check the schemas of topics", v1::CheckTopicSchemasRequest { topics });
        Box::pin(async move {
            self.call(what, request, |mut stub, r| async move { stub.check_topic_schemas(r).await })
                .await
                .map(|response| response.topics.into_iter().map(|topic| topic.problems).collect())
        })
    }

    pub(crate) async fn call<
        Q: Clone + Sync,
        R: Send + 'static,
        A: Future<Output = Result<Response<R>, Status>> + Send,
    >(
        &self,
        what: &str,
        request: Q,
        method: impl Fn(SchemasClient<Connection>, Request<Q>) -> A + Sync,
    ) -> Result<R, ClientError> {
        self.client
            .call_any_patiently(what, Duration::ZERO, |call| {
                method(call.schemas(), self.epoch.request(&call, request.clone()))
            })
            .await
    }
}
