//! Fills the tagged fields that Quorate adds to Kafka's messages. No schema lists them, and random changes never hit their numbers.

use super::corrupt::InputBytes;
use super::machine::directory;
use quorate_base::NodeId;
use quorate_protocol::{AnyRequest, AnyResponse, UnknownTags, own_tags};

/// The widths of the numbers in a field, in bytes. 16 is a directory id or a pass.
const LAYOUTS: [&[usize]; 9] =
    [&[], &[1], &[4], &[8], &[16], &[8, 4], &[8, 4, 4], &[4, 8], &[4, 16]];

/// The tagged fields of each partition in a message.
macro_rules! of_partitions {
    ($topics:expr) => {
        $topics
            .iter_mut()
            .flat_map(|it| &mut it.partitions)
            .map(|it| &mut it.unknown_tags)
            .collect()
    };
}

/// Adds all fields to a request, at the place where a controller looks for them.
pub fn add_to_request(request: &mut AnyRequest, dice: &mut InputBytes<'_>, landmarks: &[i64]) {
    let places = match request {
        AnyRequest::Fetch(it) => of_partitions!(it.topics),
        AnyRequest::FetchSnapshot(it) => of_partitions!(it.topics),
        AnyRequest::Vote(it) => of_partitions!(it.topics),
        AnyRequest::BeginQuorumEpoch(it) => of_partitions!(it.topics),
        AnyRequest::EndQuorumEpoch(it) => of_partitions!(it.topics),
        AnyRequest::DescribeQuorum(it) => of_partitions!(it.topics),
        AnyRequest::UpdateRaftVoter(it) => vec![&mut it.unknown_tags],
        _ => Vec::new(),
    };
    fill(places, dice, landmarks);
}

/// The same for a response.
pub fn add_to_response(response: &mut AnyResponse, dice: &mut InputBytes<'_>, landmarks: &[i64]) {
    let places = match response {
        AnyResponse::Fetch(it) => of_partitions!(it.responses),
        AnyResponse::FetchSnapshot(it) => of_partitions!(it.topics),
        AnyResponse::Vote(it) => of_partitions!(it.topics),
        AnyResponse::BeginQuorumEpoch(it) => of_partitions!(it.topics),
        AnyResponse::DescribeQuorum(it) => of_partitions!(it.topics),
        _ => Vec::new(),
    };
    fill(places, dice, landmarks);
}

/// All fields get the same content: a layout, up to three times. It suits some of them, and is malformed for the others.
fn fill(places: Vec<&mut UnknownTags>, dice: &mut InputBytes<'_>, landmarks: &[i64]) {
    let choice = usize::from(dice.byte());
    let mut content = Vec::new();
    for width in LAYOUTS[choice % LAYOUTS.len()].repeat((choice / 64).max(1)) {
        let number = dice.number(landmarks);
        match width {
            16 => content.extend(directory(NodeId(number as i32)).0),
            _ => content.extend(&number.to_be_bytes()[8 - width..]),
        }
    }
    for tags in places {
        own_tags::ALL.for_each(|tag| tags.insert(tag, content.clone().into()));
    }
}
