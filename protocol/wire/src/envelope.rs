//! The client that an Envelope request names. Nodes use envelopes to send requests on behalf of their clients.

use std::net::IpAddr;

use bytes::Bytes;
use protocol::access::Principal;
use protocol::messages::{DefaultPrincipalData, EnvelopeRequest};
use protocol::{DecodeError, Decoder, EncodeError, Encoder, Message};

/// The client on whose behalf a node sends an envelope.
#[derive(Clone, Debug)]
pub struct EnvelopeSender {
    pub principal: Principal,
    /// Whether the client authenticated with a delegation token.
    pub is_by_token: bool,
    pub address: Option<IpAddr>,
}

impl EnvelopeSender {
    /// # Errors
    /// The envelope has no principal, or it cannot be decoded.
    pub fn of(envelope: &EnvelopeRequest) -> Result<EnvelopeSender, DecodeError> {
        let mut input = Decoder::new(envelope.request_principal.clone().ok_or(DecodeError::Null)?);
        let version = input.i16()?;
        let data = DefaultPrincipalData::decode(&mut input, version)?;
        let bytes = &envelope.client_host_address[..];
        let v4 = <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from);
        Ok(EnvelopeSender {
            principal: Principal { kind: data.type_.detached(), name: data.name.detached() },
            is_by_token: data.token_authenticated,
            address: v4.or_else(|| <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from)),
        })
    }

    /// # Errors
    /// The principal is too long.
    pub fn wrap(self, request_data: Bytes) -> Result<EnvelopeRequest, EncodeError> {
        let data = DefaultPrincipalData {
            type_: self.principal.kind,
            name: self.principal.name,
            token_authenticated: self.is_by_token,
            ..Default::default()
        };
        let mut principal = Encoder::new();
        principal.i16(0);
        data.encode(&mut principal, 0)?;
        let client_host_address = match self.address {
            Some(IpAddr::V4(ip)) => Bytes::copy_from_slice(&ip.octets()),
            Some(IpAddr::V6(ip)) => Bytes::copy_from_slice(&ip.octets()),
            None => Bytes::new(),
        };
        let request_principal = principal.into_bytes();
        Ok(EnvelopeRequest { request_data, request_principal, client_host_address, ..Default::default() })
    }
}
