//! Somebody deletes the metadata log of a running controller.

use crate::support::{Node, quorate, wait_for};
use quorate_client::Admin;
use quorate_protocol::AnyRequest;
use quorate_protocol::messages::AlterClientQuotasRequest;
use quorate_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use std::cell::RefCell;
use std::fs;

#[test]
fn changes_survive_deletion_of_log_under_running_controller() {
    delete_and_start_again("__cluster_metadata-0");
}

#[test]
fn changes_survive_deletion_of_whole_directory_under_running_controller() {
    delete_and_start_again("");
}

fn delete_and_start_again(deleted: &str) {
    let node = Node::dynamic(1);
    let file = node.file();
    let answer = quorate(&["storage", "format", "-t", "cluster-A", "-c", &file, "-s"]);
    assert_eq!(answer.exit_code, 0, "{answer:?}");
    let server = node.start_with(&["quorate.audit.min.free.bytes=0".to_owned()]);
    let address = format!("127.0.0.1:{}", server.port());
    let mut admin = Admin::connect(&address).expect("it leads");
    let log = node.dir().join("__cluster_metadata-0");
    // A directory cannot be deleted while the controller creates files in it.
    let has_files =
        || ["quorate.committed", "quorate-audit.log"].iter().all(|it| node.dir().join(it).exists());
    wait_for("it has written its first files", || has_files().then_some(()));
    server.signal("STOP");
    fs::remove_dir_all(node.dir().join(deleted)).expect("deleted");
    server.signal("CONT");

    let entity = EntityData {
        entity_type: "user".into(),
        entity_name: Some("precious".into()),
        ..Default::default()
    };
    let op = OpData { key: "producer_byte_rate".into(), value: 1.0, ..Default::default() };
    let entry = EntryData { entity: vec![entity], ops: vec![op], ..Default::default() };
    let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    // The controller may notice the deletion before it responds.
    let response = admin.connection().send(&AnyRequest::AlterClientQuotas(request));
    let is_acknowledged = response.is_ok_and(|it| it.error_codes().iter().all(|code| *code == 0));

    let server = RefCell::new(server);
    wait_for("the controller ends", || (!server.borrow_mut().is_running()).then_some(()));
    let (exit_code, output) = server.into_inner().end();
    assert_eq!(exit_code, Some(1), "{output}");
    assert!(output.contains("was deleted, renamed or replaced"), "{output}");
    let server = node.start();
    assert!(server.ready.contains("role leader"), "{}", server.ready);
    let records = fs::read(log.join("00000000000000000000.log")).expect("written again");
    let has_change = records.windows(8).any(|bytes| bytes == b"precious");
    assert!(has_change || !is_acknowledged);
}
