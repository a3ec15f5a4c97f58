//! A minimal synchronous netlink client: message encoding, parsing, and requests.
//!
//! Traffic control, nftables, socket diagnostics and address messages share one format: a netlink header, a fixed
//! family-specific header, and a list of attributes, which may be nested. The kernel processes a request during the
//! call that sends it, so the response is available immediately afterwards.

use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, sockopt};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

const NLMSG_HDRLEN: usize = 16;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;

const NLM_F_REQUEST: u16 = 0x1;
const NLM_F_ACK: u16 = 0x4;
const NLM_F_DUMP: u16 = 0x300;
/// Fail if the object exists.
pub(crate) const NLM_F_EXCL: u16 = 0x200;
/// Replace the object if it exists.
pub(crate) const NLM_F_REPLACE: u16 = 0x100;
/// Create the object if it does not exist.
pub(crate) const NLM_F_CREATE: u16 = 0x400;
/// Append to the end of the list (for rules).
pub(crate) const NLM_F_APPEND: u16 = 0x800;
/// Set in a response if the data changed during the dump, which may therefore be incomplete.
const NLM_F_DUMP_INTR: u16 = 0x10;

/// Size of the receive buffer. The kernel sends no larger datagram to a reader with a buffer of this size.
const RECEIVE_BUFFER_BYTES: usize = 32 << 10;

/// Maximum number of attempts of an interrupted dump. The last result is used even if it was interrupted.
const DUMP_ATTEMPTS_MAX: u32 = 5;

/// Marks an attribute that contains nested attributes.
const NLA_F_NESTED: u16 = 0x8000;

/// A request under construction.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    bytes: Vec<u8>,
}

impl Message {
    /// Creates a request of type `kind` with the family-specific header `family_header`.
    pub(crate) fn new(kind: u16, flags: u16, family_header: &[u8]) -> Self {
        let mut bytes = vec![0; NLMSG_HDRLEN];
        bytes[4..6].copy_from_slice(&kind.to_ne_bytes());
        bytes[6..8].copy_from_slice(&(NLM_F_REQUEST | flags).to_ne_bytes());
        bytes.extend(family_header);
        Self { bytes }
    }

    /// Appends an attribute.
    pub(crate) fn with_bytes(mut self, kind: u16, value: &[u8]) -> Self {
        push_attribute(&mut self.bytes, kind, value);
        self
    }

    /// Appends a NUL-terminated string attribute.
    pub(crate) fn with_string(self, kind: u16, text: &str) -> Self {
        self.with_bytes(kind, &nul_terminated(text))
    }

    /// Appends a nested attribute.
    pub(crate) fn with_nested(self, kind: u16, list: &AttributeList) -> Self {
        self.with_bytes(kind | NLA_F_NESTED, &list.0)
    }

    fn encode(mut self, sequence: u32, more_flags: u16) -> Vec<u8> {
        let length = u32::try_from(self.bytes.len()).unwrap_or(u32::MAX);
        let flags = read_u16(&self.bytes, 6).unwrap_or_default() | more_flags;
        self.bytes[..4].copy_from_slice(&length.to_ne_bytes());
        self.bytes[6..8].copy_from_slice(&flags.to_ne_bytes());
        self.bytes[8..12].copy_from_slice(&sequence.to_ne_bytes());
        self.bytes
    }
}

/// A list of attributes under construction.
#[derive(Debug, Default, Clone)]
pub(crate) struct AttributeList(Vec<u8>);

impl AttributeList {
    pub(crate) fn with_bytes(mut self, kind: u16, value: &[u8]) -> Self {
        push_attribute(&mut self.0, kind, value);
        self
    }

    /// Appends a `u32` attribute in network byte order, as nftables requires.
    pub(crate) fn with_be32(self, kind: u16, value: u32) -> Self {
        self.with_bytes(kind, &value.to_be_bytes())
    }

    pub(crate) fn with_string(self, kind: u16, text: &str) -> Self {
        self.with_bytes(kind, &nul_terminated(text))
    }

    pub(crate) fn with_nested(self, kind: u16, list: &Self) -> Self {
        self.with_bytes(kind | NLA_F_NESTED, &list.0)
    }
}

fn nul_terminated(text: &str) -> Vec<u8> {
    text.bytes().chain([0]).collect()
}

fn push_attribute(bytes: &mut Vec<u8>, kind: u16, value: &[u8]) {
    bytes.extend(u16::try_from(value.len() + 4).unwrap_or(u16::MAX).to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
}

/// A message from the kernel: its type, and the payload after the netlink header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) kind: u16,
    pub(crate) body: Vec<u8>,
}

