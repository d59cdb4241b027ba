//! Producers, consumers and operators.

use super::{ClientPageQuery, List};
use crate::admin;

endpoints! {
    /// Create a producer
    ///
    /// The answer has the client id and the first secret, which is never shown again.
    ProducerCreate: POST InWorkspace "/producers" needs ManageWorkspace {
        request: admin::ProducerMembers,
        answer: admin::Issued<admin::Producer>,
        status: 201,
        returns: "Made, with its first secret: the only time it is shown.",
        tag: "producers",
        refusals: &[(409, "SystemIdTaken")],
    }

    /// The producers, in the order of their ids
    ///
    /// In pages: pass `next` as `after` to get the next one.
    ProducerList: GET InWorkspace "/producers" needs ViewWorkspace {
        query: ClientPageQuery,
        answer: List<admin::Producer>,
        entries: "producers",
        returns: "A page.",
        tag: "producers",
    }

    /// One producer
    ///
    /// What it may publish, and its rate. Secrets are not shown.
    ProducerGet: GET InProducer "" needs ViewWorkspace {
        answer: admin::Producer,
        returns: "It.",
        tag: "producers",
    }

    /// Change a producer
    ///
    /// Members that are left out keep their value. A disabled producer can no longer publish.
    ProducerUpdate: PATCH InProducer "" needs ManageWorkspace {
        request: admin::ProducerMembers,
        answer: admin::Producer,
        returns: "As it is now.",
        tag: "producers",
        refusals: &[(409, "SystemIdTaken")],
    }

    /// Delete a producer
    ///
    /// It can no longer log in or publish.
    ProducerDelete: DELETE InProducer "" needs ManageWorkspace {
        answer: (),
        status: 204,
        tag: "producers",
    }

    /// Create a consumer
    ///
    /// The answer has the client id and the first secret, which is never shown again. The queue receives what
    /// is published from now on.
    ConsumerCreate: POST InWorkspace "/consumers" needs ManageWorkspace {
        request: admin::ConsumerMembers,
        answer: admin::Issued<admin::Consumer>,
        status: 201,
        returns: "Made, with its queue and its first secret: the only time it is shown.",
        tag: "consumers",
        refusals: &[(409, "ConsumerLimit")],
    }

    /// The consumers, in the order of their ids
    ///
    /// In pages: pass `next` as `after` to get the next one.
    ConsumerList: GET InWorkspace "/consumers" needs ViewWorkspace {
        query: ClientPageQuery,
        answer: List<admin::Consumer>,
        entries: "consumers",
        returns: "A page.",
        tag: "consumers",
    }

    /// One consumer
    ///
    /// Its filter and settings. Secrets are not shown.
    ConsumerGet: GET InQueue "" needs ViewQueue {
        answer: admin::Consumer,
        returns: "It.",
        tag: "consumers",
    }

    /// Change a consumer
    ///
    /// Members that are left out keep their value. A new filter applies to messages published later. Any
    /// member but `paused` needs the role admin.
    ConsumerUpdate: PATCH InQueue "" needs ControlQueue {
        request: admin::ConsumerMembers,
        answer: admin::Consumer,
        returns: "As it is now.",
        tag: "consumers",
    }

    /// Delete a consumer
    ///
    /// Its queue is deleted with it.
    ConsumerDelete: DELETE InQueue "" needs ManageWorkspace {
        answer: (),
        status: 204,
        tag: "consumers",
        is_slow: true,
    }

    /// Create an operator
    ///
    /// The answer has the client id and the first secret, which is never shown again.
    OperatorCreate: POST InBus "/operators" needs ManageBus {
        request: admin::OperatorMembers,
        answer: admin::Issued<admin::Operator>,
        status: 201,
        returns: "Made, with its first secret: the only time it is shown.",
        tag: "operators",
    }

    /// The operators, in the order of their ids
    ///
    /// In pages: pass `next` as `after` to get the next one.
    OperatorList: GET InBus "/operators" needs ManageBus {
        query: ClientPageQuery,
        answer: List<admin::Operator>,
        entries: "operators",
        returns: "A page.",
        tag: "operators",
    }

    /// One operator
    ///
    /// Its name, and whether it is disabled. Secrets are not shown.
    OperatorGet: GET InOperator "" needs ManageBus {
        answer: admin::Operator,
        returns: "It.",
        tag: "operators",
    }

    /// Change an operator
    ///
    /// The last admin of all workspaces who can log in can be neither disabled nor deleted.
    OperatorUpdate: PATCH InOperator "" needs ManageBus {
        request: admin::OperatorMembers,
        answer: admin::Operator,
        returns: "As it is now.",
        tag: "operators",
    }

    /// Delete an operator
    ///
    /// The last admin of all workspaces who can log in can be neither disabled nor deleted.
    OperatorDelete: DELETE InOperator "" needs ManageBus {
        answer: (),
        status: 204,
        tag: "operators",
    }

    /// The operator of the token
    ///
    /// With its role and workspaces.
    OperatorSelf: GET InBus "/me" needs ViewAccount {
        answer: admin::Operator,
        returns: "The operator of the token.",
        tag: "operators",
    }
}
