//! A mock resource type with scripted behaviour, which logs the calls that it receives.

use super::client::wait_until;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType};
use crate::types::Registry;
use nonpoison::Mutex;
use resource_api::{Instance, Outcome, TypeDescription, Verb};
use std::sync::Arc;
use tokio::sync::Notify;

/// The state that all resources of the type share.
#[derive(Default)]
pub(super) struct Script {
    /// Verbs that hang forever.
    pub(super) hang: Mutex<Vec<Verb>>,
    /// Whether checks report the resource as not running.
    pub(super) broken: Mutex<bool>,
    /// Simulates a kernel notification.
    pub(super) changed: Notify,
    /// Each future that waits for a notification holds a clone.
    watchers: Arc<()>,
    /// The start (`+verb`) and end (`-verb`) of each call.
    pub(super) log: Mutex<Vec<String>>,
}

impl Script {
    pub(super) fn log(&self) -> String {
        self.log.lock().join(" ")
    }

    /// Waits until a call of this verb has started.
    pub(super) async fn wait_for_start(&self, verb: Verb) {
        wait_until("the call starts", || self.log().contains(&format!("+{verb}"))).await;
    }

    /// Waits until this many futures wait for a notification.
    pub(super) async fn wait_for_watchers(&self, count: usize) {
        wait_until("the number of watchers is reached", || Arc::strong_count(&self.watchers) - 1 == count)
            .await;
    }

    fn record(&self, sign: char, verb: Verb) {
        self.log.lock().push(format!("{sign}{verb}"));
    }
}

pub(super) struct ScriptedType(pub(super) Arc<Script>);

pub(super) fn registry(script: &Arc<Script>) -> Registry {
    Registry::with_types([("scripted", Arc::new(ScriptedType(script.clone())) as Arc<dyn ResourceType>)])
}

impl ResourceType for ScriptedType {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        Box::pin(async { Err("the mock type has no description".to_owned()) })
    }

    fn open(&self, _: &Instance, _: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        Ok(Arc::new(ScriptedResource(self.0.clone())))
    }
}

struct ScriptedResource(Arc<Script>);

/// Logs the end of a call, even if the call is dropped.
struct CallEndGuard(Arc<Script>, Verb);

impl Drop for CallEndGuard {
    fn drop(&mut self) {
        self.0.record('-', self.1);
    }
}

impl Resource for ScriptedResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        let script = self.0.clone();
        Box::pin(async move {
            script.record('+', request.verb);
            let _guard = CallEndGuard(script.clone(), request.verb);
            if script.hang.lock().contains(&request.verb) {
                std::future::pending::<()>().await;
            }
            match request.verb.is_read_only() {
                false => Outcome::done(),
                true if *script.broken.lock() => Outcome::not_running(),
                true => Outcome::running(),
            }
        })
    }

    fn kill_processes(self: Arc<Self>) -> Future<()> {
        Box::pin(async move { self.0.log.lock().push("kill".to_owned()) })
    }

    fn changed(self: Arc<Self>) -> Future<Outcome> {
        Box::pin(async move {
            let _watcher = self.0.watchers.clone();
            self.0.changed.notified().await;
            Outcome::not_running()
        })
    }
}