impl Reply {
    /// The attributes that follow a family-specific header of `header_bytes` bytes.
    pub(crate) fn attributes(&self, header_bytes: usize) -> impl Iterator<Item = (u16, &[u8])> {
        attributes(self.body.get(header_bytes..).unwrap_or_default())
    }
}

/// Iterates over a list of attributes. Stops at the first truncated attribute.
pub(crate) fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let (length, kind) = (usize::from(read_u16(bytes, 0)?), read_u16(bytes, 2)?);
        let value = bytes.get(4..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        // The top two bits are flags (NLA_F_NESTED, NLA_F_NET_BYTEORDER), not part of the type.
        Some((kind & 0x3fff, value))
    })
}

/// Decodes a string attribute, without its terminating NUL.
pub(crate) fn read_string(value: &[u8]) -> String {
    String::from_utf8_lossy(value.strip_suffix(&[0]).unwrap_or(value)).into_owned()
}

/// Reads a `u16` in native byte order.
pub(crate) fn read_u16(bytes: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(bytes.get(offset..offset + 2)?.try_into().ok()?))
}

/// Reads a `u32` in native byte order.
pub(crate) fn read_u32(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(offset..offset + 4)?.try_into().ok()?))
}

/// A netlink socket for one protocol. It stays in the network namespace of the thread that opened it.
#[derive(Debug)]
pub(crate) struct Netlink {
    socket: OwnedFd,
    sequence: u32,
}

impl AsFd for Netlink {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Netlink {
    /// Opens a socket. `None` selects `NETLINK_ROUTE` (interfaces, addresses and traffic control).
    pub(crate) fn open(protocol: Option<Protocol>) -> io::Result<Self> {
        Self::with_socket(open_socket(protocol, SocketFlags::CLOEXEC, 0)?)
    }

    /// Wraps an open socket. Discards responses that a killed previous user left unread, because their sequence numbers
    /// would match those of the next requests.
    pub(crate) fn with_socket(socket: OwnedFd) -> io::Result<Self> {
        while rustix::net::recv(&socket, &mut [0; 1][..], RecvFlags::DONTWAIT).is_ok() {}
        // Without a timeout, a missing response would block the daemon forever.
        sockopt::set_socket_timeout(&socket, sockopt::Timeout::Recv, Some(Duration::from_secs(1)))?;
        Ok(Self { socket, sequence: 0 })
    }

    /// Sends a request and waits for the acknowledgement or error.
    pub(crate) fn request(&mut self, message: Message) -> io::Result<()> {
        self.send_and_receive(message, NLM_F_ACK).map(drop)
    }

    /// Sends a dump request and returns all responses. Repeats an interrupted dump.
    pub(crate) fn dump(&mut self, message: &Message) -> io::Result<Vec<Reply>> {
        let mut response = self.send_and_receive(message.clone(), NLM_F_DUMP)?;
        for _ in 1..DUMP_ATTEMPTS_MAX {
            if !response.1 {
                break;
            }
            response = self.send_and_receive(message.clone(), NLM_F_DUMP)?;
        }
        Ok(response.0)
    }

    /// Sends a request. Returns its responses, and whether the dump was interrupted.
    fn send_and_receive(&mut self, message: Message, flags: u16) -> io::Result<(Vec<Reply>, bool)> {
        let sequence = self.next_sequence();
        rustix::net::send(&self.socket, &message.encode(sequence, flags), SendFlags::empty())?;
        let (mut replies, mut interrupted) = (Vec::new(), false);
        loop {
            for received in self.receive()? {
                if received.sequence != sequence {
                    continue;
                }
                interrupted |= received.interrupted;
                match received.final_errno() {
                    Some(0) => return Ok((replies, interrupted)),
                    Some(error) => return Err(io::Error::from_raw_os_error(error)),
                    None => replies.push(received.reply),
                }
            }
        }
    }

    /// Sends `messages` as one atomic batch: either all are applied, or none is and the first error is returned.
    /// `delimiters` are the messages that begin and end the batch.
    pub(crate) fn send_batch(
        &mut self,
        delimiters: (Message, Message),
        messages: Vec<Message>,
    ) -> io::Result<()> {
        let first = self.next_sequence();
        let mut bytes = delimiters.0.encode(first, 0);
        let mut last = first;
        for message in messages {
            last = self.next_sequence();
            bytes.extend(message.encode(last, NLM_F_ACK));
        }
        bytes.extend(delimiters.1.encode(self.next_sequence(), 0));
        rustix::net::send(&self.socket, &bytes, SendFlags::empty())?;
        let mut error = None;
        loop {
            for received in self.receive()? {
                let Some(errno) = received.final_errno() else { continue };
                if !(first..=last).contains(&received.sequence) {
                    continue;
                }
                if errno != 0 && error.is_none() {
                    error = Some(io::Error::from_raw_os_error(errno));
                }
                // Without the required privileges, the only response is an error for the begin message.
                if received.sequence == last || received.sequence == first {
                    return error.map_or(Ok(()), Err);
                }
            }
        }
    }

