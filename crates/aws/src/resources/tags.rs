//! The tags of the topics, queues and alarms that the bus creates: those of the stack, and whose
//! resource it is.
//!
//! They are part of the call that creates a resource, since an organisation may deny one without.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};
use storybus_core::ports::StoreError;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use crate::Aws;
use crate::call::Failed;

pub(crate) const WORKSPACE: &str = "storybus:workspace";
pub(crate) const CONSUMER: &str = "storybus:consumer";
/// A resource can have 50 tags, and two are the bus's own.
const MOST_OF_STACK: usize = 48;

/// Values by their keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tags(pub(crate) BTreeMap<String, String>);

/// The tags of the stack. They are read from its secret, to which CloudFormation copies them: the
/// tables may belong to no stack, and queues are reported to miss a change.
pub(crate) async fn of_stack(aws: &Aws) -> Result<Tags, StoreError> {
    let secrets = aws.secrets();
    let tags = aws
        .caller
        .read(|| async {
            let describe = secrets.describe_secret().secret_id(&aws.config.signing_keys);
            match describe.send().await.map_err(Failed::from) {
                Err(failed) if failed.is_absent() => Ok(None),
                described => Ok(described?.tags),
            }
        })
        .await?;
    let tags: BTreeMap<String, String> = tags
        .into_iter()
        .flatten()
        .filter_map(|tag| Some((tag.key?, tag.value.unwrap_or_default())))
        // Only AWS itself may set keys that begin with `aws:`.
        .filter(|(key, _)| !key.starts_with("aws:") && key != WORKSPACE && key != CONSUMER)
        .collect();
    Ok(Tags(tags.into_iter().take(MOST_OF_STACK).collect()))
}

impl Tags {
    /// These, for the topic of a workspace.
    pub(crate) fn of_workspace(&self, workspace: &WorkspaceId) -> Self {
        let mut tags = self.clone();
        tags.0.insert(WORKSPACE.to_owned(), workspace.to_string());
        tags
    }

    /// These, for the queues and alarms of a consumer.
    pub(crate) fn of_consumer(&self, workspace: &WorkspaceId, consumer: &ConnectionId) -> Self {
        let mut tags = self.of_workspace(workspace);
        tags.0.insert(CONSUMER.to_owned(), consumer.to_string());
        tags
    }

    pub(crate) fn for_sqs(&self) -> Option<HashMap<String, String>> {
        Some(self.0.clone().into_iter().collect())
    }

    pub(crate) fn for_sns(&self) -> Option<Vec<aws_sdk_sns::types::Tag>> {
        let tag = aws_sdk_sns::types::Tag::builder;
        self.0
            .iter()
            .map(|(key, value)| tag().key(key).value(value).build().ok())
            .collect()
    }

    pub(crate) fn for_cloudwatch(&self) -> Option<Vec<aws_sdk_cloudwatch::types::Tag>> {
        let tag = aws_sdk_cloudwatch::types::Tag::builder;
        Some(
            self.0
                .iter()
                .map(|(key, value)| tag().key(key).value(value).build())
                .collect(),
        )
    }
}
