//! The schema registry.

use tidemill_proto::v1;

use crate::{
    Client,
    call::{Reply, rpc},
    epoch::Epoch,
};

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
        self.client.call_patiently(what, rpc!(self.epoch, schemas.apply_schema(request)))
    }

    /// Finds the version of a subject that has a definition.
    pub fn look_up(&self, request: v1::LookUpSchemaRequest) -> Reply<'_, v1::SchemaVersion> {
        let what = format!("search subject {:?}", request.subject);
        self.client.call_patiently(what, rpc!(self.epoch, schemas.look_up_schema(request)))
    }

    /// Returns a definition's incompatibilities with a subject.
    pub fn check(&self, request: v1::CheckSchemaRequest) -> Reply<'_, Vec<v1::SchemaFinding>> {
        let what = format!("check subject {:?}", request.subject);
        let response = self.client.call_patiently(what, rpc!(self.epoch, schemas.check_schema(request)));
        Box::pin(async move { Ok(response.await?.findings) })
    }

    /// A schema with its direct and indirect references.
    pub fn get(&self, request: v1::GetSchemaRequest) -> Reply<'_, v1::GetSchemaResponse> {
        self.client.call_patiently("get a schema", rpc!(self.epoch, schemas.get_schema(request)))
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
                let list = rpc!(self.epoch, schemas.list_schemas(request.clone()));
                let page = self.client.call_patiently("list schemas", list).await?;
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
                let list = rpc!(self.epoch, schemas.list_subjects(request.clone()));
                let page = self.client.call_patiently("list subjects", list).await?;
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
        self.client.call_patiently(what, rpc!(self.epoch, schemas.describe_subject(request)))
    }

    /// Changes one setting of a subject, or a global one.
    pub fn configure(&self, request: v1::ConfigureSubjectRequest) -> Reply<'_, ()> {
        let what = match request.subject.as_str() {
            "" => "change the global schema settings".to_owned(),
            subject => format!("configure subject {subject:?}"),
        };
        let response = self.client.call_patiently(what, rpc!(self.epoch, schemas.configure_subject(request)));
        Box::pin(async move { response.await.map(drop) })
    }

    /// Deletes a subject or one version, and returns the deleted versions.
    pub fn delete(&self, request: v1::DeleteSubjectRequest) -> Reply<'_, Vec<u32>> {
        let what = format!("delete from subject {:?}", request.subject);
        let response = self.client.call_patiently(what, rpc!(self.epoch, schemas.delete_subject(request)));
        Box::pin(async move { Ok(response.await?.versions) })
    }

    /// Removes a claim, and returns whether `claim_uid` held it.
    pub fn release(&self, subject: &str, claim_uid: &str) -> Reply<'_, bool> {
        let request =
            v1::ReleaseSubjectRequest { subject: subject.to_owned(), claim_uid: claim_uid.to_owned() };
        let what = format!("release subject {:?}", request.subject);
        let response = self.client.call_patiently(what, rpc!(self.epoch, schemas.release_subject(request)));
        Box::pin(async move { Ok(response.await?.released) })
    }

    /// Removes a permanently deleted schema. Records that have its id become unreadable.
    pub fn erase(&self, id: u32) -> Reply<'_, ()> {
        let request = v1::EraseSchemaRequest { id };
        let what = format!("erase schema {id}");
        let response = self.client.call_patiently(what, rpc!(self.epoch, schemas.erase_schema(request)));
        Box::pin(async move { response.await.map(drop) })
    }

    /// For each topic, a sentence for each subject or message that its `schema.*` settings name and the registry lacks.
    pub fn check_topics(&self, topics: Vec<String>) -> Reply<'_, Vec<Vec<String>>> {
        let (what, request) = ("check the schemas of topics", v1::CheckTopicSchemasRequest { topics });
        let response =
            self.client.call_patiently(what, rpc!(self.epoch, schemas.check_topic_schemas(request)));
        Box::pin(async move { Ok(response.await?.topics.into_iter().map(|topic| topic.problems).collect()) })
    }
}
