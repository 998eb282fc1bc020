//! Requests that change something.

use quorate_protocol::AnyRequest;
use quorate_protocol::messages::AlterClientQuotasRequest;
use quorate_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

pub fn quota(user: &str, rate: f64) -> AnyRequest {
    let entity = EntityData {
        entity_type: "user".into(),
        entity_name: Some(user.into()),
        ..Default::default()
    };
    let op = OpData { key: "producer_byte_rate".into(), value: rate, ..Default::default() };
    let entry = EntryData { entity: vec![entity], ops: vec![op], ..Default::default() };
    let entries = vec![entry];
    AnyRequest::AlterClientQuotas(AlterClientQuotasRequest { entries, ..Default::default() })
}
