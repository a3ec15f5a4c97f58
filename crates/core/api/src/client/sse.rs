//! An incremental parser for the subset of server-sent events that the API uses.
//!
//! The format is defined in the HTML Living Standard (html.spec.whatwg.org, section 9.2.6). Lines end in
//! LF, CR LF or CR and have the form `field: value`. An empty line ends a message. A line that begins with
//! a colon is a comment and serves as a keepalive. `id` and `retry` are ignored.

/// The maximum total size of a message. An event field holds at most 64 items of 500 characters, so
/// 1 MiB is far more than a valid event needs.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// One message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Message {
    /// The event type; empty if the message has none.
    pub(super) event: String,
    /// The data lines, joined by newlines.
    pub(super) data: Vec<u8>,
}

/// A message or line exceeds the size limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MessageTooLongError;

/// Parser state: the partial message, and the complete messages that have not been taken yet.
#[derive(Debug, Default)]
pub(super) struct Parser {
    line: Vec<u8>,
    message: Message,
    has_data: bool,
    after_cr: bool,
    done: std::collections::VecDeque<Message>,
}

impl Parser {
    /// Feeds received bytes to the parser.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), MessageTooLongError> {
        for &byte in bytes {
            let second_of_pair = self.after_cr && byte == b'\n';
            self.after_cr = byte == b'\r';
            match byte {
                _ if second_of_pair => {}
                b'\n' | b'\r' => self.end_line(),
                _ => self.line.push(byte),
            }
            if self.line.len() + self.message.data.len() > MESSAGE_BYTES_MAX {
                return Err(MessageTooLongError);
            }
        }
        Ok(())
    }

    /// Takes the next complete message.
    pub(super) fn pop(&mut self) -> Option<Message> {
        self.done.pop_front()
    }

    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        if line.is_empty() {
            let message = std::mem::take(&mut self.message);
            if std::mem::take(&mut self.has_data) {
                self.done.push_back(message);
            }
            return;
        }
        let colon = line.iter().position(|byte| *byte == b':').unwrap_or(line.len());
        let (field, value) = line.split_at(colon);
        let value = value.strip_prefix(b":").unwrap_or(value);
        let value = value.strip_prefix(b" ").unwrap_or(value);
        match field {
            b"data" => {
                if std::mem::replace(&mut self.has_data, true) {
                    self.message.data.push(b'\n');
                }
                self.message.data.extend_from_slice(value);
            }
            b"event" => self.message.event = String::from_utf8_lossy(value).into_owned(),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(chunks: &[&[u8]]) -> Vec<Message> {
        let mut parser = Parser::default();
        for chunk in chunks {
            parser.push(chunk).unwrap();
        }
        std::iter::from_fn(|| parser.pop()).collect()
    }

    fn message(event: &str, data: &str) -> Message {
        Message { event: event.to_owned(), data: data.as_bytes().to_vec() }
    }

    #[test]
    fn parsing_is_independent_of_chunk_boundaries() {
        let bytes =
            b": hello\r\n\r\nevent: x\ndata: one\ndata:two\rid: 7\n\ndata\n\nevent: lost\n\ndata: cut";
        let whole = vec![message("x", "one\ntwo"), message("", "")];
        for at in 0..bytes.len() {
            let (head, tail) = bytes.split_at(at);
            assert_eq!(parse(&[head, tail]), whole, "cut at {at}");
        }
        let single: Vec<&[u8]> = bytes.chunks(1).collect();
        assert_eq!(parse(&single), whole);
    }

    #[test]
    fn oversized_message_is_rejected() {
        let mut parser = Parser::default();
        let mut pushed = 0;
        while parser.push(&[b'a'; 4096]).is_ok() {
            pushed += 4096;
            assert!(pushed <= MESSAGE_BYTES_MAX);
        }
        let mut parser = Parser::default();
        let line = [b"data: ".to_vec(), vec![b'a'; 4096], b"\n".to_vec()].concat();
        assert!((0..MESSAGE_BYTES_MAX / 4096 + 1).any(|_| parser.push(&line) == Err(MessageTooLongError)));
    }
}
