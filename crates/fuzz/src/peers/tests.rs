//! Short searches that need no instrumented build.

use super::*;
use quorate_base::Prng;
use quorate_protocol::ApiKey;
use quorate_protocol::header::RequestFrame;

#[test]
fn seeds_get_as_far_as_a_controller_can() {
    let ends: Vec<_> = seeds().iter().map(|seed| play(seed).status()).collect();
    for role in ["follower", "observer", "leader", "resigned"] {
        let far = ends.iter().any(|it| it.role == role && it.applied > 0);
        assert!(far, "no {role} with committed records: {ends:#?}");
    }
    assert!(ends.iter().any(|it| it.active), "nobody was active: {ends:#?}");
}

/// The search for boundary values only has a leader without other voters.
#[test]
fn each_role_can_respond_to_each_version_of_each_request() {
    let samples = crate::samples::all().into_iter();
    let frames = samples.map(|it| RequestFrame::decode(it.frame.into()).expect("a sample"));
    let frames = Vec::from_iter(frames.filter(|it| it.api != ApiKey::Envelope));
    for seed in seeds() {
        for frame in &frames {
            // An earlier request may have changed the role.
            let mut machine = play(&seed);
            let mut request = frame.decode_body().expect("a sample");
            machine.ask(frame.version, request.clone());
            own_fields::add_to_request(&mut request, &mut InputBytes(&[]), &[]);
            if request.encode(frame.version).is_ok() {
                machine.ask(frame.version, request);
            }
            machine.rest();
        }
    }
}

/// `QUORATE_FUZZ_RUNS` makes the search longer.
#[test]
fn random_steps_between_those_of_the_seeds_do_no_harm() {
    let runs = std::env::var("QUORATE_FUZZ_RUNS").map_or(1000, |it| it.parse().expect("a number"));
    let seeds = seeds();
    let fails = |run: &u64| {
        let mut prng = Prng::new(*run);
        let mut input = seeds[prng.below(seeds.len() as u64) as usize].clone();
        for _ in 0..=prng.below(5) {
            let at = 1 + prng.below(input.len() as u64) as usize;
            let mut steps = prng.bytes_16();
            steps[0] |= step::OWN_FIELDS;
            input.splice(at..at, steps.into_iter().take(2 + prng.below(8) as usize));
        }
        let result = std::panic::catch_unwind(|| answers(&input));
        result.inspect_err(|_| eprintln!("run {run} has the input {input:?}")).is_err()
    };
    let failed = Vec::from_iter((0..runs).filter(fails));
    assert!(failed.is_empty(), "these runs failed: {failed:?}");
}
