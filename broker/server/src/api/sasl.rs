//! SaslHandshake (17) and SaslAuthenticate (36) on a connection that needs no authentication or has
//! completed it. Sessions do not expire, so clients never reauthenticate (KIP-368). See
//! [`crate::api::login`].

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};

use crate::api::{Pending, encode, ready};

pub fn unexpected_handshake(version: i16) -> Pending {
    let code = ResponseError::IllegalSaslState.code();
    let response = SaslHandshakeResponse::default().with_error_code(code);
    ready(encode(&response, version))
}

pub fn unexpected_authenticate(version: i16) -> Pending {
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ResponseError::IllegalSaslState.code())
        .with_error_message(Some("no login is due on this connection".into()));
    ready(encode(&response, version))
}
