//! A controller that is restarted with a file that lacks its authorizer.

use crate::support::quorate;
use crate::support::running::{AUTHORIZER, alone, spawn};
use quorate_client::{Connection, Options};
use quorate_protocol::messages::CreateAclsRequest;
use quorate_protocol::messages::create_acls_request::AclCreation;

#[test]
fn status_names_controllers_that_ignore_the_acls() {
    let it = alone(&[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    let acl = AclCreation {
        resource_type: 2,
        resource_name: "orders".into(),
        resource_pattern_type: 3,
        principal: "User:ann".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: vec![acl], ..Default::default() };
    quorate_testkit::wait_for("it leads", || crate::support::decides(&it.address).then_some(()));
    let mut connection = Connection::connect(&it.address, Options::default()).unwrap();
    assert_eq!(connection.call(request).unwrap().results[0].error_code, 0);
    assert!(!quorate(&["status", "-b", &it.address]).out.contains("ACLs"));
    let address = it.address.clone();
    let (node, _) = it.stop();
    let text = std::fs::read_to_string(node.file()).unwrap();
    std::fs::write(node.file(), text.replace(AUTHORIZER, "")).unwrap();
    spawn(node, address).status_with("Controllers ignore the cluster's ACLs: 1.");
}
