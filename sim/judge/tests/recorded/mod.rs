//! Histories as other programs record them: each dialect is read, each model has good and bad histories, and
//! verdicts on small random ones are those of trying every order. Histories are written here, in a short
//! form that is spelled out as a log or as EDN.

mod dialects;
mod durable;
mod entries;
mod evidence;
mod models;
mod orders;
mod program_order;
mod random;
mod shorthand;
mod transactions;
