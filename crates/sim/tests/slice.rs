//! A short slice of seeds, and that a seed is a run.

use quorate_sim::{Mistake, Options, run};

/// The C library's allocator would take much of the time.
#[global_allocator]
static ALLOCATOR: quorate_allocator::Allocator = quorate_allocator::Allocator;

#[test]
fn same_seed_same_run() {
    for seed in [3, 17] {
        let options = Options::draw(seed);
        let (one, two) = (run(&options, false), run(&options, false));
        assert_eq!((one.hash, one.events), (two.hash, two.events), "seed {seed} has two runs");
        assert_ne!(one.hash, run(&Options::draw(seed + 1), false).hash);
    }
}

#[test]
fn the_first_seeds_are_clean() {
    for seed in 0..25 {
        let outcome = run(&Options::draw(seed), false);
        assert!(outcome.failure.is_none(), "{}", outcome.failure.expect("some").report);
        assert!(outcome.acknowledged > 0, "seed {seed}: nothing was acknowledged");
    }
}

/// A second voter that the first one had forgotten, a voter that could never start an election, and an observer whose vote was ignored.
#[test]
fn seeds_that_once_failed_are_clean() {
    for seed in [2764, 4797, 9204, 3257, 7213] {
        let outcome = run(&Options::draw(seed), false);
        assert!(outcome.failure.is_none(), "{}", outcome.failure.expect("some").report);
    }
}

#[track_caller]
fn assert_passes_with_mistakes(seed: u64) {
    let options = Options::draw(seed).mistaken(None);
    assert_ne!(
        options.mistakes,
        [Mistake::FormatsFirstVoters],
        "a later mistake has taken this seed"
    );
    let outcome = run(&options, false);
    assert!(outcome.failure.is_none(), "{}", outcome.failure.expect("some").report);
}

#[track_caller]
fn assert_passes_with_first_voters_formatted(seed: u64) {
    let options = Options::draw(seed).mistaken(None);
    assert_eq!(
        options.mistakes,
        [Mistake::FormatsFirstVoters],
        "this seed has another mistake now"
    );
    let outcome = run(&options, false);
    assert!(outcome.failure.is_none(), "{}", outcome.failure.expect("some").report);
}

/// A sync that commits and changes the voters, two leaders with one id, a voter that died before it had saved the end of its recovery,
/// a copied vote, a new voter that was far behind, and a later leader's list.
#[test]
fn seeds_with_mistakes_that_once_failed_are_clean() {
    for seed in [112_973, 113_965, 117_467, 147_113, 190_752, 211_225, 1_606_379] {
        assert_passes_with_mistakes(seed);
    }
}

#[test]
fn empty_voter_finds_the_leader_after_a_hostile_request_has_named_another() {
    assert_passes_with_mistakes(1_956_954);
}

#[test]
fn observer_learns_no_directory_from_a_reformatted_leader() {
    assert_passes_with_mistakes(912_867);
}

#[test]
fn former_voter_starts_after_a_much_later_epoch() {
    assert_passes_with_mistakes(926_650);
}

#[test]
fn full_disk_empties_no_log() {
    assert_passes_with_mistakes(945_009);
    assert_passes_with_mistakes(1_000_735);
}

#[test]
fn voter_that_was_just_added_keeps_its_log() {
    let outcome = run(&Options::draw(933).mistaken(Some(Mistake::PutsFirstDiskBack)), false);
    assert!(outcome.failure.is_none(), "{}", outcome.failure.expect("some").report);
}

#[test]
fn mistakes_of_an_operator_lose_nothing() {
    for (name, mistake) in Mistake::ALL {
        for seed in 0..2 {
            let outcome = run(&Options::draw(seed).mistaken(Some(*mistake)), false);
            assert!(outcome.failure.is_none(), "{name}: {}", outcome.failure.expect("some").report);
        }
    }
}

/// A new voter is killed right after it was added. Then the first voter leads alone from an old disk.
#[test]
fn new_voter_does_not_take_an_old_copy_for_its_quorum() {
    assert_passes_with_mistakes(296_342);
    let outcome = run(&Options::draw(644).mistaken(Some(Mistake::PutsFirstDiskBack)), false);
    assert_eq!(outcome.failure.map(|it| it.report), None);
}

/// One of five voters refuses a mistaken restore. The other three elect a leader after that was removed.
#[test]
fn voter_that_met_a_mistaken_restore_can_be_replaced() {
    assert_passes_with_mistakes(512_752);
}

/// A wrong address leads an empty voter of a dynamic quorum to the static cluster. With that log, its own voters would elect it.
#[test]
fn empty_voter_takes_no_log_of_another_cluster() {
    assert_passes_with_mistakes(712_302);
}

/// A voter votes for a node that does not exist, loses its vote files, and reaches that epoch again.
#[test]
fn lost_vote_for_nobody_binds_no_voter() {
    assert_passes_with_mistakes(727_950);
}

/// The fifth voter does not know that its addition is committed, and meets the second quorum of the first two.
#[test]
fn newest_voter_takes_no_snapshot_of_a_second_quorum() {
    assert_passes_with_first_voters_formatted(1_112_554);
}

/// Two empty disks elect a leader that lacks a record, the fifth voter never learns of its addition, or one never catches up.
#[test]
fn later_voters_say_when_they_cannot_go_on() {
    for seed in [1_313_629, 1_323_511, 1_335_953, 1_348_874, 1_438_684] {
        assert_passes_with_first_voters_formatted(seed);
    }
}

#[test]
fn static_voter_with_one_uncommitted_record_counts_as_empty() {
    assert_passes_with_mistakes(1_338_573);
}

/// A voter is formatted as a quorum of its own, with its old directory id. It crashes before its first mark, and so guesses a recovery.
#[test]
fn guessed_recovery_in_a_low_epoch_replaces_no_log() {
    assert_passes_with_mistakes(1_347_649);
}

/// The second voter has only a snapshot, the responses to its fetches are lost, and then the leader is cut off.
#[test]
fn added_voter_is_able_to_vote() {
    assert_passes_with_mistakes(1_506_429);
}

#[test]
fn two_quorums_may_begin_with_the_same_batch() {
    assert_passes_with_mistakes(1_505_895);
}
