//! The format of private requests and responses between voters.
//!
//! ```text
//!   request   magic "WEIRRAFT" | version i16 | cluster id | from | to (optional) | kind i8 | ...
//!   response  kind i8 | ...
//! ```
//!
//! The cluster id is 16 bytes in version 0 and text in version 1. A cluster uses version 1 only if its id does not
//! decode to 16 bytes.
//!
//! Requests are sent inside Kafka's Envelope (58) on the controller listener, so they share framing, ordering, limits,
//! TLS and the ClusterAction check with other requests. No forwarded Kafka request can start with the magic.
//!
//! **Invariant:** the receiver rejects a request addressed to another cluster or voter. A replaced disk has a new
//! directory id, and the leader must not attribute its responses to the old voter.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};
use protocol::{ClusterId, DecodeError, Decoder, Encoder, Str, Uuid};

use super::codec::{
    blob, entry, finish, log_id, option, put_blob, put_entry, put_log_id, put_option, put_raft_id,
    put_snapshot_meta, put_vote, raft_id, snapshot_meta, vote,
};
use super::types::{RaftId, SnapshotMeta, TypeConfig, Vote};

const MAGIC: &[u8; 8] = b"WEIRRAFT";
/// The version that encodes the cluster id as 16 bytes.
const VERSION: i16 = 0;
/// The version that encodes the cluster id as a string.
const VERSION_OF_TEXT: i16 = 1;

/// The sender and receiver of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub cluster_id: ClusterId,
    pub from: RaftId,
    /// None if the sender does not know the receiver's identity.
    pub to: Option<RaftId>,
}

#[derive(Clone, Debug)]
pub enum Request {
    /// Requests the receiver's identity.
    Hello,
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
    /// Part of a snapshot; the last one installs it.
    Snapshot(SnapshotPart),
    TransferLeader(TransferLeaderRequest<TypeConfig>),
    /// Requests the log for a non-voter that listens at `address`.
    Observe {
        address: String,
    },
}

