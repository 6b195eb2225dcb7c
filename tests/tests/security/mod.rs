//! Tests of authentication, authorization and the audit log.

mod audit;
mod console_envelope;
mod secured_kafka;
mod secured_weir;
mod unauthorized;