    fn next_sequence(&mut self) -> u32 {
        // Wrap around only after 2^30 messages. The sequence numbers of a batch must be consecutive.
        self.sequence = self.sequence % 0x4000_0000 + 1;
        self.sequence
    }

    fn receive(&self) -> io::Result<Vec<Received>> {
        let mut buffer = vec![0; RECEIVE_BUFFER_BYTES];
        let (count, _) = rustix::net::recv(&self.socket, buffer.as_mut_slice(), RecvFlags::empty())?;
        Ok(parse_datagram(&buffer[..count]))
    }
}

/// Opens a netlink socket that is subscribed to the multicast groups in the bit mask `groups`.
pub(crate) fn open_socket(
    protocol: Option<Protocol>,
    flags: SocketFlags,
    groups: u32,
) -> io::Result<OwnedFd> {
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
    rustix::net::bind(&socket, &SocketAddrNetlink::new(0, groups))?;
    Ok(socket)
}

struct Received {
    sequence: u32,
    interrupted: bool,
    reply: Reply,
}

impl Received {
    /// If this message ends a response, returns zero or the error number.
    fn final_errno(&self) -> Option<i32> {
        match self.reply.kind {
            // An acknowledgement is an error message with code 0. Error codes are negative.
            NLMSG_ERROR => Some(read_u32(&self.reply.body, 0)?.cast_signed().wrapping_neg()),
            NLMSG_DONE => Some(read_u32(&self.reply.body, 0).unwrap_or(0).cast_signed().wrapping_neg()),
            _ => None,
        }
    }
}

/// Parses the messages in a datagram. Stops at the first truncated or malformed message.
fn parse_datagram(mut bytes: &[u8]) -> Vec<Received> {
    let mut all = Vec::new();
    while let (Some(length), Some(kind), Some(flags), Some(sequence)) =
        (read_u32(bytes, 0), read_u16(bytes, 4), read_u16(bytes, 6), read_u32(bytes, 8))
    {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let Some(body) = bytes.get(NLMSG_HDRLEN..length) else { break };
        let reply = Reply { kind, body: body.to_vec() };
        all.push(Received { sequence, interrupted: flags & NLM_F_DUMP_INTR != 0, reply });
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_round_trips() {
        let inner = AttributeList::default().with_be32(1, 7).with_string(2, "x");
        let message =
            Message::new(44, NLM_F_CREATE, &[9; 4]).with_bytes(1, &[1, 2, 3]).with_nested(2, &inner);
        let bytes = message.encode(5, NLM_F_ACK);
        let received = parse_datagram(&bytes).remove(0);
        assert_eq!((received.sequence, received.reply.kind), (5, 44));
        let attributes: Vec<_> = received.reply.attributes(4).collect();
        assert_eq!(attributes[0], (1, &[1, 2, 3][..]));
        let inner: Vec<_> = super::attributes(attributes[1].1).collect();
        assert_eq!((attributes[1].0, inner), (2, vec![(1, &[0, 0, 0, 7][..]), (2, &b"x\0"[..])]));
    }

    #[test]
    fn unread_responses_of_previous_user_are_discarded() {
        let interface = |index: u32| {
            let mut structure = [0; 16];
            structure[4..8].copy_from_slice(&index.to_ne_bytes());
            Message::new(18, 0, &structure)
        };
        let killed = Netlink::open(None).unwrap();
        // This interface does not exist. The unread error has the sequence number of the successor's first request.
        let request = interface(u32::MAX >> 1).encode(1, NLM_F_ACK);
        rustix::net::send(&killed.socket, &request, SendFlags::empty()).unwrap();
        let mut successor = Netlink::with_socket(killed.socket).unwrap();
        successor.request(interface(1)).expect("the loopback interface exists");
        successor.request(interface(u32::MAX >> 1)).expect_err("the interface does not exist");
    }

    #[test]
    fn truncated_or_corrupted_messages_are_skipped() {
        let whole = Message::new(44, 0, &[0; 4]).with_bytes(1, &[1; 5]).encode(1, 0);
        for length in 0..whole.len() {
            assert!(parse_datagram(&whole[..length]).is_empty());
            let mut corrupted = whole.clone();
            corrupted[length] = 0xff;
            for received in parse_datagram(&corrupted) {
                received.reply.attributes(4).count();
            }
        }
    }
}
