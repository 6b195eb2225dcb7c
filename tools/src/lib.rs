//! The `weir` command: a server, and a client of any Kafka-protocol cluster.

pub mod cli;
pub mod client_config;
mod cluster_file;
pub mod commands;
mod copied_batch;
mod mirror_maker;
pub mod output;
mod profiles;
pub mod progress;
pub mod server;
mod user_files;

use std::io::Write;

use admin::client::{Client, ClientConfig};
use host::Host;

use crate::cli::{AuditCommand, Command, ConsumeArgs, ProduceArgs, RegistryOption, SchemaArgs, Target};
use crate::commands::schema::connection::Settings;
use crate::commands::{
    acl, apply, audit, broker, cluster, completions, config, configuration, consume, controller, delivery,
    export, function, group, mirror, partition, produce, profile, quota, schema, security, storage, token,
    topic, transaction, user,
};
use crate::output::Output;

/// Runs a command to completion. The error is a message for the user and may have several lines.
pub fn run(cli::Cli { mut command }: cli::Cli) -> Result<(), String> {
    if !matches!(command, Command::Profile(_)) {
        command.target_mut().map_or(Ok(()), profiles::apply)?;
    }
    match command {
        Command::Profile(args) => write(&args.target, profile::run(&args.target, args.command)?),
        Command::Server(args) => server::run(&args),
        Command::Completions { shell } => completions::write(shell),
        Command::Consume(args) => write_records(args),
        Command::Topic(args) => {
            // Only a restore waits. The other commands use all of `--timeout` for their request.
            let (_, wait_limit) = args.target.for_waiting();
            show(&args.target, move |client| Box::new(topic::run(client, wait_limit, args.command)))
        }
        Command::Partition(args) => {
            let (target, wait_limit) = args.target.for_waiting();
            show(&target, move |client| Box::new(partition::run(client, wait_limit, args.command)))
        }
        Command::Broker(args) => {
            let (target, wait_limit) = args.target.for_waiting();
            show(&target, move |client| Box::new(broker::run(client, wait_limit, args.command)))
        }
        Command::Group(args) => show(&args.target, |client| Box::new(group::run(client, args.command))),
        Command::Transaction(args) => {
            show(&args.target, |client| Box::new(transaction::run(client, args.command)))
        }
        Command::Schema(args) => manage_schemas(args),
        Command::Mirror(args) => {
            let (target, wait_limit) = args.target.for_waiting();
            show(&target, move |client| Box::new(mirror::run(client, wait_limit, args.command)))
        }
        Command::Delivery(args) => manage_deliveries(*args),
        Command::Function(args) => manage_functions(args),
        Command::Configuration(args) => {
            show(&args.target, |client| Box::new(configuration::run(client, args.command)))
        }
        Command::Config(args) => show(&args.target, |client| Box::new(config::run(client, args.command))),
        Command::Cluster(args) => {
            let (target, wait_limit) = args.target.for_waiting();
            show(&target, move |client| Box::new(cluster::run(client, wait_limit, args)))
        }
        Command::Controller(args) => {
            show(&args.target, |client| Box::new(controller::run(client, args.command)))
        }
        Command::Acl(args) => show(&args.target, |client| Box::new(acl::run(client, args.command))),
        Command::User(args) => show(&args.target, |client| Box::new(user::run(client, args.command))),
        Command::Quota(args) => show(&args.target, |client| Box::new(quota::run(client, args.command))),
        Command::Token(args) => show(&args.target, |client| Box::new(token::run(client, args.command))),
        Command::Audit(args) => verify_audit(&args.target, args.command),
        Command::Security(args) => make_secure(args.command),
        Command::Storage(args) => show(&args.target, |client| Box::new(storage::run(client, args.command))),
        Command::Produce(args) => produce_records(args),
        Command::Apply(args) => apply_file(args),
        Command::Export(args) => export_file(&args),
    }
}

fn apply_file(cli::ApplyArgs { file, options, registry, target }: cli::ApplyArgs) -> Result<(), String> {
    let (_, registry) = with_registry(&target, &registry)?;
    show(&target, move |client| Box::new(async move { apply::run(client, registry, &file, options).await }))
}

fn export_file(cli::ExportArgs { registry, target }: &cli::ExportArgs) -> Result<(), String> {
    let ((_, registry), format) = (with_registry(target, registry)?, target.format);
    // The output has its text in both formats.
    let as_text = Target { format: output::Format::Table, ..target.clone() };
    show(&as_text, move |client| Box::new(export::run(client, registry, format)))
}

/// Only this command may auto-create a topic with its metadata request.
fn produce_records(args: ProduceArgs) -> Result<(), String> {
    let (config, registry) = with_registry(&args.target, &args.encoding.registry)?;
    let target = args.target.clone();
    let creates = !target.is_dry_run;
    let summary = block_on(move |host| {
        Box::new(produce::run(Client::new(host, &config, creates).staying_in_zone(true), registry, args))
    })?;
    let advice = if target.is_dry_run { "" } else { "; the records were written, so do not send them again" };
    write(&target, summary).map_err(|error| format!("{error}{advice}"))
}