#[derive(Clone, Debug)]
pub struct SnapshotPart {
    pub vote: Vote,
    pub meta: SnapshotMeta,
    pub end_offset: i64,
    pub epoch: i32,
    /// Position of the first byte; the parts come in order.
    pub position: u64,
    pub bytes: Bytes,
    pub last: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    Hello {
        id: RaftId,
        /// The incarnation id. It distinguishes processes that run on copies of one disk.
        life: Uuid,
        initialized: bool,
    },
    Append(AppendResponse),
    Vote(VoteResponse<TypeConfig>),
    Snapshot(Vote),
    /// The part was accepted, and the sender may send the next.
    SnapshotPart,
    TransferLeader(bool),
    /// The sender was accepted as an observer.
    Observing,
    /// The sender was not accepted. `leader` is the active controller's address, if known.
    NotObserving {
        leader: Option<String>,
    },
    /// The request was rejected, with a reason for the sender to log.
    Refused(String),
    /// The request was for a different cluster. Contains the receiver's cluster id.
    AnotherCluster(ClusterId),
    /// A running controller at this address has the sender's node id.
    IdTaken {
        address: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendResponse {
    /// All entries were accepted.
    Success,
    /// The receiver lacks the entry that precedes them.
    Conflict,
    HigherVote(Vote),
}

/// Whether the payload of an Envelope is one of these requests.
pub fn is_request(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}

pub fn encode_request(header: &Header, request: &Request) -> Bytes {
    let mut out = Encoder::new();
    out.raw(MAGIC);
    match header.cluster_id.uuid() {
        Some(id) => {
            out.i16(VERSION);
            out.uuid(id);
        }
        None => {
            out.i16(VERSION_OF_TEXT);
            put_text(&mut out, header.cluster_id.as_str());
        }
    }
    put_raft_id(&mut out, &header.from);
    put_option(&mut out, header.to.as_ref(), put_raft_id);
    match request {
        Request::Hello => out.i8(0),
        Request::Append(append) => {
            out.i8(1);
            put_append(&mut out, append);
        }
        Request::Vote(vote) => {
            out.i8(2);
            put_vote_request(&mut out, vote);
        }
        Request::PreVote(vote) => {
            out.i8(3);
            put_vote_request(&mut out, vote);
        }
        Request::Snapshot(part) => {
            out.i8(4);
            put_vote(&mut out, &part.vote);
            put_snapshot_meta(&mut out, &part.meta);
            out.i64(part.end_offset);
            out.i32(part.epoch);
            out.i64(part.position as i64);
            put_blob(&mut out, &part.bytes);
            out.bool(part.last);
        }
        Request::TransferLeader(transfer) => {
            out.i8(5);
            put_vote(&mut out, transfer.from_leader());
            put_raft_id(&mut out, transfer.to_node_id());
            put_option(&mut out, transfer.last_log_id(), put_log_id);
        }
        Request::Observe { address } => {
            out.i8(6);
            put_text(&mut out, address);
        }
    }
    finish(out)
}

pub fn decode_request(bytes: Bytes) -> Result<(Header, Request), DecodeError> {
    let mut input = Decoder::new(bytes);
    if input.take(MAGIC.len())? != MAGIC[..] {
        return Err(DecodeError::Unknown { what: "private request", value: -1 });
    }
    let cluster_id = match input.i16()? {
        VERSION => input.uuid()?.into(),
        VERSION_OF_TEXT => text(&mut input)?.as_str().into(),
        version => return Err(DecodeError::UnsupportedVersion { message: "private request", version }),
    };
    let header = Header { cluster_id, from: raft_id(&mut input)?, to: option(&mut input, raft_id)? };
    let request = match input.i8()? {
        0 => Request::Hello,
        1 => Request::Append(append(&mut input)?),
        2 => Request::Vote(vote_request(&mut input)?),
        3 => Request::PreVote(vote_request(&mut input)?),
        4 => Request::Snapshot(SnapshotPart {
            vote: vote(&mut input)?,
            meta: snapshot_meta(&mut input)?,
            end_offset: input.i64()?,
            epoch: input.i32()?,
            position: input.i64()? as u64,
            bytes: blob(&mut input)?,
            last: input.bool()?,
        }),
        5 => {
            let (from, to) = (vote(&mut input)?, raft_id(&mut input)?);
            Request::TransferLeader(TransferLeaderRequest::new(from, to, option(&mut input, log_id)?))
        }
        6 => Request::Observe { address: text(&mut input)? },
        other => return Err(DecodeError::Unknown { what: "private request", value: other.into() }),
    };
    input.finish()?;
    Ok((header, request))
}

fn put_text(out: &mut Encoder, text: &str) {
    put_blob(out, &Bytes::copy_from_slice(text.as_bytes()));
}

fn text(input: &mut Decoder) -> Result<String, DecodeError> {
    Ok(Str::from_utf8(blob(input)?).ok_or(DecodeError::NotUtf8)?.to_string())
}

fn put_append(out: &mut Encoder, append: &AppendEntriesRequest<TypeConfig>) {
    put_vote(out, &append.vote);
    put_option(out, append.prev_log_id.as_ref(), put_log_id);
    put_option(out, append.leader_commit.as_ref(), put_log_id);
    out.u32(append.entries.len() as u32);
    for one in &append.entries {
        put_entry(out, one);
    }
}

fn append(input: &mut Decoder) -> Result<AppendEntriesRequest<TypeConfig>, DecodeError> {
    let vote = vote(input)?;
    let prev_log_id = option(input, log_id)?;
    let leader_commit = option(input, log_id)?;
    let count = input.u32()?;
    // Do not preallocate: the sender's count is untrusted.
    let mut entries = Vec::new();
    for _ in 0..count {
        entries.push(entry(input)?);
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

fn put_vote_request(out: &mut Encoder, request: &VoteRequest<TypeConfig>) {
    put_vote(out, &request.vote);
    put_option(out, request.last_log_id.as_ref(), put_log_id);
    out.bool(request.leadership_transfer_from.is_some());
}

fn vote_request(input: &mut Decoder) -> Result<VoteRequest<TypeConfig>, DecodeError> {
    let mut request = VoteRequest::new(vote(input)?, option(input, log_id)?);
    // The format does not say which leader began the transfer. `service.rs` replaces this vote.
    request.leadership_transfer_from = input.bool()?.then_some(request.vote);
    Ok(request)
}

pub fn encode_response(response: &Response) -> Bytes {
    let mut out = Encoder::new();
    match response {
        Response::Hello { id, life, initialized } => {
            out.i8(0);
            put_raft_id(&mut out, id);
            out.uuid(*life);
            out.bool(*initialized);
        }
        Response::Append(append) => {
            out.i8(1);
            put_append_response(&mut out, append);
        }
        Response::Vote(result) => {
            out.i8(2);
            put_vote(&mut out, &result.vote);
            out.bool(result.vote_granted);
            put_option(&mut out, result.last_log_id.as_ref(), put_log_id);
        }
        Response::Snapshot(vote) => {
            out.i8(3);
            put_vote(&mut out, vote);
        }
        Response::SnapshotPart => out.i8(4),
        Response::TransferLeader(accepted) => {
            out.i8(5);
            out.bool(*accepted);
        }
        Response::Refused(why) => {
            out.i8(6);
            put_text(&mut out, why);
        }
        Response::Observing => out.i8(7),
        Response::NotObserving { leader } => {
            out.i8(8);
            put_option(&mut out, leader.as_ref(), |out, leader| put_text(out, leader));
        }
        Response::AnotherCluster(cluster_id) => match cluster_id.uuid() {
            Some(id) => {
                out.i8(9);
                out.uuid(id);
            }
            None => {
                out.i8(11);
                put_text(&mut out, cluster_id.as_str());
            }
        },
        Response::IdTaken { address } => {
            out.i8(10);
            put_text(&mut out, address);
        }
    }
    finish(out)
}

pub fn decode_response(bytes: Bytes) -> Result<Response, DecodeError> {
    let mut input = Decoder::new(bytes);
    let response = match input.i8()? {
        0 => Response::Hello { id: raft_id(&mut input)?, life: input.uuid()?, initialized: input.bool()? },
        1 => Response::Append(append_response(&mut input)?),
        2 => {
            let vote = vote(&mut input)?;
            let granted = input.bool()?;
            Response::Vote(VoteResponse::new(vote, option(&mut input, log_id)?, granted))
        }
        3 => Response::Snapshot(vote(&mut input)?),
        4 => Response::SnapshotPart,
        5 => Response::TransferLeader(input.bool()?),
        6 => Response::Refused(text(&mut input)?),
        7 => Response::Observing,
        8 => Response::NotObserving { leader: option(&mut input, text)? },
        9 => Response::AnotherCluster(input.uuid()?.into()),
        11 => Response::AnotherCluster(text(&mut input)?.as_str().into()),
        10 => Response::IdTaken { address: text(&mut input)? },
        other => return Err(DecodeError::Unknown { what: "private response", value: other.into() }),
    };
    input.finish()?;
    Ok(response)
}

fn put_append_response(out: &mut Encoder, response: &AppendResponse) {
    match response {
        AppendResponse::Success => out.i8(0),
        AppendResponse::Conflict => out.i8(2),
        AppendResponse::HigherVote(higher) => {
            out.i8(3);
            put_vote(out, higher);
        }
    }
}

fn append_response(input: &mut Decoder) -> Result<AppendResponse, DecodeError> {
    Ok(match input.i8()? {
        0 => AppendResponse::Success,
        2 => AppendResponse::Conflict,
        3 => AppendResponse::HigherVote(vote(input)?),
        other => return Err(DecodeError::Unknown { what: "append response", value: other.into() }),
    })
}
