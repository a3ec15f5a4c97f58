//! `network-name`: a DNS name that points to the group's virtual IP.
//!
//! `online` sends one signed update (RFC 2136, RFC 8945) to the zone's primary server, which replaces all of the name's
//! addresses of that family, and then queries the server until it returns the new record. A resource manages one
//! address; IPv4 and IPv6 need two resources, whose records do not conflict.
//!
//! * **The record is kept when the resource goes offline**, as in Windows. The next owner publishes the same address,
//!   so nothing needs correcting. A delayed deletion would also remove the record that another node has just
//!   published, and no update prerequisite can distinguish the two.
//! * **A delayed update is harmless,** so a takeover does not wait for a former owner. It publishes the same address,
//!   unless the configuration has changed. Each update therefore requires the records that were queried before it, and
//!   the server rejects it once a successor has published another address.
//! * **DNS therefore does not show where the group runs.** The resource is online on a node if a marker file records
//!   that the name was published from there *and* the address is on a local interface. The file preserves the state
//!   across monitor restarts; the address check covers a node that was absent during a failover.
//! * **An unresponsive server does not fail the resource.** Secondary servers and client caches still have the record,
//!   and a failover would interrupt the service without bringing the server back. The health check only reports that
//!   the record could not be verified. The resource fails if a signed response shows that the name points elsewhere.
//!
//! Deliberately unsupported: unsigned updates, GSS-TSIG, and reverse (PTR) records, which are in another zone and
//! usually on another server.

mod exchange;
mod key;
mod message;

use super::params;
use crate::kind::{Future, MonitorContext, Request, Resource, ResourceType, unimplemented};
use domain::base::Ttl;
use domain::base::iana::{Rcode, Rtype};
use exchange::{ExchangeError, Server};
use message::{AddressUpdate, DnsName};
use resource_api::{Failure, Instance, Outcome, TypeDescription, Verb};
use std::fs;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Part of the deadline that is reserved for reporting the outcome.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);

/// Short, because a health check without a response does not fail the resource anyway.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval between queries that verify an update. Most servers return the new record immediately.
const VERIFY_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct NetworkName;

impl ResourceType for NetworkName {
    fn describe(&self) -> Future<Result<TypeDescription, String>> {
        params::describe("network-name")
    }

    fn open(&self, instance: &Instance, context: &Arc<MonitorContext>) -> Result<Arc<dyn Resource>, Outcome> {
        let name = |parameter: &str, text: &str| -> Result<DnsName, Outcome> {
            text.parse().map_err(|_| params::invalid_parameter(parameter, "is not a valid DNS name"))
        };
        let host_name = params::required_string(instance, "host_name")?;
        let address = params::required_string(instance, "address")?.parse();
        let server = params::required_string(instance, "server")?.parse();
        let ttl = params::duration(instance, "ttl")?.as_secs();
        Ok(Arc::new(NameResource {
            host_name: host_name.to_owned(),
            name: name("host_name", host_name)?,
            address: address.map_err(|_| {
                params::invalid_parameter("address", "must be an IP address, such as \"10.0.0.100\"")
            })?,
            server: server.map_err(|_| {
                params::invalid_parameter("server", "must be an address and port, such as \"10.0.0.53:53\"")
            })?,
            key_file: params::required_string(instance, "key_file")?.into(),
            zone: params::optional_string(instance, "zone")?.map(|text| name("zone", text)).transpose()?,
            ttl: Ttl::from_secs(
                u32::try_from(ttl).map_err(|_| params::invalid_parameter("ttl", "is too long"))?,
            ),
            online_marker: context.place.run_dir.join("network-name").join(instance.id.file_name()),
        }))
    }
}

struct NameResource {
    host_name: String,
    name: DnsName,
    address: IpAddr,
    server: SocketAddr,
    key_file: PathBuf,
    zone: Option<DnsName>,
    ttl: Ttl,
    /// Marker file that exists while the resource is online on this node.
    online_marker: PathBuf,
}