fn write_records(mut args: ConsumeArgs) -> Result<(), String> {
    let (config, values) = client_config::with_values(&args.target)?;
    args.read_committed |= consume::reads_committed(&values)?;
    let registry = Settings::new(&args.decoding.registry, &config, values);
    // Only leaders serve share groups.
    let stays = args.share.is_none();
    block_on(move |host| {
        Box::new(consume::run(Client::new(host, &config, false).staying_in_zone(stays), registry, args))
    })
}

fn manage_functions(cli::FunctionArgs { target, command }: cli::FunctionArgs) -> Result<(), String> {
    match command {
        cli::FunctionCommand::List => show(&target, |client| Box::new(function::show::list(client))),
        cli::FunctionCommand::Describe { name } => {
            show(&target, |client| Box::new(function::show::describe(client, name)))
        }
        cli::FunctionCommand::Run(args) => {
            let (config, registry) = with_registry(&target, &args.registry)?;
            let shown = target.clone();
            let stays = !args.share;
            let preview = block_on(move |host| {
                Box::new(function::run(
                    Client::new(host, &config, false).staying_in_zone(stays),
                    target,
                    registry,
                    *args,
                ))
            })?;
            preview.map_or(Ok(()), |output| write(&shown, output))
        }
    }
}

fn manage_deliveries(cli::DeliveryArgs { target, command }: cli::DeliveryArgs) -> Result<(), String> {
    if let cli::DeliveryCommand::Worker(args) = command {
        let config = client_config::of(&target)?;
        return block_on(move |host| {
            Box::new(delivery::worker::run(Client::new(host, &config, false), target, args))
        });
    }
    let (target, wait_limit) = target.for_waiting();
    show(&target, move |client| Box::new(delivery::run(client, wait_limit, command)))
}

/// Connects to the cluster only to find its registry.
fn manage_schemas(args: SchemaArgs) -> Result<(), String> {
    let (_, registry) = with_registry(&args.target, &args.registry)?;
    let is_dry_run = args.target.is_dry_run;
    let output = block_on(move |host| Box::new(schema::run(host, registry, args.command, is_dry_run)))?;
    write(&args.target, output)
}

pub(crate) fn with_registry(
    target: &Target,
    option: &RegistryOption,
) -> Result<(ClientConfig, Settings), String> {
    let (config, values) = client_config::with_values(target)?;
    let registry = Settings::new(option, &config, values);
    Ok((config, registry))
}

/// Connects to a cluster only to verify a topic.
fn verify_audit(target: &Target, command: AuditCommand) -> Result<(), String> {
    let AuditCommand::Verify { files, topic, contains } = command;
    match topic {
        None => write(target, audit::verify(&files, contains.as_deref())?),
        Some(topic) => show(target, move |client| {
            Box::new(async move { audit::verify_topic(&client, &topic, contains.as_deref()).await })
        }),
    }
}

/// Runs `weir security`, which needs no cluster.
fn make_secure(command: cli::security::SecurityCommand) -> Result<(), String> {
    let output = block_on(move |host| Box::new(async move { security::run(&host, command) }))?;
    write(&Target::default(), output)
}

type Shown = Box<dyn Future<Output = Result<Output, String>> + Send>;

/// Runs a command and prints its output.
fn show(target: &Target, command: impl FnOnce(Client) -> Shown + Send + 'static) -> Result<(), String> {
    let config = client_config::of(target)?;
    let is_dry_run = target.is_dry_run;
    let failover_wait = target.timeout.unwrap_or(config.timeout.max(client_config::FAILOVER_WAIT));
    let output = block_on(move |host| {
        let mut client = Client::new(host, &config, false).staying_in_zone(false).with_dry_run(is_dry_run);
        client.failover_wait = failover_wait;
        command(client)
    })?;
    write(target, output)
}

fn write(target: &Target, mut output: Output) -> Result<(), String> {
    if target.is_dry_run {
        output.note_dry_run();
    }
    let written = output.write(target.format, &mut std::io::stdout().lock());
    for note in output.notes() {
        let _ = writeln!(std::io::stderr(), "{note}");
    }
    output.failed().and(output::check_write(written.as_ref().err()))
}

/// Runs a command's future on a small runtime of its own.
fn block_on<T: Send + 'static>(
    command: impl FnOnce(Host) -> Box<dyn Future<Output = Result<T, String>> + Send> + Send + 'static,
) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|e| format!("cannot start the async runtime: {e}"))?;
    let ended = runtime.block_on(async {
        let host = host::real::host_of_process();
        let inner = host.clone();
        host.spawn("command", async move { Box::into_pin(command(inner)).await }).await
    });
    ended.unwrap_or_else(|_| Err("the command panicked".to_owned()))
}
