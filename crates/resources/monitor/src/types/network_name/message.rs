//! Builds DNS updates and queries, and parses the responses.

use domain::base::iana::{Class, Opcode, Rtype};
use domain::base::message_builder::{AdditionalBuilder, PushError};
use domain::base::rdata::UnknownRecordData;
use domain::base::{Message, MessageBuilder, Name, ToName, Ttl};
use domain::rdata::{A, Aaaa, Cname, Soa};
use std::net::IpAddr;

/// A domain name.
pub(super) type DnsName = Name<Vec<u8>>;

/// A request that has not been signed yet.
pub(super) type UnsignedRequest = AdditionalBuilder<Vec<u8>>;

/// A DNS response.
pub(super) type Response = Message<Vec<u8>>;

/// Returns the record type (A or AAAA) for `address`.
pub(super) fn record_type(address: IpAddr) -> Rtype {
    match address {
        IpAddr::V4(_) => Rtype::A,
        IpAddr::V6(_) => Rtype::AAAA,
    }
}

/// Builds a query for the records of `name`.
pub(super) fn build_query(id: u16, name: &DnsName, rtype: Rtype) -> Result<UnsignedRequest, PushError> {
    let mut message = MessageBuilder::new_vec();
    message.header_mut().set_id(id);
    let mut message = message.question();
    message.push((name, rtype, Class::IN))?;
    Ok(message.additional())
}

/// An update that sets the address of a name.
pub(super) struct AddressUpdate<'a> {
    pub(super) zone: &'a DnsName,
    pub(super) name: &'a DnsName,
    pub(super) address: IpAddr,
    pub(super) ttl: Ttl,
    /// The server applies the update only if the name has exactly these addresses of that family.
    pub(super) previous: &'a [IpAddr],
}

impl AddressUpdate<'_> {
    /// Builds an update that atomically replaces all of the name's records of this address family. It has the
    /// prerequisite that the name is not an alias, because a server would then silently ignore the new record.
    pub(super) fn build_message(&self, id: u16) -> Result<UnsignedRequest, PushError> {
        let empty_rdata =
            |rtype| UnknownRecordData::from_octets(rtype, [0_u8; 0]).map_err(|_| PushError::ShortBuf);
        let mut message = MessageBuilder::new_vec();
        message.header_mut().set_id(id);
        message.header_mut().set_opcode(Opcode::UPDATE);
        let mut zone = message.question();
        zone.push((self.zone, Rtype::SOA, Class::IN))?;
        let mut prerequisites = zone.answer();
        prerequisites.push((self.name, Class::NONE, Ttl::ZERO, empty_rdata(Rtype::CNAME)?))?;
        if self.previous.is_empty() {
            prerequisites.push((
                self.name,
                Class::NONE,
                Ttl::ZERO,
                empty_rdata(record_type(self.address))?,
            ))?;
        }
        for previous in self.previous {
            match *previous {
                IpAddr::V4(address) => {
                    prerequisites.push((self.name, Class::IN, Ttl::ZERO, A::new(address)))?;
                }
                IpAddr::V6(address) => {
                    prerequisites.push((self.name, Class::IN, Ttl::ZERO, Aaaa::new(address)))?;
                }
            }
        }
        let mut updates = prerequisites.authority();
        updates.push((self.name, Class::ANY, Ttl::ZERO, empty_rdata(record_type(self.address))?))?;
        match self.address {
            IpAddr::V4(address) => updates.push((self.name, Class::IN, self.ttl, A::new(address)))?,
            IpAddr::V6(address) => updates.push((self.name, Class::IN, self.ttl, Aaaa::new(address)))?,
        }
        Ok(updates.additional())
    }
}

/// Extracts the zone of a name from the response to an SOA query.
pub(super) fn parse_zone(response: &Response) -> Option<DnsName> {
    // The SOA record is in the answer section for the zone apex, and in the authority section for any other name.
    [response.answer(), response.authority()].into_iter().flatten().find_map(|section| {
        let soa = section.limit_to::<Soa<_>>().flatten().next()?;
        Some(soa.owner().to_name())
    })
}

/// Returns the sorted addresses in a response. The error is the target of a CNAME record.
pub(super) fn parse_addresses(response: &Response) -> Result<Vec<IpAddr>, String> {
    let Ok(section) = response.answer() else { return Ok(Vec::new()) };
    if let Some(alias) = section.limit_to::<Cname<_>>().flatten().next() {
        return Err(alias.data().cname().to_string());
    }
    let v4 = section.limit_to::<A>().flatten().map(|record| IpAddr::V4(record.data().addr()));
    let v6 = section.limit_to::<Aaaa>().flatten().map(|record| IpAddr::V6(record.data().addr()));
    let mut found: Vec<IpAddr> = v4.chain(v6).collect();
    found.sort_unstable();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn update_is_one_message_with_prerequisite() {
        let (zone, name) = ("example.org".parse().unwrap(), "db.example.org".parse().unwrap());
        let (address, ttl) = ("fd00::1".parse().unwrap(), Ttl::from_secs(60));
        let replacement = AddressUpdate { zone: &zone, name: &name, address, ttl, previous: &[] };
        let message = replacement.build_message(7).unwrap().into_message();
        let header = message.header();
        assert_eq!((header.id(), header.opcode(), header.qr()), (7, Opcode::UPDATE, false));
        let counts = message.header_counts();
        assert_eq!((counts.zocount(), counts.prcount(), counts.upcount()), (1, 2, 2));
        assert_eq!(message.sole_question().unwrap().qname().to_string(), "example.org");
        let classes: Vec<_> = message.authority().unwrap().flatten().map(|record| record.class()).collect();
        assert_eq!(classes, [Class::ANY, Class::IN]);
        let condition = message.answer().unwrap().flatten().next().unwrap();
        assert_eq!((condition.class(), condition.rtype()), (Class::NONE, Rtype::CNAME));
    }

    #[test]
    fn truncated_response_has_no_records() {
        // A header that announces three records, followed by none.
        let mut bytes = vec![0_u8; 12];
        bytes[7] = 3;
        let response = Response::from_octets(bytes).unwrap();
        assert_eq!((parse_addresses(&response), parse_zone(&response)), (Ok(Vec::new()), None));
    }
}
