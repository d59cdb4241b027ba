//! The clients' secrets, and access to the console.

use super::{List, NoMembers};
use crate::admin;

endpoints! {
    /// Create a second secret for a producer, to change it without an outage
    ///
    /// At most two secrets are live. Give the client the new one, then delete the old one.
    ProducerSecretCreate: POST InProducer "/secrets" needs ManageWorkspace {
        request: NoMembers,
        answer: admin::IssuedSecret,
        status: 201,
        returns: "The only time it is shown.",
        tag: "secrets",
        refusals: &[(409, "SecretLimit")],
    }

    /// The live secrets of a producer, oldest first; never what they are
    ///
    /// Their ids and when they were created.
    ProducerSecretList: GET InProducer "/secrets" needs ManageWorkspace {
        answer: List<admin::Secret>,
        entries: "secrets",
        returns: "At most two.",
        tag: "secrets",
    }

    /// Delete a secret of a producer
    ///
    /// The tokens that it got with this secret end too.
    ProducerSecretDelete: DELETE InProducer "/secrets/{secret}" needs ManageWorkspace {
        answer: (),
        status: 204,
        tag: "secrets",
        refusals: &[(404, "ProducerSecretNotFound")],
    }

    /// Create a second secret for a consumer, to change it without an outage
    ///
    /// At most two secrets are live. Give the client the new one, then delete the old one.
    ConsumerSecretCreate: POST InQueue "/secrets" needs ManageWorkspace {
        request: NoMembers,
        answer: admin::IssuedSecret,
        status: 201,
        returns: "The only time it is shown.",
        tag: "secrets",
        refusals: &[(409, "SecretLimit")],
    }

    /// The live secrets of a consumer, oldest first; never what they are
    ///
    /// Their ids and when they were created.
    ConsumerSecretList: GET InQueue "/secrets" needs ManageWorkspace {
        answer: List<admin::Secret>,
        entries: "secrets",
        returns: "At most two.",
        tag: "secrets",
    }

    /// Delete a secret of a consumer
    ///
    /// The tokens that it got with this secret end too.
    ConsumerSecretDelete: DELETE InQueue "/secrets/{secret}" needs ManageWorkspace {
        answer: (),
        status: 204,
        tag: "secrets",
        refusals: &[(404, "ConsumerSecretNotFound")],
    }

    /// Create a second secret for an operator, to change it without an outage
    ///
    /// At most two secrets are live. Give the client the new one, then delete the old one.
    OperatorSecretCreate: POST InOperator "/secrets" needs ManageBus {
        request: NoMembers,
        answer: admin::IssuedSecret,
        status: 201,
        returns: "The only time it is shown.",
        tag: "secrets",
        refusals: &[(409, "SecretLimit")],
    }

    /// The live secrets of an operator, oldest first; never what they are
    ///
    /// Their ids and when they were created.
    OperatorSecretList: GET InOperator "/secrets" needs ManageBus {
        answer: List<admin::Secret>,
        entries: "secrets",
        returns: "At most two.",
        tag: "secrets",
    }

    /// Delete a secret of an operator
    ///
    /// The tokens that it got with this secret end too.
    OperatorSecretDelete: DELETE InOperator "/secrets/{secret}" needs ManageBus {
        answer: (),
        status: 204,
        tag: "secrets",
        refusals: &[(404, "OperatorSecretNotFound")],
    }

    /// A ticket for the web console
    ///
    /// It signs the calling operator in, once. The session ends when the operator loses the secret or AWS
    /// role that the token came from. The answer is 401 if that has happened already, or if the token does
    /// not name one.
    TicketCreate: POST InBus "/tickets" needs ViewAccount {
        request: NoMembers,
        answer: admin::Ticket,
        status: 201,
        returns: "A ticket for the web console.",
        tag: "secrets",
    }

    /// Sign everyone out of the web console
    ///
    /// It ends every session and voids every ticket. Access tokens stay valid.
    SessionsDelete: DELETE InBus "/sessions" needs ManageBus {
        answer: (),
        status: 204,
        tag: "secrets",
    }
}