impl NameResource {
    async fn handle_request(&self, request: &Request) -> Result<Outcome, Outcome> {
        let until =
            Instant::now() + request.deadline.saturating_sub(DEADLINE_MARGIN.min(request.deadline / 2));
        match request.verb {
            Verb::Validate => self.load_server().map(|_| Outcome::done()),
            Verb::LooksAlive => self.check_local_state(),
            Verb::Probe | Verb::IsAlive => match self.check_local_state()? {
                here if here.is_success() => {
                    self.check_record(until.min(Instant::now() + HEALTH_CHECK_TIMEOUT)).await
                }
                other => Ok(other),
            },
            Verb::Online => self.online(until).await,
            Verb::Offline | Verb::Terminate => match fs::remove_file(&self.online_marker) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(failed(format!("cannot remove {}: {error}", self.online_marker.display())))
                }
                _ => Ok(Outcome::done()),
            },
            other => Ok(unimplemented(other)),
        }
    }

    /// Checks the marker file and the local addresses, without querying DNS.
    fn check_local_state(&self) -> Result<Outcome, Outcome> {
        if !optional_fs::is_present(&self.online_marker).map_err(|error| failed(error.to_string()))? {
            return Ok(Outcome::not_running());
        }
        match self.has_address()? {
            true => Ok(Outcome::running()),
            false => Ok(Outcome {
                text: format!("{} is not on this node", self.address),
                ..Outcome::not_running()
            }),
        }
    }

    fn has_address(&self) -> Result<bool, Outcome> {
        let interfaces = nix::ifaddrs::getifaddrs()
            .map_err(|error| failed(format!("cannot list the addresses of this node: {error}")))?;
        Ok(interfaces.filter_map(|interface| interface.address).any(|found| match self.address {
            IpAddr::V4(address) => found.as_sockaddr_in().is_some_and(|found| found.ip() == address),
            IpAddr::V6(address) => found.as_sockaddr_in6().is_some_and(|found| found.ip() == address),
        }))
    }

    fn load_server(&self) -> Result<Server, Outcome> {
        let key = key::read(&self.key_file);
        let key = key.map_err(|error| Outcome::failed(Failure::Arguments, format!("`key_file`: {error}")))?;
        Ok(Server { address: self.server, key })
    }

    /// Checks the DNS record. Without an authenticated response, the resource counts as running.
    async fn check_record(&self, until: Instant) -> Result<Outcome, Outcome> {
        let query = async {
            self.query_addresses(&self.load_server().map_err(|why| why.text)?, until)
                .await
                .map_err(|why| why.to_string())
        };
        match query.await {
            Ok(found) if self.is_expected_record(&found) => Ok(Outcome::running()),
            Ok(found) => Err(failed(self.describe_mismatch(&found))),
            Err(why) => {
                tracing::warn!(name = %self.host_name, %why, "cannot verify the DNS record");
                Ok(Outcome { text: format!("cannot verify the DNS record: {why}"), ..Outcome::running() })
            }
        }
    }

    fn require_address(&self) -> Result<(), Outcome> {
        match self.has_address()? {
            true => Ok(()),
            false => Err(failed(format!(
                "{} is not on this node; make the name depend on the `ip-address` resource that provides it",
                self.address
            ))),
        }
    }

    /// Replaces the addresses of the name, provided that they do not change between the query and the update.
    async fn update_record(&self, server: &Server, zone: &DnsName, until: Instant) -> Result<(), Outcome> {
        let previous = match self.query_addresses(server, until).await {
            Ok(Ok(addresses)) => addresses,
            // The response to the update is more specific.
            Ok(Err(_)) | Err(ExchangeError::Refused { .. }) => Vec::new(),
            Err(why) => return Err(exchange_failure(&why)),
        };
        // A node that stalled before the query may have seen the record of its successor.
        self.require_address()?;
        let update = AddressUpdate {
            zone,
            name: &self.name,
            address: self.address,
            ttl: self.ttl,
            previous: &previous,
        };
        let mut code = send_update(server, &update, until).await?;
        if code == Rcode::NXRRSET {
            // The addresses may have come from a wildcard record.
            code = send_update(server, &AddressUpdate { previous: &[], ..update }, until).await?;
        }
        match code {
            Rcode::NOERROR => Ok(()),
            Rcode::YXRRSET => {
                match self.query_addresses(server, until).await.map_err(|why| exchange_failure(&why))? {
                    // An earlier attempt was applied, and its response was lost.
                    found if self.is_expected_record(&found) => Ok(()),
                    found @ Ok(_) => Err(failed(format!(
                        "the record was changed during the update: {}",
                        self.describe_mismatch(&found)
                    ))),
                    Err(_) => Err(failed(self.describe_rejection(code, zone, server))),
                }
            }
            _ => Err(failed(self.describe_rejection(code, zone, server))),
        }
    }

    async fn online(&self, until: Instant) -> Result<Outcome, Outcome> {
        self.require_address()?;
        let server = self.load_server()?;
        let zone = self.find_zone(&server, until).await?;
        self.update_record(&server, &zone, until).await?;
        loop {
            let found = self.query_addresses(&server, until).await.map_err(|why| exchange_failure(&why))?;
            if self.is_expected_record(&found) {
                break;
            }
            if Instant::now() + VERIFY_INTERVAL >= until {
                let what = self.describe_mismatch(&found);
                return Err(failed(format!(
                    "{what}, although the server accepted the update of zone {zone}"
                )));
            }
            sleep(VERIFY_INTERVAL).await;
        }
        let created = self.online_marker.parent().map_or(Ok(()), fs::create_dir_all);
        created
            .and_then(|()| fs::write(&self.online_marker, format!("{} {}\n", self.host_name, self.address)))
            .map_err(|error| failed(format!("cannot write {}: {error}", self.online_marker.display())))?;
        Ok(Outcome::done())
    }

    async fn find_zone(&self, server: &Server, until: Instant) -> Result<DnsName, Outcome> {
        if let Some(zone) = &self.zone {
            return Ok(zone.clone());
        }
        let response = server.request(|id| message::build_query(id, &self.name, Rtype::SOA), until);
        let response = response.await.map_err(|why| exchange_failure(&why))?;
        message::parse_zone(&response).ok_or_else(|| {
            let code = response.header().rcode();
            failed(format!(
                "{} did not return the zone of {} ({code}); set `zone`, or set `server` to the zone's primary",
                self.server, self.host_name
            ))
        })
    }

    /// Queries the addresses of the name. The inner error is the target of a CNAME record.
    async fn query_addresses(
        &self,
        server: &Server,
        until: Instant,
    ) -> Result<Result<Vec<IpAddr>, String>, ExchangeError> {
        let rtype = message::record_type(self.address);
        let response = server.request(|id| message::build_query(id, &self.name, rtype), until).await?;
        match response.header().rcode() {
            Rcode::NOERROR | Rcode::NXDOMAIN => Ok(message::parse_addresses(&response)),
            // The query is valid, so the error concerns the server and says nothing about the name.
            code => Err(ExchangeError::Refused { server: self.server, code: code.to_string() }),
        }
    }

    fn is_expected_record(&self, found: &Result<Vec<IpAddr>, String>) -> bool {
        found.as_ref().is_ok_and(|found| *found == [self.address])
    }

    fn describe_mismatch(&self, found: &Result<Vec<IpAddr>, String>) -> String {
        let there = match found {
            Ok(none) if none.is_empty() => "has no address".to_owned(),
            Ok(others) => {
                let others: Vec<String> = others.iter().map(IpAddr::to_string).collect();
                format!("points to {}", others.join(", "))
            }
            Err(alias) => format!("is an alias of {alias}"),
        };
        format!("{} reports that {} {there} (expected only {})", self.server, self.host_name, self.address)
    }

    /// Explains the response code of a rejected update, and how to fix the cause.
    fn describe_rejection(&self, code: Rcode, zone: &DnsName, server: &Server) -> String {
        let (at, name, key) = (self.server, &self.host_name, server.key.name());
        let rtype = message::record_type(self.address);
        match code {
            Rcode::REFUSED => format!(
                "{at} rejected the update (REFUSED) because key `{key}` is not allowed to change {name}; add \
                 `update-policy {{ grant {key} name {name} {rtype}; }};` to zone `{zone}`, then run \
                 `rndc reconfig`"
            ),
            Rcode::NOTAUTH => format!(
                "{at} is not the primary of zone {zone} (NOTAUTH); find the primary with `dig @{} -p {} {zone} SOA`",
                at.ip(),
                at.port()
            ),
            Rcode::NOTZONE => {
                format!("{name} is not in zone {zone} (NOTZONE); omit `zone` to detect it automatically")
            }
            Rcode::YXRRSET => format!(
                "{name} is an alias (CNAME) and cannot also have an address record; remove the CNAME record, \
                 or use another `host_name`"
            ),
            Rcode::SERVFAIL => format!(
                "{at} could not apply the update (SERVFAIL), usually because the directory of zone {zone} is \
                 not writable; check the server log with `journalctl -u named`"
            ),
            Rcode::NOTIMP => {
                format!("{at} does not support updates (NOTIMP); `server` must be the zone's primary")
            }
            other => format!("{at} responded to the update of {name} with {other}; check the server log"),
        }
    }
}

impl Resource for NameResource {
    fn call(self: Arc<Self>, request: Request) -> Future<Outcome> {
        Box::pin(async move { self.handle_request(&request).await.unwrap_or_else(|why| why) })
    }
}

async fn send_update(server: &Server, update: &AddressUpdate<'_>, until: Instant) -> Result<Rcode, Outcome> {
    let response = server.request(|id| update.build_message(id), until).await;
    response.map(|response| response.header().rcode()).map_err(|why| exchange_failure(&why))
}

fn failed(text: String) -> Outcome {
    Outcome::failed(Failure::Generic, text)
}

fn exchange_failure(why: &ExchangeError) -> Outcome {
    failed(why.to_string())
}
