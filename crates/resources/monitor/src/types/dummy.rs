//! `dummy`: runs nothing and only records whether it is online.
//!
//! The state is a file, so a probe finds it after a restart of the monitor, and an administrator can simulate a
//! failure by removing the file.

use super::params;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use resource_api::{Failure, Instance, Outcome, TypeDescription, Verb};
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

pub(super) struct Dummy;

impl ResourceType for Dummy {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe("dummy")
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let file = context.place.run_dir.join("dummy").join(instance.id.file_name());
        Ok(Arc::new(DummyResource { file }))
    }
}

struct DummyResource {
    file: PathBuf,
}

impl DummyResource {
    fn handle_verb(&self, verb: Verb) -> Outcome {
        let failed = |action: &str, error| {
            Outcome::failed(Failure::Generic, format!("cannot {action} {}: {error}", self.file.display()))
        };
        match verb {
            Verb::Validate => Outcome::done(),
            Verb::Probe | Verb::LooksAlive | Verb::IsAlive => match fs::metadata(&self.file) {
                Ok(_) => Outcome::running(),
                Err(error) if error.kind() == ErrorKind::NotFound => Outcome::not_running(),
                Err(error) => failed("stat", error),
            },
            Verb::Online => {
                let created = self.file.parent().map_or(Ok(()), fs::create_dir_all);
                match created.and_then(|()| fs::write(&self.file, "")) {
                    Ok(()) => Outcome::done(),
                    Err(error) => failed("write", error),
                }
            }
            Verb::Offline | Verb::Terminate => match fs::remove_file(&self.file) {
                Err(error) if error.kind() != ErrorKind::NotFound => failed("remove", error),
                _ => Outcome::done(),
            },
            other => unimplemented(other),
        }
    }
}

impl Resource for DummyResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.handle_verb(request.verb) })
    }
}
