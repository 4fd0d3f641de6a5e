//! DescribeClientQuotas (48): this broker has no quotas. `kafka-configs` sends this request before
//! it lists users.

use kafka_protocol::messages::DescribeClientQuotasResponse;

use crate::api::{Pending, encode, ready};

/// Responds with an empty list, whatever the filter.
pub fn handle(version: i16) -> Pending {
    let none = DescribeClientQuotasResponse::default().with_error_message(None);
    ready(encode(&none.with_entries(Some(Vec::new())), version))
}
