//! The list of all behaviours, and the macros that make tests of it.

use futures::future::BoxFuture;

use super::{Ability, World};

/// One thing that a port promises.
#[derive(Clone, Copy)]
pub struct Behaviour {
    /// `<module>::<function>`.
    pub name: &'static str,
    /// What the engine must be able to do.
    pub needs: &'static [Ability],
    /// Panics when the engine does not keep the promise.
    pub run: for<'w> fn(&'w mut World) -> BoxFuture<'w, ()>,
}

/// Lists a module's behaviours, each with what it needs, after the name of their suite. The name
/// becomes a module of tests, and a macro that hands the list to [`conformance_tests!`].
macro_rules! behaviours {
    ($suite:ident: $($name:ident $(needs $($need:ident)+)?),* $(,)?) => {
        pub(crate) const ALL: &[$crate::suite::Behaviour] = &[$($crate::suite::Behaviour {
            name: concat!(module_path!(), "::", stringify!($name)),
            needs: &[$($($crate::suite::Ability::$need),+)?],
            run: |world| Box::pin($name(world)),
        }),*];

        #[doc(hidden)]
        #[macro_export]
        macro_rules! $suite {
            ($test:ident) => { $($test!($name [$($($need)+)?]);)* };
        }
    };
}
pub(crate) use behaviours;

/// Lists a module's behaviours twice: as they are, and on an engine that compacts whatever was published.
macro_rules! behaviours_both_ways {
    ($suite:ident, $compacted:ident: $($name:ident $(needs $($need:ident)+)?),* $(,)?) => {
        $crate::suite::behaviours![$suite: $($name $(needs $($need)+)?),*];

        pub(crate) const COMPACTED: &[$crate::suite::Behaviour] = &[$($crate::suite::Behaviour {
            name: concat!(module_path!(), "::compacted::", stringify!($name)),
            needs: &[$crate::suite::Ability::Compaction $($(, $crate::suite::Ability::$need)+)?],
            run: |world| {
                world.set_compacting();
                Box::pin($name(world))
            },
        }),*];

        #[doc(hidden)]
        #[macro_export]
        macro_rules! $compacted {
            ($test:ident) => { $($test!($name [Compaction $($($need)+)?]);)* };
        }
    };
}
pub(crate) use behaviours_both_ways;

macro_rules! suites {
    ($($suite:ident: $list:path,)*) => {
        /// The suites: one for each port, or several where a port has much to promise.
        pub const SUITES: &[&[Behaviour]] = &[$($list),*];
        const NAMES: &[&str] = &[$(stringify!($suite)),*];

        #[doc(hidden)]
        #[macro_export]
        macro_rules! suite_modules {
            ($test:ident) => { $(
                mod $suite {
                    const SUITE: &str = stringify!($suite);
                    $crate::$suite!($test);
                }
            )* };
        }
    };
}

