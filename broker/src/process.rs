//! The broker as a process: reads the configuration, starts a [`Node`], waits for a signal or a
//! failure, and exits with the matching code. Both the `broker` binary and the harness's nodes run
//! this.

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use broker_rules::config::security::InterBrokerTlsConfig;
use broker_runtime::net::transport::Transport;
use broker_server::security::inter_broker::InterBrokerTls;
use futures_util::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::admin::elect::{self, Order};
use crate::cli;
use crate::cli::{EXIT_INTERNAL, EXIT_IO, Invocation, Serve};
use crate::node::{self, Node, NodeError};
use broker_log::dump;
use broker_log::dump::{DumpError, DumpOptions};
use broker_rules::config::BrokerConfig;
use broker_rules::controller::image::Endpoint;
use broker_runtime::contain;

/// The exit code that a shell reports for SIGTERM.
const EXIT_SECOND_SIGNAL: u8 = 128 + 15;
/// Signals within this interval count as one.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(300);
/// How long startup may continue after a stop signal.
const START_GRACE: Duration = Duration::from_secs(1);

/// Runs the command line, whose first argument is the program's name.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    // A variable that is not UTF-8 cannot be a setting.
    let text = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    let environment = std::env::vars_os().filter_map(text);
    let (invocation, tls) = match cli::parse_with_tls(arguments, environment) {
        Ok(parsed) => parsed,
        Err(error) => return fail(&error.to_string(), error.exit_code()),
    };
    match invocation {
        Invocation::Serve(settings) => serve(*settings),
        Invocation::DumpLog { dir, records } => dump_log(&dir, DumpOptions { records }),
        Invocation::ElectUnclean { admin, order } => elect_unclean(&admin, &order, &tls),
        Invocation::Print(text) => {
            // A closed pipe is not an error.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
    }
}

fn fail(message: &str, code: i32) -> ExitCode {
    eprintln!("{}", message.trim_end());
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

fn dump_log(dir: &Path, options: DumpOptions) -> ExitCode {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    match dump::dump_log(dir, options, &mut out) {
        Ok(()) => ExitCode::SUCCESS,
        // A closed pipe is not an error.
        Err(DumpError::Write(error)) if error.kind() == std::io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) => fail(&format!("broker dump-log: {error}"), EXIT_IO),
    }
}

fn elect_unclean(admin: &Endpoint, order: &Order, tls: &InterBrokerTlsConfig) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return fail(&format!("broker elect-unclean: {error}"), EXIT_IO),
    };
    let transport = match runtime.block_on(async { InterBrokerTls::start(tls) }) {
        Ok(tls) => tls.map(Transport::secured).unwrap_or_default(),
        Err(why) => return fail(&format!("broker elect-unclean: {why}"), cli::EXIT_CONFIG),
    };
    match runtime.block_on(elect::send(&transport, admin, order)) {
        Ok(response) => {
            // A closed pipe is not an error.
            let _ = std::io::stdout().write_all(response.as_bytes());
            ExitCode::SUCCESS
        }
        Err(why) => fail(&format!("broker elect-unclean: {why}"), EXIT_IO),
    }
}

/// Lets glibc reuse the buffers of large requests. By default it returns them to the kernel, and
/// each of their pages is then faulted in and cleared again.
fn keep_freed_buffers() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    for (option, bytes) in [
        (libc::M_MMAP_THRESHOLD, 32 << 20),
        (libc::M_TRIM_THRESHOLD, 64 << 20),
        (libc::M_TOP_PAD, 16 << 20),
    ] {
        // SAFETY: the arguments are plain integers. A refused option keeps its default.
        unsafe { libc::mallopt(option, bytes) };
    }
}

