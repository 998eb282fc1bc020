//! Tests with floods of refused requests: they must not slow down others, or push changes out of the files.

use super::tests::{create_topics, created, desk};
use super::*;
use quorate_controller::{EnvelopeSender, Principal};
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::create_topics_response::CreatableTopicResult;
use quorate_protocol::messages::describe_configs_response::DescribeConfigsResult;
use quorate_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
};
use std::time::Duration;

fn alice() -> RequestContext {
    RequestContext { principal: Principal::user("alice"), ..RequestContext::internal(4) }
}

fn denied_look(names: usize) -> AnyResponse {
    let results = (0..names).map(|n| DescribeConfigsResult {
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        resource_type: 2,
        resource_name: format!("topic-{n}").into(),
        ..Default::default()
    });
    DescribeConfigsResponse { results: results.collect(), ..Default::default() }.into()
}

fn look() -> ControllerRequest {
    DescribeConfigsRequest::default().into()
}

#[test]
fn a_line_about_many_names_is_short_and_soon_written() {
    let desk = desk();
    let response = denied_look(249_990);
    let began = Instant::now();
    desk.note_from(alice(), look(), response, None);
    // This took minutes before it was fixed.
    assert!(began.elapsed() < Duration::from_secs(10), "took {:?}", began.elapsed());
    let text = desk.text();
    assert!(text.len() < 64 * 1024, "{} bytes", text.len());
    let lines = desk.lines();
    let [line] = lines.as_slice() else { panic!("{} lines", lines.len()) };
    assert_eq!(line["outcome"], "denied");
    let shown = line["results"].as_array().expect("results").len();
    assert_eq!(line["more"]["results"], json!(249_990 - shown));
    assert_eq!(
        line["denied"][0],
        json!({ "operation": "DESCRIBE_CONFIGS", "resource": "TOPIC:topic-0" })
    );
}

#[test]
fn refusals_push_no_change_out_of_the_files() {
    let desk = desk();
    let written = Some(RecordRange { first: 40, last: 43, epoch: 5 });
    desk.note(create_topics("orders"), created(&[("orders", ErrorCode::None)]), written);
    let long = "x".repeat(20_000);
    for n in 0..2_000u32 {
        // From many addresses, so that few refusals are counted together.
        let address = std::net::IpAddr::from([10, 0, 0, (n % 200) as u8]);
        let context = RequestContext { client_address: address, ..alice() };
        let request = create_topics(&long);
        let refused = CreatableTopicResult {
            name: long.as_str().into(),
            error_code: ErrorCode::InvalidTopicException.code(),
            ..Default::default()
        };
        let response = CreateTopicsResponse { topics: vec![refused], ..Default::default() };
        desk.note_from(context, request, response.into(), None);
    }
    // The refusal of another user is still logged.
    let bob = RequestContext { principal: Principal::user("bob"), ..alice() };
    let refused = created(&[("t", ErrorCode::TopicAlreadyExists)]);
    desk.note_from(bob, CreateTopicsRequest::default().into(), refused, None);
    let lines = desk.lines();
    assert!(lines.iter().any(|it| it["records"]["first"] == 40), "the change is there");
    assert!(lines.iter().any(|it| it["principal"] == "User:bob"), "others are told of");
    assert!(desk.text().len() < 1 << 20, "{} bytes", desk.text().len());
}

/// A user with rights to one topic can change it any number of times.
#[test]
fn one_users_changes_push_no_others_out_of_the_files() {
    let desk = desk();
    let written = Some(RecordRange { first: 40, last: 43, epoch: 5 });
    desk.note(create_topics("orders"), created(&[("orders", ErrorCode::None)]), written);
    let bob = RequestContext { principal: Principal::user("bob"), ..alice() };
    for first in 100..20_000 {
        let written = Some(RecordRange { first, last: first, epoch: 5 });
        let created = created(&[("mine", ErrorCode::None)]);
        desk.note_from(bob.clone(), create_topics("mine"), created, written);
    }
    let lines = desk.lines();
    assert!(lines.iter().any(|it| it["records"]["first"] == 40), "alice's change is there");
    let of_bob = lines.iter().filter(|it| it["principal"] == "User:bob").count();
    assert!((500..5_000).contains(&of_bob), "{of_bob}");
    let text = desk.text();
    let last =
        text.lines().rfind(|it| it.contains("changesSuppressed")).expect("the others are counted");
    assert!(last.contains("User:bob") && last.contains("\"last\":19999"), "{last}");
}

/// Each made-up address was another kind of refusal, until no more kinds were logged.
#[test]
fn addresses_in_refused_envelopes_hide_no_other_denial() {
    let desk = desk();
    let (principal, address) = (Principal::user("eve"), [10, 0, 0, 1].into());
    let sender = EnvelopeSender { is_believed: true, principal, address, node_id: None };
    for n in 0..300u32 {
        let (client_address, envelope_sender) = (n.to_be_bytes().into(), Some(sender.clone()));
        let context = RequestContext { client_address, envelope_sender, ..alice() };
        let denied = crate::net::envelope::refusal(ErrorCode::ClusterAuthorizationFailed);
        desk.note_from(context, create_topics("t"), denied.into(), None);
    }
    let bob = RequestContext { principal: Principal::user("bob"), ..alice() };
    desk.note_from(bob, look(), denied_look(1), None);
    assert!(desk.lines().iter().any(|it| it["principal"] == "User:bob"));
}

/// A broker chooses the users of the changes that it forwards. It can also create users, and log in as them.
#[test]
fn changes_under_many_names_push_no_others_out_of_the_files() {
    let (principal, address) = (Principal::user("broker"), [10, 0, 0, 1].into());
    let broker = EnvelopeSender { is_believed: true, principal, address, node_id: None };
    let written = |first| Some(RecordRange { first, last: first, epoch: 5 });
    let name = "x".repeat(5_000);
    for envelope_sender in [Some(broker), None] {
        let desk = desk();
        let note = |context, offset| {
            let created = created(&[(&name, ErrorCode::None)]);
            desk.note_from(context, create_topics(&name), created, written(offset));
        };
        note(alice(), 40);
        for n in 100..1_500 {
            let principal = Principal::user(&format!("user-{n}"));
            note(
                RequestContext { principal, envelope_sender: envelope_sender.clone(), ..alice() },
                n,
            );
        }
        note(alice(), 2_000);
        let lines = desk.lines();
        let has = |offset: i64| lines.iter().any(|it| it["records"]["first"] == offset);
        assert!(has(40), "the earlier change is there");
        let text = desk.text();
        let counts: Vec<&str> =
            text.lines().filter(|it| it.contains("changesSuppressed")).collect();
        assert!((1..200).contains(&counts.len()), "{} lines", counts.len());
        if envelope_sender.is_some() {
            assert!(has(2_000), "one broker leaves room for others");
            assert!(counts.iter().any(|it| it.contains("User:broker")), "{counts:?}");
        }
    }
}
