//! One start of the container of an application's instance.

use std::sync::Arc;

use async_trait::async_trait;
use harness_base::containers::Container;
use nemesis_core::NodeState;
use nemesis_core::cluster::ProcessCommand;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::controls::Controls;
use crate::runtime::docker::{engine, logs, signals};

pub struct Started {
    controls: Arc<Controls>,
    name: String,
    state: watch::Sender<NodeState>,
    watcher: AbortHandle,
}

fn is_stopped(state: &NodeState) -> bool {
    matches!(state, NodeState::Stopped { .. })
}

impl Started {
    pub fn watch(controls: Arc<Controls>, name: String, output: logs::Output) -> Self {
        let state = watch::Sender::new(NodeState::Running);
        let exit = logs::until_exit(controls.docker.clone(), name.clone(), output);
        let reported = state.clone();
        let watcher = tokio::spawn(async move {
            reported.send_replace(NodeState::Stopped { code: exit.await });
        });
        Self {
            controls,
            name,
            state,
            watcher: watcher.abort_handle(),
        }
    }

    fn note(&self, new: NodeState) {
        // It may have exited meanwhile.
        self.state.send_modify(|state| {
            if !is_stopped(state) {
                *state = new;
            }
        });
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}

#[async_trait]
impl Container for Started {
    async fn exit_code(&self) -> Option<i32> {
        let mut states = self.state.subscribe();
        match states.wait_for(is_stopped).await.map(|state| *state) {
            Ok(NodeState::Stopped { code }) => code,
            _ => None,
        }
    }

    async fn apply(&self, command: ProcessCommand) -> Result<(), String> {
        if is_stopped(&self.state()) {
            return Ok(());
        }
        let (docker, name) = (&self.controls.docker, self.name.as_str());
        let failed = |error| engine::message(&error);
        match command {
            ProcessCommand::Pause => {
                signals::pause(docker, name).await.map_err(failed)?;
                self.note(NodeState::Paused);
            }
            ProcessCommand::Resume | ProcessCommand::Start => {
                signals::resume(docker, name).await.map_err(failed)?;
                self.note(NodeState::Running);
            }
            ProcessCommand::Kill | ProcessCommand::Stop => {
                self.controls.act(name, command).await?;
                self.exit_code().await;
            }
        }
        Ok(())
    }

    fn state(&self) -> NodeState {
        *self.state.borrow()
    }
}
