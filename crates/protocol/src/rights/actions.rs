//! The table of rights.

use super::OperatorRole;

/// Where an operator needs its role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleScope {
    /// In the workspace of the request.
    Workspace,
    /// In any workspace. The result leaves out the others.
    AnyWorkspace,
    /// In all workspaces, also in future ones.
    AllWorkspaces,
}

/// The clients of a workspace that may act on their own data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnData {
    /// None of them.
    NoClient,
    /// The consumer that the request names.
    NamedConsumer,
    /// Each consumer.
    Consumers,
    /// Each producer.
    Producers,
    /// Each producer and each consumer.
    AllClients,
}

/// An [`Action`] as a type. A handle of the core has the right that was checked in its type, so that it
/// offers only the operations which that right allows.
pub trait Right: Copy + Default + Send + Sync + 'static {
    /// The same as a value.
    const ACTION: Action;
}

macro_rules! actions {
    ($($(#[$doc:meta])* $action:ident: $role:ident in $scope:ident, $own:ident;)*) => {
        /// What a route, a page or an operation needs the right for.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Action {
            $($(#[$doc])* $action,)*
        }

        impl Action {
            /// The role that an operator needs, where it needs it, and the clients that need none.
            #[must_use]
            pub fn requirement(self) -> (OperatorRole, RoleScope, OwnData) {
                match self {
                    $(Self::$action => (OperatorRole::$role, RoleScope::$scope, OwnData::$own),)*
                }
            }
        }

        $(
            $(#[$doc])*
            #[derive(Debug, Clone, Copy, Default)]
            pub struct $action;

            impl Right for $action {
                const ACTION: Action = Action::$action;
            }
        )*
    };
}

actions! {
    /// See one's own account and workspaces.
    ViewAccount: Viewer in AnyWorkspace, NoClient;
    /// See a workspace's clients, health and stories, without content.
    ViewWorkspace: Viewer in Workspace, NoClient;
    /// See a consumer's settings, counts, reasons and push attempts.
    ViewQueue: Viewer in Workspace, NamedConsumer;
    /// See jobs.
    ViewJobs: Viewer in Workspace, Consumers;
    /// See what was accepted and refused.
    ViewActivity: Viewer in Workspace, Producers;
    /// See where a message is.
    TraceMessage: Viewer in Workspace, AllClients;
    /// Read a message.
    ReadMessage: Reader in Workspace, AllClients;
    /// Read a consumer's messages and the answers of its endpoint.
    ReadQueue: Reader in Workspace, NamedConsumer;
    /// Read headlines, snapshots and differences, and list the archive.
    ReadStory: Reader in Workspace, NoClient;
    /// Validate a message as a producer.
    TryMessage: Reader in Workspace, Producers;
    /// Replay, redrive, make a message a dead letter, and test or retry a push.
    Redeliver: Operator in Workspace, NamedConsumer;
    /// Cancel a job.
    CancelJob: Operator in Workspace, Consumers;
    /// Pause, resume and purge a queue, and delete its dead letters.
    ControlQueue: Operator in Workspace, NoClient;
    /// Reset a story, or hand it over.
    RepairStory: Operator in Workspace, NoClient;
    /// Erase a story, or free the id of an erased one.
    EraseStory: Admin in Workspace, NoClient;
    /// Change a workspace and its clients, and see their secrets.
    ManageWorkspace: Admin in Workspace, NoClient;
    /// Read the metrics, which name every workspace and client.
    ViewMetrics: Viewer in AllWorkspaces, NoClient;
    /// Read the audit and the limits of the bus.
    AuditBus: Admin in AnyWorkspace, NoClient;
    /// Manage operators and sessions, create or delete workspaces, and resume the bus.
    ManageBus: Admin in AllWorkspaces, NoClient;
}
