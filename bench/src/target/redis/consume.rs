//! Consumes from Redis with consecutive blocking `XREAD` commands, each covering all streams of a connection.

use std::sync::Arc;

use super::super::{Consumer, Partition, ProtocolError};
use super::resp::{Element, put_bulk, put_number};
use super::stream_name;

/// Maximum entries per stream in one reply.
const ENTRIES_MAX: &[u8] = b"1000";

/// A consumer connection with one request in flight. Replies are parsed entry by entry as they arrive.
#[derive(Debug)]
pub(super) struct RedisConsumer {
    streams: Vec<Stream>,
    /// Streams remaining in the current reply, once its header has been read.
    streams_left: Option<usize>,
    /// Entries remaining in the current stream, whose index is `reading`.
    entries_left: usize,
    reading: usize,
}

#[derive(Debug)]
struct Stream {
    partition: Partition,
    name: String,
    /// Id of the last entry read.
    last_entry: Vec<u8>,
}

impl RedisConsumer {
    /// Reads `partitions` from their first record.
    pub(super) fn new(topics: &Arc<[String]>, partitions: &[Partition]) -> Self {
        let streams = partitions.iter().map(|&partition| {
            let name = stream_name(topics, partition);
            Stream { partition, name, last_entry: b"0-0".to_vec() }
        });
        Self { streams: streams.collect(), streams_left: None, entries_left: 0, reading: 0 }
    }

    fn send_request(&self, out: &mut Vec<u8>) {
        let options: [&[u8]; 6] = [b"XREAD", b"COUNT", ENTRIES_MAX, b"BLOCK", b"0", b"STREAMS"];
        put_number(out, b'*', options.len() + 2 * self.streams.len());
        options.iter().for_each(|option| put_bulk(out, option));
        self.streams.iter().for_each(|stream| put_bulk(out, stream.name.as_bytes()));
        self.streams.iter().for_each(|stream| put_bulk(out, &stream.last_entry));
    }

    /// Consumes the next part of a reply from the front of `bytes`, and returns whether that part was complete.
    fn take_piece(
        &mut self,
        bytes: &mut &[u8],
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<bool, ProtocolError> {
        let mut rest = *bytes;
        let mut next = || Element::take(&mut rest);
        match self.streams_left {
            None => match next()? {
                None => return Ok(false),
                Some(Element::Array(streams)) => self.streams_left = Some(streams),
                Some(other) => return Err(unexpected(other)),
            },
            Some(streams_left) if self.entries_left == 0 => {
                let [Some(pair), Some(name), Some(entries)] = [next()?, next()?, next()?] else {
                    return Ok(false);
                };
                let (Element::Array(2), Element::Bulk(name), Element::Array(entries)) = (pair, name, entries)
                else {
                    return Err(unexpected(pair));
                };
                let reading = self.streams.iter().position(|stream| stream.name.as_bytes() == name);
                self.reading = reading.ok_or_else(|| unexpected(Element::Bulk(name)))?;
                self.entries_left = entries;
                self.streams_left = Some(streams_left - 1);
            }
            Some(_) => {
                let [Some(pair), Some(id), Some(fields)] = [next()?, next()?, next()?] else {
                    return Ok(false);
                };
                let (Element::Array(2), Element::Bulk(id), Element::Array(fields)) = (pair, id, fields)
                else {
                    return Err(unexpected(pair));
                };
                let mut value = None;
                for _ in 0..fields {
                    value = next()?;
                    if value.is_none() {
                        return Ok(false);
                    }
                }
                // The value's field is the last one.
                let Some(Element::Bulk(value)) = value else { return Err(unexpected(pair)) };
                let stream = &mut self.streams[self.reading];
                take(stream.partition, value);
                stream.last_entry.clear();
                stream.last_entry.extend_from_slice(id);
                self.entries_left -= 1;
            }
        }
        *bytes = rest;
        Ok(true)
    }
}

fn unexpected(element: Element<'_>) -> ProtocolError {
    ProtocolError::new(format!("{element:?} in the reply to an XREAD"))
}

impl Consumer for RedisConsumer {
    fn start(&mut self, out: &mut Vec<u8>) {
        self.send_request(out);
    }

    fn parse(
        &mut self,
        bytes: &[u8],
        out: &mut Vec<u8>,
        take: &mut dyn FnMut(Partition, &[u8]),
    ) -> Result<usize, ProtocolError> {
        let mut rest = bytes;
        while self.take_piece(&mut rest, take)? {
            if self.streams_left == Some(0) && self.entries_left == 0 {
                self.streams_left = None;
                self.send_request(out);
                break;
            }
        }
        Ok(bytes.len() - rest.len())
    }
}
