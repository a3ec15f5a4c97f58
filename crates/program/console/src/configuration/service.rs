//! "New service": forms for the services in `examples/`, whose files are compiled in as the templates.

use super::fields::Field;
use super::form::{input, submission_errors};
use crate::frame::{Frame, Section, card, table};
use api::Problem;
use declaration::edit::{self, Document, Shape};
use maud::{Html, html};
use model::GroupName;
use model::desired::ClusterSpec;
use std::collections::BTreeMap;

const PATH: &str = "/console/configuration/service";

/// The virtual IP in the examples and their scripts.
const EXAMPLE_ADDRESS: &str = "10.0.0.100";

/// The reason why a submitted form cannot add its service.
#[derive(Debug, thiserror::Error)]
pub enum AddServiceError {
    #[error("`{0}` is required")]
    MissingField(String),
    #[error("the form is incomplete")]
    IncompleteForm,
    #[error(transparent)]
    InvalidName(#[from] model::names::ParseNameError),
    #[error("group `{0}` already exists; choose another name")]
    GroupExists(GroupName),
    #[error(transparent)]
    Syntax(#[from] edit::SyntaxError),
}

/// A service that a form can add.
#[derive(Debug)]
pub struct Service {
    /// The directory below `examples/`.
    name: &'static str,
    title: &'static str,
    summary: &'static str,
    /// The example's main group, and the resource in it that the settings belong to.
    resource: (&'static str, &'static str),
    settings: &'static [Setting],
    /// The example's `cluster.toml` and `install.sh`.
    files: [&'static str; 2],
}

/// A key of the service's resource that the form sets.
#[derive(Debug)]
struct Setting {
    /// The key, or `RESOURCE/KEY` for another resource of the main group.
    key: &'static str,
    shape: Shape,
    /// The initial value of the field; `None` for the value in the example.
    initial: Option<&'static str>,
    is_required: bool,
    help: &'static str,
}

impl Setting {
    /// A required string whose initial value is that of the example.
    const fn text(key: &'static str, help: &'static str) -> Self {
        Self { key, shape: Shape::Text, initial: None, is_required: true, help }
    }

    const fn lines(key: &'static str, initial: &'static str, help: &'static str) -> Self {
        Self { key, shape: Shape::Lines, initial: Some(initial), is_required: true, help }
    }
}

macro_rules! example_files {
    ($name:literal) => {
        [
            include_str!(concat!("../../../../../examples/", $name, "/cluster.toml")),
            include_str!(concat!("../../../../../examples/", $name, "/install.sh")),
        ]
    };
}

/// The `pgsql` agent's list of nodes. The form derives the group's `possible_owners` from it.
const NODE_LIST_KEY: &str = "parameters.node_list";

/// The URL of the example's health check. If the field is empty, the check is omitted.
const CHECK_URL_KEY: &str = "check/url";

static SERVICES: [Service; 9] = [
    Service {
        name: "process",
        title: "Program",
        summary: "A foreground program behind a virtual IP.",
        resource: ("web", "app"),
        settings: &[
            Setting::lines(
                "command",
                "",
                "The absolute path of the program on the first line, then its arguments.",
            ),
            Setting::text("user", "The user that runs the program."),
            Setting {
                initial: Some(""),
                is_required: false,
                ..Setting::text(
                    CHECK_URL_KEY,
                    "A URL that the program serves. It is restarted if the URL fails.",
                )
            },
        ],
        files: example_files!("process"),
    },
    Service {
        name: "container",
        title: "Container",
        summary: "A Podman container with its data on a shared disk, behind a virtual IP.",
        resource: ("web", "app"),
        settings: &[
            Setting::text("image", "The full name of the image, which must be present on every node."),
            Setting::lines("ports", "8080:8080", "The published ports, each as `HOST_PORT:CONTAINER_PORT`."),
            Setting::lines(
                "volumes",
                "/srv/data:/data:z",
                "The volumes, each as `HOST_PATH:CONTAINER_PATH[:OPTIONS]`.",
            ),
            Setting {
                is_required: false,
                ..Setting::lines(
                    "health_command",
                    "",
                    "A command in the container, with one argument per line.",
                )
            },
            Setting::text("disk/device", "The shared disk, with a file system."),
            Setting::text("disk/mount_point", "The directory on which the disk is mounted."),
        ],
        files: example_files!("container"),
    },
    Service {
        name: "haproxy",
        title: "HAProxy",
        summary: "The systemd unit of HAProxy behind a virtual IP, with a health check.",
        resource: ("web", "proxy"),
        settings: &[Setting::text(
            CHECK_URL_KEY,
            "A URL that HAProxy answers without a backend. For the default, `haproxy.cfg` needs a frontend with \
             `bind 127.0.0.1:8404` and `monitor-uri /alive`.",
        )],
        files: example_files!("haproxy"),
    },
    Service {
        name: "postgresql",
        title: "PostgreSQL",
        summary: "A new database with a primary and replicas, and a virtual IP that follows the primary.",
        resource: ("db", "postgres"),
        settings: &[
            Setting::text("data_directory", "The data directory on each node."),
            Setting::lines(
                "pg_hba",
                "host all all samenet scram-sha-256",
                "The rules for client authentication.",
            ),
            Setting {
                shape: Shape::Literal,
                is_required: false,
                ..Setting::text("port", "Default: `5432`.")
            },
        ],
        files: example_files!("postgresql"),
    },
    Service {
        name: "redis",
        title: "Redis",
        summary: "A primary with replicas, and a virtual IP that follows the primary.",
        resource: ("db", "redis"),
        settings: &[],
        files: example_files!("redis"),
    },
    Service {
        name: "shared-disk",
        title: "File system on a shared disk",
        summary: "A file system on a reserved disk, and a virtual IP.",
        resource: ("data", "disk"),
        settings: &[
            Setting::text("device", "The disk, with the same path on every node."),
            Setting::text("mount_point", "The directory on which it is mounted."),
        ],
        files: example_files!("shared-disk"),
    },
    Service {
        name: "drbd",
        title: "File system on DRBD",
        summary: "A replicated disk, with a file system and a virtual IP that follow its primary.",
        resource: ("data", "drbd"),
        settings: &[Setting::text(
            "parameters.drbd_resource",
            "The name of the DRBD resource on /dev/drbd0.",
        )],
        files: example_files!("drbd"),
    },
    Service {
        name: "pgsql",
        title: "PostgreSQL with the pgsql agent",
        summary: "An existing primary and its synchronous replica, and a virtual IP that follows the primary.",
        resource: ("db", "data"),
        settings: &[
            Setting { initial: Some(""), ..Setting::text(NODE_LIST_KEY, "The nodes, separated by spaces.") },
            Setting::text("parameters.pgctl", "The path of `pg_ctl`."),
            Setting::text("parameters.psql", "The path of `psql`."),
            Setting::text("parameters.pgdata", "The data directory."),
            Setting::text("parameters.config", "The path of `postgresql.conf`."),
        ],
        files: example_files!("pgsql"),
    },
    Service {
        name: "paf",
        title: "PostgreSQL with PAF",
        summary: "An existing primary and its replicas, and a virtual IP that follows the primary.",
        resource: ("db", "data"),
        settings: &[
            Setting::text("parameters.bindir", "The directory of the PostgreSQL programs."),
            Setting::text("parameters.pgdata", "The directory of `postgresql.conf`."),
            Setting::text("parameters.datadir", "The data directory."),
        ],
        files: example_files!("paf"),
    },
];

/// Renders the list of services.
pub fn choice_page(frame: &Frame) -> Html {
    let row = |service: &Service| {
        vec![html! { a href={ (PATH) "/" (service.name) } { (service.title) } }, html! { (service.summary) }]
    };
    let main = html! {
        h1 { "New service" }
        p .lead { "Each form adds all groups and resources of a service in one change." }
        p .verbs { a .button.primary href=(super::adoption::PATH) { "Adopt a running service…" } }
        (card("Services", &table(&["Service", "Contents"], SERVICES.iter().map(row))))
    };
    frame.static_page(Some(Section::Configuration), "New service", &main)
}

impl Service {
    /// Looks up a service by the name of its example.
    pub fn find(name: &str) -> Option<&'static Self> {
        SERVICES.iter().find(|service| service.name == name)
    }

    /// The fields of the form, with the submitted values or else the initial ones.
    fn form_fields(&self, sent: &BTreeMap<String, String>) -> Vec<Field> {
        let (group, resource) = self.resource;
        let common = [
            Setting { initial: Some(group), ..Setting::text("name", "The name of the new group.") },
            Setting {
                initial: Some(""),
                ..Setting::text("address", "The virtual IP with its prefix length, such as `10.0.0.100/24`.")
            },
        ];
        let mut example = Document::parse(self.files[0]).ok();
        let to_field = |setting: &Setting| {
            let &Setting { key, shape, initial, is_required, help } = setting;
            let (resource, parameter) = key.split_once('/').unwrap_or((resource, key));
            let section = edit::Section::Resource(group, resource);
            let value = sent.get(key).cloned().or(initial.map(str::to_owned));
            let value = value
                .or_else(|| Some(example.as_mut()?.value(section, parameter, shape)))
                .unwrap_or_default();
            Field {
                key: key.to_owned(),
                shape,
                value,
                help: help.to_owned(),
                choices: Vec::new(),
                is_required,
            }
        };
        common.iter().chain(self.settings).map(to_field).collect()
    }

    /// Renders the form. `sent` and `problem` are the values and the error of a rejected submission.
    pub fn form_page(
        &self,
        frame: &Frame,
        sent: &BTreeMap<String, String>,
        problem: Option<&Problem>,
    ) -> Html {
        let title = format!("New service: {}", self.title);
        let [configuration, script] = self.files;
        let instructions: String =
            configuration.split_inclusive('\n').take_while(|line| line.starts_with('#')).collect();
        let main = html! {
            h1 { (title) }
            p .lead { (self.summary) " Its software must be installed on the nodes." }
            (submission_errors(problem))
            form method="post" {
                div .card {
                    @for (index, field) in self.form_fields(sent).iter().enumerate() { (input(index, field)) }
                    details {
                        summary { "How to prepare the nodes" }
                        p { "From " code { "/usr/share/doc/steadfast/examples/" (self.name) } ":" }
                        pre { (instructions) }
                        pre { (script) }
                    }
                }
                div .confirm {
                    button .primary type="submit" { "Review the change…" }
                    a href="/console/configuration" { "Cancel" }
                }
            }
        };
        frame.static_page(Some(Section::Configuration), &title, &main)
    }

    /// Returns the configuration `text`, whose desired state is `spec`, with the service's groups appended.
    pub fn add_to(
        &self,
        text: &str,
        spec: &ClusterSpec,
        sent: &BTreeMap<String, String>,
    ) -> Result<String, AddServiceError> {
        let fields = self.form_fields(sent);
        if let Some(empty) = fields.iter().find(|field| field.is_required && field.value.trim().is_empty()) {
            return Err(AddServiceError::MissingField(
                empty.key.trim_start_matches("parameters.").to_owned(),
            ));
        }
        let [name, address, settings @ ..] = &fields[..] else {
            return Err(AddServiceError::IncompleteForm);
        };
        let name = name.value.trim().parse::<GroupName>()?.to_string();
        let (example, address_group) = self.renamed_example(&name);
        if let Some(used) =
            spec.groups.iter().find(|group| [&*name, &*address_group].contains(&group.name.as_str()))
        {
            return Err(AddServiceError::GroupExists(used.name.clone()));
        }
        let (mut added, resource) =
            (Document::parse(&example)?, edit::Section::Resource(&name, self.resource.1));
        added.set(edit::Section::Resource(&address_group, "ip"), "address", Shape::Text, &address.value);
        if added.value(resource, "parameters.master_ip", Shape::Text) == EXAMPLE_ADDRESS {
            let ip = address.value.split('/').next().unwrap_or_default();
            added.set(resource, "parameters.master_ip", Shape::Text, ip);
        }
        for field in settings {
            let (owner, key) = field.key.split_once('/').unwrap_or((self.resource.1, &field.key));
            added.set(edit::Section::Resource(&name, owner), key, field.shape, &field.value);
            if field.key == CHECK_URL_KEY && field.value.trim().is_empty() {
                added.remove(edit::Section::Resource(&name, owner));
            }
            if field.key == NODE_LIST_KEY {
                let nodes = field.value.split_whitespace().collect::<Vec<_>>().join(",");
                added.set(edit::Section::Group(&name), "possible_owners", Shape::Names, &nodes);
            }
        }
        let mut document = Document::parse(text)?;
        document.append_groups(added);
        Ok(document.text())
    }

    /// Returns the example with its main group renamed, and the name of the group that has the virtual IP. `name` must
    /// be a valid group name, which needs no escaping.
    fn renamed_example(&self, name: &str) -> (String, String) {
        let (example, group) = (self.files[0], self.resource.0);
        let rename = |quoted: &str| match quoted.strip_prefix(group) {
            Some(suffix @ ("" | "-address" | ":primary")) => format!("{name}{suffix}"),
            _ => quoted.to_owned(),
        };
        let renamed = example.split('"').map(rename).collect::<Vec<_>>().join("\"");
        let has_address_group = example.contains(&format!("\"{group}-address\""));
        (renamed, if has_address_group { format!("{name}-address") } else { name.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "# ours\n[cluster]\nname = \"mine\"\n\n[[group]]\nname = \"x-address\"\n";

    fn add(service: &str, values: &[(&str, &str)]) -> Result<String, String> {
        let given =
            [("name", "new"), ("address", "192.0.2.7/25"), ("command", "/bin/a"), (NODE_LIST_KEY, "a  b")];
        let sent = given.iter().chain(values).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Service::find(service)
            .unwrap()
            .add_to(FILE, &declaration::parse(FILE).unwrap().spec, &sent.collect())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn every_example_has_a_form_that_yields_a_valid_configuration() {
        let examples = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples")).unwrap();
        let examples = examples.flatten().filter(|entry| entry.path().join("install.sh").exists());
        // These need more preparation than a form can describe.
        let without_form =
            ["container-database", "container-sqlite", "kubernetes-api", "mariadb", "scheduled-job"];
        let names = examples.map(|entry| entry.file_name().into_string().unwrap());
        let names: Vec<_> = names.filter(|name| !without_form.contains(&name.as_str())).collect();
        assert_eq!(names.len(), SERVICES.len(), "{names:?}");
        for name in names {
            let text = add(&name, &[(CHECK_URL_KEY, "http://127.0.0.1/")]).unwrap();
            let example = declaration::parse(Service::find(&name).unwrap().files[0]).unwrap().spec;
            let added = declaration::parse(&text).unwrap_or_else(|errors| panic!("{text}{errors:?}")).spec;
            let sizes = |groups: &[model::desired::GroupSpec]| -> Vec<usize> {
                groups.iter().map(|group| group.resources.len()).collect()
            };
            assert_eq!(sizes(&added.groups[1..]), sizes(&example.groups), "{text}");
            assert!(
                text.starts_with(FILE) && text.contains("192.0.2.7/25") && !text.contains("10.0.0."),
                "{text}"
            );
        }
    }

    #[test]
    fn haproxy_has_a_health_check_and_a_program_has_one_if_its_url_is_given() {
        let unchecked = |service, values: &[_]| {
            declaration::parse(&add(service, values).unwrap()).unwrap().spec.groups[1]
                .unchecked_services()
                .count()
        };
        assert_eq!(unchecked("haproxy", &[]), 0);
        assert_eq!(unchecked("process", &[(CHECK_URL_KEY, "http://127.0.0.1/")]), 0);
        assert_eq!(unchecked("process", &[]), 1);
    }

    #[test]
    fn pgsql_gets_its_address_and_nodes_in_both_places() {
        let text = add("pgsql", &[]).unwrap();
        for line in
            ["master_ip = \"192.0.2.7\"", "possible_owners = [\"a\", \"b\"]", "runs_with = [\"new:primary\"]"]
        {
            assert!(text.contains(line), "{text}");
        }
    }

    #[test]
    fn missing_invalid_and_used_values_are_rejected() {
        for (field, message) in [
            (("address", " "), "`address` is required"),
            (("name", "a\"\n[x]"), "is not a group name"),
            (("name", "x"), "group `x-address` already exists"),
        ] {
            let error = add("redis", &[field]).unwrap_err();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn value_cannot_add_a_section() {
        let user = "a\"\n[[group]]\nname = \"b";
        let mut document = Document::parse(&add("process", &[("user", user)]).unwrap()).unwrap();
        assert_eq!(document.value(edit::Section::Resource("new", "app"), "user", Shape::Text), user);
    }
}
