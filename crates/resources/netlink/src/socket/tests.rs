//! Tests with read-only requests to the kernel, and with a mock whose responses are queued on a socket pair.

use super::*;
use crate::reply::{NLM_F_DUMP_INTR, NLMSG_DONE, NLMSG_ERROR};
use crate::route::RTM_GETLINK;
use std::os::unix::net::UnixDatagram;

const NLMSG_NOOP: u16 = 1;
const LOOPBACK_INDEX: u32 = 1;
const MISSING_INDEX: u32 = u32::MAX >> 1;

fn get_link(index: u32) -> Message {
    Message::new(RTM_GETLINK, 0, &[0, index, 0, 0].map(u32::to_ne_bytes).concat())
}

fn delimiters() -> (Message, Message) {
    (Message::new(NLMSG_NOOP, 0, &[]), Message::new(NLMSG_NOOP, 0, &[]))
}

fn errno_of<T>(result: io::Result<T>) -> Option<Errno> {
    Errno::from_io_error(&result.err()?)
}

/// Returns a socket that will receive `datagrams`, and its peer.
fn mock(datagrams: &[Vec<u8>]) -> (Socket, UnixDatagram) {
    let (client, peer) = UnixDatagram::pair().unwrap();
    let socket = Socket::adopt(client.into()).unwrap();
    peer.set_nonblocking(true).unwrap();
    for datagram in datagrams {
        peer.send(datagram).unwrap();
    }
    (socket, peer)
}

fn response(kind: u16, flags: u16, sequence: u32, value: i32) -> Vec<u8> {
    Message::new(kind, flags, &value.to_ne_bytes()).encode(sequence, 0).unwrap()
}

fn ack(sequence: u32) -> Vec<u8> {
    response(NLMSG_ERROR, 0, sequence, 0)
}

fn error(sequence: u32, errno: Errno) -> Vec<u8> {
    response(NLMSG_ERROR, 0, sequence, -errno.raw_os_error())
}

#[test]
fn unread_responses_of_previous_user_are_discarded() {
    let killed = Socket::open(Protocol::Route).unwrap();
    // The unread error has the sequence number of the successor's first request.
    let request = get_link(MISSING_INDEX).encode(1, NLM_F_ACK).unwrap();
    rustix::net::send(&killed, &request, SendFlags::empty()).unwrap();
    let mut successor = Socket::adopt(killed.descriptor).unwrap();
    successor.request(&get_link(LOOPBACK_INDEX)).unwrap();
    assert_eq!(errno_of(successor.request(&get_link(MISSING_INDEX))), Some(Errno::NODEV));
}

#[test]
fn batch_is_acknowledged_when_sequence_number_wraps() {
    let mut socket = Socket::open(Protocol::Route).unwrap();
    let valid = [LOOPBACK_INDEX; 3].map(get_link);
    let invalid = [LOOPBACK_INDEX, MISSING_INDEX, LOOPBACK_INDEX].map(get_link);
    for sequence in u32::MAX - 6..=u32::MAX {
        socket.sequence = sequence;
        socket.send_batch(&delimiters(), &valid).unwrap();
        socket.request(&get_link(LOOPBACK_INDEX)).unwrap();
        socket.sequence = sequence;
        assert_eq!(errno_of(socket.send_batch(&delimiters(), &invalid)), Some(Errno::NODEV), "{sequence}");
    }
}

#[test]
fn batch_returns_first_error_and_ignores_other_sequence_numbers() {
    let responses = [error(99, Errno::PERM), ack(2), error(3, Errno::NOENT), error(4, Errno::EXIST)];
    let (mut socket, _peer) = mock(&responses);
    assert_eq!(errno_of(socket.send_batch(&delimiters(), &[1, 2, 3].map(get_link))), Some(Errno::NOENT));
}

#[test]
fn error_for_begin_message_ends_batch() {
    let (mut socket, _peer) = mock(&[error(1, Errno::PERM)]);
    assert_eq!(errno_of(socket.send_batch(&delimiters(), &[1, 2].map(get_link))), Some(Errno::PERM));
}

#[test]
fn empty_or_oversized_batch_is_not_sent() {
    let (mut socket, peer) = mock(&[]);
    socket.send_batch(&delimiters(), &[]).unwrap();
    let messages = [get_link(1), get_link(1).with_bytes(1, &vec![0; 1 << 16])];
    assert_eq!(errno_of(socket.send_batch(&delimiters(), &messages)), Some(Errno::MSGSIZE));
    assert_eq!(errno_of(peer.recv(&mut [0])), Some(Errno::AGAIN));
}

#[test]
fn malformed_and_unrelated_responses_are_ignored() {
    let without_code = Message::new(NLMSG_ERROR, 0, &[]).encode(1, 0).unwrap();
    let truncated = ack(1)[..18].to_vec();
    let responses = [vec![], vec![0xff; 40], without_code, truncated, ack(2), error(1, Errno::EXIST)];
    let (mut socket, _peer) = mock(&responses);
    assert_eq!(errno_of(socket.request(&get_link(1))), Some(Errno::EXIST));
}

#[test]
fn missing_response_times_out() {
    let (mut socket, _peer) = mock(&[]);
    let timeout = sockopt::socket_timeout(&socket, sockopt::Timeout::Recv).unwrap();
    assert_eq!(timeout, Some(Duration::from_secs(1)));
    assert_eq!(errno_of(socket.request(&get_link(1))), Some(Errno::AGAIN));
}

#[test]
fn interrupted_dump_is_repeated_up_to_limit() {
    for (interruptions, expected_attempts) in [(0, 1), (2, 3), (6, DUMP_ATTEMPTS_MAX)] {
        let attempt = |sequence: u32| {
            let flags = if sequence <= interruptions { NLM_F_DUMP_INTR } else { 0 };
            [response(44, flags, sequence, sequence.cast_signed()), response(NLMSG_DONE, 0, sequence, 0)]
                .concat()
        };
        let (mut socket, _peer) = mock(&[1, 2, 3, 4, 5, 6].map(attempt));
        let expected = Reply { kind: 44, body: expected_attempts.to_ne_bytes().to_vec() };
        assert_eq!(socket.dump(&get_link(0)).unwrap(), [expected]);
    }
}

#[test]
fn error_at_end_of_dump_is_returned() {
    let done = response(NLMSG_DONE, 0, 1, -Errno::NOENT.raw_os_error());
    let (mut socket, _peer) = mock(&[response(44, 0, 1, 0), done]);
    assert_eq!(errno_of(socket.dump(&get_link(0))), Some(Errno::NOENT));
}
