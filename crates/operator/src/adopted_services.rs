//! Takes the fields of a Service away from Strimzi.
//!
//! Kubernetes removes a field only when no manager has it. Strimzi stays a manager after an adoption, so a port or an external address
//! would outlive its listener. After a hand-back, Strimzi also changes a Service without changing this operator's revision.

use crate::identities::nodes_service;
use crate::objects::{MANAGER, REVISION};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta};
use serde_json::{Value, json};

/// The fields that come from a listener's spec. Those that Kubernetes has assigned, such as node ports, get no manager, and stay.
const FROM_SPEC: [&str; 4] =
    ["f:externalIPs", "f:externalTrafficPolicy", "f:loadBalancerIP", "f:loadBalancerSourceRanges"];

fn is_strimzis(entry: &ManagedFieldsEntry) -> bool {
    let name = entry.manager.as_deref().unwrap_or_default();
    entry.subresource.is_none()
        && matches!(name, "strimzi-kafka-operator" | "strimzi-cluster-operator")
}

/// Whether Strimzi has fields of a Service that this operator has to take. It keeps those of the nodes' own Service: a service mesh
/// may need its further ports, and only Strimzi removes them after a hand-back.
pub fn is_shared(service: &ObjectMeta, cluster: &str) -> bool {
    service.name != Some(nodes_service(cluster))
        && service.managed_fields.iter().flatten().any(is_strimzis)
}

/// The merge patch after which this operator's next write removes what its manifest lacks. `None`: there is nothing to take.
pub fn take_over(service: &ObjectMeta, cluster: &str) -> Option<Value> {
    if !is_shared(service, cluster) {
        return None;
    }
    let (strimzis, mut others): (Vec<_>, Vec<_>) =
        service.managed_fields.iter().flatten().cloned().partition(is_strimzis);
    let is_own = |it: &ManagedFieldsEntry| {
        it.manager.as_deref() == Some(MANAGER) && it.operation.as_deref() == Some("Apply")
    };
    let own = others.extract_if(.., |it| is_own(it)).next().and_then(|it| it.fields_v1);
    let mut own = own.map_or_else(|| json!({}), |it| it.0);
    let keys = |it: &Value| {
        Vec::from_iter(it.as_object().into_iter().flatten().map(|(key, _)| key.clone()))
    };
    for fields in strimzis.into_iter().filter_map(|it| Some(it.fields_v1?.0)) {
        let annotations = keys(&fields["f:metadata"]["f:annotations"]).into_iter();
        for key in annotations.filter(|it| it != "." && !it.starts_with("f:strimzi.io/")) {
            own["f:metadata"]["f:annotations"][key] = json!({});
        }
        for key in FROM_SPEC.into_iter().filter(|it| !fields["f:spec"][it].is_null()) {
            own["f:spec"][key] = json!({});
        }
        let ports = keys(&fields["f:spec"]["f:ports"]).into_iter();
        for key in ports.filter(|it| it != ".") {
            own["f:spec"]["f:ports"][key]["."] = json!({});
        }
    }
    let own = json!({ "manager": MANAGER, "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": own });
    let all = Vec::from_iter(others.iter().map(|it| json!(it)).chain([own]));
    // Without its revision, the Service is written again even if the operator stops now.
    Some(json!({ "metadata": {
        "resourceVersion": service.resource_version,
        "annotations": { REVISION: Value::Null },
        "managedFields": all,
    } }))
}

#[cfg(test)]
#[test]
fn only_fields_from_the_spec_change_their_manager() {
    let port = json!({ "k:{\"port\":9095}": { ".": {}, "f:nodePort": {} } });
    let fields = json!({ "f:spec": { "f:externalIPs": {}, "f:clusterIP": {}, "f:ports": port } });
    let patch = |manager: &str| {
        let entry = json!({ "manager": manager, "operation": "Apply", "fieldsV1": fields });
        take_over(&serde_json::from_value(json!({ "managedFields": [entry] })).unwrap(), "my")
    };
    assert_eq!(patch("a-user"), None);
    let entries = patch("strimzi-kafka-operator").unwrap()["metadata"]["managedFields"].take();
    assert_eq!((&entries[0]["manager"], &entries[1]), (&json!(MANAGER), &Value::Null));
    let taken = json!({ "f:externalIPs": {}, "f:ports": { "k:{\"port\":9095}": { ".": {} } } });
    assert_eq!(entries[0]["fieldsV1"], json!({ "f:spec": taken }));
}
