//! The tagged fields that Quorate adds to Kafka's messages. Kafka numbers its own from 0, and ignores these.

use crate::UnknownTags;
use quorate_base::Uuid;
use std::ops::RangeInclusive;

/// In a DescribeQuorum request: send the directories of present and former voters. In a response: the directories, each as
/// an id and a UUID.
pub const VOTER_DIRECTORIES: u32 = 20_480;
/// In a DescribeQuorum request: send the last recovery. In a response: its epoch, as an i32. Raft's other responses have it
/// once a recovered log is used.
pub const LAST_RECOVERY: u32 = 20_481;
/// In BeginQuorumEpoch requests and in fetches: the pass. The response to a fetch repeats it if it is the right one. In
/// other responses, it is empty and means that the pass was received. In EndQuorumEpoch requests: the pass.
pub const PASS: u32 = 20_482;
/// In DescribeConfigs: a question of one of Quorate's commands, and its answer, as JSON.
pub const QUESTION: u32 = 20_483;
/// In a fetch response for a voter: each voter's id and acknowledged offset. In a vote response: the offset and epoch at
/// the end of the voter's log, and the ids of the voters whose logs it has checked.
pub const ACKNOWLEDGED: u32 = 20_484;
/// In a fetch, also an anonymous one: the id of a voter that has no pass, as an i32. The leader repeats it if that is one
/// of its voters.
pub const LACKS_PASS: u32 = 20_485;
/// In a DescribeQuorum response of an only voter: the offset after the last change of the voters, as an i64.
pub const ALONE_SINCE: u32 = 20_486;
/// In the same response of any other replica, if it has committed a set of several voters: its committed offset and epoch,
/// as an i64 and an i32. An i64 follows: the voters have not changed after this offset.
pub const SEVERAL_UNTIL: u32 = 20_487;
/// In the response to BeginQuorumEpoch, without content: a response of this leader is arriving.
pub const RECEIVING: u32 = 20_488;
/// In a FetchSnapshot response at kraft.version 0: the ids in the leader's current list, each as an i32.
pub const CURRENT_LIST: u32 = 20_489;
/// In a DescribeQuorum response, without content: nobody has used this log since it was recovered or restored.
pub const UNUSED: u32 = 20_490;
/// In a fetch, without content: its sender would not vote. It has not caught up since its disk was new, its leader lacks its first
/// listener, or its disk would not take a vote.
pub const CATCHING_UP: u32 = 20_491;
/// In an ApiVersions request: the directory id of the wanted node, as 16 bytes. A node with another one refuses the request.
pub const WANTED_DIRECTORY: u32 = 20_492;
/// In a granted vote: how long the voter's last save took, in milliseconds, as a u32. Only if that was slow.
pub const SLOW_SAVE: u32 = 20_493;

/// All of these. The fuzzer sends each one.
pub const ALL: RangeInclusive<u32> = VOTER_DIRECTORIES..=SLOW_SAVE;

/// The tagged fields of an ApiVersions request that only the node with this directory accepts.
pub fn wanted_directory(id: Uuid) -> UnknownTags {
    let mut tags = UnknownTags::default();
    tags.insert(WANTED_DIRECTORY, id.as_u128().to_be_bytes().to_vec().into());
    tags
}
