//! The outbox and the relay, on SQLite and on PostgreSQL alike, and the transports.

mod support;

mod attempt_recovery;
mod clock_set_back;
mod crash;
mod database;
mod defaults;
mod enqueue;
mod inbox;
mod incomplete;
mod journal;
mod large_rows;
mod later;
mod leases;
mod lines;
mod migration_locks;
mod missing_group;
mod odd_rows;
mod operator;
mod outage;
mod relay;
mod rights;
mod saves;
mod scale;
mod second_outbox;
mod send;
mod sender_refused;
mod statements;
mod stories;
mod story_purge;
mod stuck;
mod transaction_modes;
mod transports;
