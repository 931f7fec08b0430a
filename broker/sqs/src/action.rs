//! The names of the actions.

macro_rules! actions {
    ($($name:ident)*) => {
        /// An action of the SQS API, version 2012-11-05.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Action { $($name,)* }

        impl Action {
            pub(crate) const ALL: &[Self] = &[$(Self::$name,)*];

            pub(crate) fn parse(name: &str) -> Option<Self> {
                match name { $(stringify!($name) => Some(Self::$name),)* _ => None }
            }

            pub(crate) fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

actions! {
    SendMessage SendMessageBatch ReceiveMessage DeleteMessage DeleteMessageBatch
    ChangeMessageVisibility ChangeMessageVisibilityBatch
    CreateQueue DeleteQueue PurgeQueue GetQueueUrl ListQueues GetQueueAttributes SetQueueAttributes
    ListDeadLetterSourceQueues StartMessageMoveTask CancelMessageMoveTask ListMessageMoveTasks
    TagQueue UntagQueue ListQueueTags AddPermission RemovePermission
}

impl Action {
    /// Whether the quota of bytes out holds it back. A consumer over that quota must still be able to settle what it received.
    pub(crate) fn returns_data(self) -> bool {
        ["Receive", "Get", "List"].into_iter().any(|verb| self.name().starts_with(verb))
    }
}
