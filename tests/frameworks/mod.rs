//! Kafka's frameworks, Flink and Spark, unmodified, on Weir. See `README.md` beside this file.

mod connect;
mod flink;
mod mirror;
mod program;
mod spark;
mod streams;