suites! {
    activity: super::activity::ALL,
    archive_heads: super::archive::heads::ALL,
    archive_heads_compacted: super::archive::heads::COMPACTED,
    archive_keeping: super::archive::keeping::ALL,
    archive_keeping_compacted: super::archive::keeping::COMPACTED,
    archive_lists: super::archive::lists::ALL,
    archive_lists_compacted: super::archive::lists::COMPACTED,
    archive_many: super::archive::many::ALL,
    archive_many_compacted: super::archive::many::COMPACTED,
    archive_order: super::archive::order::ALL,
    archive_order_compacted: super::archive::order::COMPACTED,
    archive_parts: super::archive::parts::ALL,
    archive_parts_compacted: super::archive::parts::COMPACTED,
    archive_selection: super::archive::selection::ALL,
    archive_selection_compacted: super::archive::selection::COMPACTED,
    audit: super::audit::ALL,
    clients_consumers: super::connections::consumers::ALL,
    clients_entries: super::connections::entries::ALL,
    clients_operators: super::connections::operators::ALL,
    clients_roles: super::connections::roles::ALL,
    clients_system_ids: super::connections::system_ids::ALL,
    dead_letters_by_cause: super::dead_letters::by_cause::ALL,
    dead_letters_keeping: super::dead_letters::keeping::ALL,
    dead_letters_list: super::dead_letters::list::ALL,
    dead_letters_take: super::dead_letters::take::ALL,
    eraser: super::eraser::ALL,
    eraser_compacted: super::eraser::COMPACTED,
    jobs: super::jobs::ALL,
    ledger_claims: super::ledger::claims::ALL,
    ledger_records: super::ledger::records::ALL,
    ledger_removals: super::ledger::removals::ALL,
    ledger_stories: super::ledger::stories::ALL,
    ledger_supersessions: super::ledger::supersessions::ALL,
    memos: super::memos::ALL,
    queue_control_dead_letter: super::queue_control::dead_letter::ALL,
    queue_control_purge: super::queue_control::purge::ALL,
    queue_control_redeliver: super::queue_control::redeliver::ALL,
    queue_control_repeated: super::queue_control::repeated::ALL,
    queue_control_trace: super::queue_control::trace::ALL,
    queues_attempts: super::queues::attempts::ALL,
    queues_dead_letters: super::queues::dead_letters::ALL,
    queues_keeping: super::queues::keeping::ALL,
    queues_receive: super::queues::receive::ALL,
    queues_release: super::queues::release::ALL,
    queues_visibility: super::queues::visibility::ALL,
    queues_waiting: super::queues::waiting::ALL,
    snapshots: super::snapshots::ALL,
    snapshots_compacted: super::snapshots::COMPACTED,
    stories: super::stories::ALL,
    takedowns: super::takedowns::ALL,
    topic: super::topic::ALL,
    workspaces: super::workspaces::ALL,
}

/// The behaviour of this name in this suite.
///
/// # Panics
///
/// If there is none.
#[must_use]
pub fn find(suite: &str, name: &str) -> &'static Behaviour {
    let suite = SUITES[NAMES.iter().position(|other| *other == suite).unwrap()];
    let is_named = |behaviour: &&Behaviour| behaviour.name.rsplit("::").next() == Some(name);
    suite.iter().find(is_named).unwrap()
}

/// Makes one `#[test]` of each behaviour, in a module for each suite.
///
/// The first argument names a function that takes a [`Behaviour`] and [`check`](crate::suite::check)s
/// it. Each further one, `Ability: "reason"`, names what the engine lacks: tests that need it are
/// ignored with that reason, and the constant `LACKS` lists these abilities.
#[macro_export]
macro_rules! conformance_tests {
    ($check:ident) => {
        $crate::conformance_tests!(@with ($) $check);
    };
    ($check:ident, $($lack:ident: $reason:literal),+ $(,)?) => {
        pub(crate) const LACKS: &[$crate::suite::Ability] = &[$($crate::suite::Ability::$lack),+];
        $crate::conformance_tests!(@with ($) $check $($lack $reason)+);
    };
    // `$d` is a dollar sign, which a macro cannot otherwise write into the macro that it defines.
    (@with ($d:tt) $check:ident $($lack:ident $reason:literal)*) => {
        macro_rules! behaviour_test {
            $(($d name:ident [$lack $d($d rest:ident)*]) => {
                behaviour_test!($d name #[ignore = $reason]);
            };)*
            ($d name:ident [$d met:ident $d($d rest:ident)*]) => {
                behaviour_test!($d name [$d($d rest)*]);
            };
            ($d name:ident []) => {
                behaviour_test!($d name);
            };
            ($d name:ident $d(#[$d ignore:meta])?) => {
                #[test]
                $d(#[$d ignore])?
                fn $d name() {
                    super::$check($crate::suite::find(SUITE, stringify!($d name)));
                }
            };
        }
        $crate::suite_modules!(behaviour_test);
    };
}
