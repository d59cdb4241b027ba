//! The operator API.

mod access;
mod audit;
mod consumers;
mod health;
mod history;
mod jobs;
mod lists;
mod mark_limits;
mod marks;
mod message_list;
mod operators;
mod outdated;
mod producers;
mod races;
mod roles;
mod secrets;
mod story_after_replay;
mod takedowns;
mod tenants;
mod trace_reasons;
mod views;