fn serve(mut settings: Serve) -> ExitCode {
    keep_freed_buffers();
    if let Err(error) = crate::logging::start(&settings.log_filter) {
        return fail(&error, cli::EXIT_CONFIG);
    }
    contain::abort_on_other_panics(EXIT_INTERNAL);
    let open_files = raise_open_files_limit();
    let fitted = open_files.and_then(|limit| node::fit_connections(&mut settings.config, limit));
    let open = broker_rules::config::check::exposure(&settings.config);
    for warning in settings.warnings.iter().chain(&fitted).chain(&open) {
        tracing::warn!("{warning}");
    }
    // More than two workers do not speed up the data path on the target machines, and the log and
    // the metadata quorum have their own threads.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_name("data")
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return fail(&format!("cannot start: {error}"), EXIT_IO),
    };
    let code = runtime.block_on(run(settings));
    runtime.shutdown_background();
    code
}

/// Raises the open files limit to its hard limit, because a shell's usual 1024 is too low for the
/// connection limit. Returns the effective limit, if known.
fn raise_open_files_limit() -> Option<usize> {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: the call gets a valid pointer to a structure that lives longer than it runs.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } != 0 {
        tracing::debug!("the limit of open files is not known");
        return None;
    }
    let raised = libc::rlimit {
        rlim_cur: limit.rlim_max,
        ..limit
    };
    // SAFETY: as above.
    let in_force = match unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const raised) } {
        0 => raised.rlim_cur,
        _ => limit.rlim_cur,
    };
    Some(usize::try_from(in_force).unwrap_or(usize::MAX))
}

async fn run(settings: Serve) -> ExitCode {
    let signals = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    );
    let (mut terminate, mut interrupt) = match signals {
        (Ok(terminate), Ok(interrupt)) => (terminate, interrupt),
        (Err(error), _) | (_, Err(error)) => {
            return fail(&format!("cannot watch for signals: {error}"), EXIT_IO);
        }
    };
    let (node, signalled) = match start(settings.config, &mut terminate, &mut interrupt).await {
        Ok(started) => started,
        Err(code) => return code,
    };
    if !signalled {
        tokio::select! {
            biased;
            () = either(&mut terminate, &mut interrupt) => {}
            error = node.failed() => return end_with(&error, "the broker cannot go on"),
        }
    }
    let second = async {
        // Some senders signal a process and then its group. That is one request to stop.
        tokio::time::sleep(SIGNAL_DEBOUNCE).await;
        let _ = either(&mut terminate, &mut interrupt).now_or_never();
        either(&mut terminate, &mut interrupt).await;
    };
    tokio::select! {
        biased;
        () = second => {
            tracing::warn!("a second signal: stopping at once");
            ExitCode::from(EXIT_SECOND_SIGNAL)
        }
        clean = node.stop() => {
            tracing::info!(clean, "stopped");
            ExitCode::SUCCESS
        }
    }
}

/// Starts the broker, and returns whether a stop signal arrived meanwhile. After a signal, startup
/// usually completes and the broker shuts down gracefully; but it may be waiting for disk space.
async fn start(
    config: BrokerConfig,
    terminate: &mut Signal,
    interrupt: &mut Signal,
) -> Result<(Node, bool), ExitCode> {
    let start = Node::start(config);
    tokio::pin!(start);
    let (started, signalled) = tokio::select! {
        biased;
        started = &mut start => (Ok(started), false),
        () = either(terminate, interrupt) => {
            (tokio::time::timeout(START_GRACE, start).await, true)
        }
    };
    match started {
        Ok(Ok(node)) => Ok((node, signalled)),
        Ok(Err(error)) => Err(end_with(&error, "the broker does not start")),
        Err(_) => {
            tracing::info!("stopped before it had started");
            Err(ExitCode::SUCCESS)
        }
    }
}

fn end_with(error: &NodeError, what: &str) -> ExitCode {
    tracing::error!(%error, "{what}");
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(1))
}

async fn either(terminate: &mut Signal, interrupt: &mut Signal) {
    tokio::select! {
        biased;
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}
