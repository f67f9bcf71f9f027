//! Produces to Redis streams. A request is one `XADD` per record, pipelined.

use std::collections::VecDeque;
use std::sync::Arc;

use super::super::{Parsed, Partition, Producer, ProtocolError, Records, Response};
use super::resp::{Element, put_bulk, put_number};
use super::{KEY_FIELD, VALUE_FIELD, stream_name};

/// A producer connection.
#[derive(Debug)]
pub(super) struct RedisProducer {
    topics: Arc<[String]>,
    /// Outstanding requests, oldest first.
    waiting: VecDeque<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    request: u32,
    replies: usize,
    refused: Option<String>,
}

impl RedisProducer {
    pub(super) fn new(topics: Arc<[String]>) -> Self {
        Self { topics, waiting: VecDeque::new() }
    }
}

impl Producer for RedisProducer {
    fn encode(&mut self, request: u32, partition: Partition, records: &Records, out: &mut Vec<u8>) {
        let mut target = Vec::new();
        put_bulk(&mut target, b"XADD");
        put_bulk(&mut target, stream_name(&self.topics, partition).as_bytes());
        put_bulk(&mut target, b"*"); // the broker numbers the entries
        for record in records.iter() {
            let fields = 1 + usize::from(record.key.is_some());
            put_number(out, b'*', 3 + 2 * fields);
            out.extend_from_slice(&target);
            if let Some(key) = record.key {
                put_bulk(out, KEY_FIELD);
                put_bulk(out, key);
            }
            put_bulk(out, VALUE_FIELD);
            put_bulk(out, record.value);
        }
        self.waiting.push_back(Waiting { request, replies: records.len(), refused: None });
    }

    fn parse(&mut self, bytes: &[u8], _out: &mut Vec<u8>) -> Result<Parsed, ProtocolError> {
        let mut rest = bytes;
        let Some(waiting) = self.waiting.front_mut() else {
            return match Element::take(&mut rest)? {
                None => Ok(Parsed { length: 0, response: None }),
                Some(element) => Err(ProtocolError::new(format!("{element:?} without a request"))),
            };
        };
        while waiting.replies > 0 {
            match Element::take(&mut rest)? {
                None => break,
                Some(Element::Bulk(_entry)) => {}
                Some(Element::Error(message)) => {
                    let code = message.split(' ').next().unwrap_or_default();
                    waiting.refused.get_or_insert_with(|| code.to_owned());
                }
                Some(element) => return Err(ProtocolError::new(format!("{element:?} for an XADD"))),
            }
            waiting.replies -= 1;
        }
        let length = bytes.len() - rest.len();
        if waiting.replies > 0 {
            return Ok(Parsed { length, response: None });
        }
        let response =
            self.waiting.pop_front().map(|Waiting { request, refused, .. }| Response { request, refused });
        Ok(Parsed { length, response })
    }
}
