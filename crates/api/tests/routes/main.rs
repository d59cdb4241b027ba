//! The routes from outside: every test goes through `Api::handle` alone, over the engine in memory and a clock that stands
//! still. The tree mirrors the paths.

mod admin;
mod batch;
mod commit;
mod documents;
mod endpoints;
mod erased_events;
mod hold;
mod jwks;
mod lag;
mod last_phase;
mod limits;
mod messages;
mod notices;
mod one_message;
mod own_queue;
mod pages;
mod paths;
mod pull;
mod push;
mod refused_by_host;
mod restore;
mod revocation;
mod robustness;
mod stores;
mod stories;
mod token;
mod trace_context;
mod week;
mod world;
