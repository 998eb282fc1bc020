//! How frames are cut, and what they take from the budget.

use super::*;
use crate::net::memory::{Level, Payer};

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("a runtime")
        .block_on(future)
}

#[test]
fn small_frames_that_grow_when_parsed_use_up_the_budget() {
    let budget = Budget::new(8 << 20);
    let waiting =
        Vec::from_iter((0..800).map_while(|_| budget.count_parsed(220_000, || stranger(1)).ok()));
    assert!((1..40).contains(&waiting.len()), "{} requests wait", waiting.len());
    drop(waiting);
    assert_eq!(budget.used(), 0);
}

#[test]
fn frames_come_out_as_they_went_in_however_they_are_cut() {
    run(async {
        let mut wire = Vec::new();
        for size in [0usize, 1, 5, 70_000] {
            let chunks = vec![Bytes::from(vec![7; size]), Bytes::new(), Bytes::from_static(b"end")];
            write_frame(&mut wire, chunks).await.unwrap();
        }
        for step in [1, 3, 4096] {
            let (mut near, far) = tokio::io::duplex(step);
            let sent = wire.clone();
            let writer = tokio::spawn(async move { near.write_all(&sent).await });
            let (mut reader, mut far) = (FrameReader::new(1 << 20), far);
            for size in [0usize, 1, 5, 70_000] {
                let frame = reader.next(&mut far).await.unwrap();
                assert_eq!((frame.len(), &frame[size..]), (size + 3, &b"end"[..]));
            }
            writer.await.unwrap().unwrap();
            assert!(matches!(
                reader.next(&mut far).await,
                Err(FrameError::Closed { inside: false })
            ));
        }
    });
}

#[test]
fn impossible_sizes_are_refused_by_their_prefix() {
    run(async {
        for size in [-1i32, i32::MIN, 101, i32::MAX] {
            let bytes = size.to_be_bytes();
            let mut reader = FrameReader::new(100);
            let error = reader.next(&mut &bytes[..]).await.unwrap_err();
            assert!(matches!(error, FrameError::Size { .. }), "{error}");
        }
    });
}

const HOUR: Duration = Duration::from_secs(3600);

fn stranger(last: u8) -> Account {
    Account { level: Level::Stranger, payer: Payer::Address([10, 0, 0, last].into()) }
}

#[test]
fn large_frames_share_a_budget_until_they_are_answered() {
    run(async {
        // 300 KiB for one address.
        let budget = Budget::new(1200 * 1024);
        let reader = || FrameReader::new(1 << 20).bounded(budget.clone(), HOUR, || stranger(1));
        let mut wire = Vec::new();
        write_frame(&mut wire, vec![vec![7; 200_000].into()]).await.unwrap();
        write_frame(&mut wire, vec![Bytes::from_static(b"small")]).await.unwrap();
        let (mut first, mut second) = (reader(), reader());
        let (mut to_first, mut to_second) = (&wire[..], &wire[..]);
        let frame = first.next(&mut to_first).await.unwrap();
        assert_eq!(frame.len(), 200_000);
        let refused = second.next(&mut to_second).await;
        assert!(matches!(refused, Err(FrameError::Memory)), "{refused:?}");
        drop((frame, second));
        // The core thread still has the request, and the client sends the next one without having received a
        // response.
        let request = first.memory().expect("it is large");
        assert_eq!(first.next(&mut to_first).await.unwrap(), "small");
        assert!(budget.used() >= 180_000, "{}", budget.used());
        drop(request);
        assert_eq!(budget.used(), 0);
        assert!(first.next(&mut to_first).await.is_err());
        assert_eq!(reader().next(&mut &wire[..]).await.unwrap().len(), 200_000);
    });
}

/// A frame that ended just behind the buffer doubled it, and the beginning of the next frame kept it.
#[test]
fn buffer_never_exceeds_what_is_counted() {
    let mut prng = quorate_base::Prng::new(1);
    for _ in 0..200 {
        let mut size = || (1 << prng.below(21)) - 1 + prng.below(3000) as usize;
        let sizes = [(); 8].map(|()| size());
        let mut wire = Vec::new();
        for size in sizes {
            wire.extend((size as i32).to_be_bytes());
            wire.extend_from_slice(&vec![7; size]);
        }
        let (budget, mut wire) = (Budget::new(64 << 20), &wire[..]);
        let mut reader = FrameReader::new(4 << 20).bounded(budget.clone(), HOUR, || stranger(1));
        for size in sizes {
            let frame = run(reader.next(&mut wire)).unwrap();
            assert_eq!(frame.len(), size);
            let buffer = size + reader.buffer.capacity();
            assert!(buffer <= budget.used() + READ_AHEAD + IDLE_BYTES, "{size} of {sizes:?}");
            assert!(budget.used() == 0 || frame.is_unique(), "{size} of {sizes:?}");
            if prng.chance(1, 2) {
                let watch =
                    async { timeout_at(Instant::now(), reader.watch_for_close(&mut wire)).await };
                let _ = run(watch);
                assert!(reader.buffer.capacity() <= READ_AHEAD + IDLE_BYTES);
            }
        }
    }
}

#[test]
fn frames_that_never_end_shut_out_no_other_address() {
    run(async {
        let budget = Budget::new(4 << 20);
        let reader =
            |account| FrameReader::new(4 << 20).bounded(budget.clone(), HOUR, move || account);
        let mut begun = (1i32 << 20).to_be_bytes().to_vec();
        begun.resize(600_000, 7);
        // Each client keeps the memory of what it sent, and the next one connects, until the budget is used up.
        let (mut held, mut refused) = (Vec::new(), 0);
        for sender in 0..60 {
            let (mut near, mut far) = tokio::io::duplex(1 << 20);
            near.write_all(&begun).await.unwrap();
            let mut reader = reader(stranger(sender % 3));
            let next = tokio::time::timeout(Duration::from_millis(5), reader.next(&mut far));
            match next.await {
                Ok(Err(FrameError::Memory)) => refused += 1,
                Ok(other) => panic!("{other:?}"),
                Err(_) => held.push((near, far, reader)),
            }
        }
        assert!(refused > 40 && held.len() > 1, "{refused} refused");
        let mut wire = Vec::new();
        write_frame(&mut wire, vec![vec![7; 500_000].into()]).await.unwrap();
        for level in [Level::Known, Level::Quorum] {
            let account = Account { level, ..stranger(1) };
            let frame = reader(account).next(&mut &wire[..]).await;
            assert_eq!(frame.expect("others have a part").len(), 500_000, "{level:?}");
        }
    });
}

#[test]
fn a_promised_giant_costs_no_more_than_its_bytes() {
    run(async {
        let mut bytes = 100_000_000i32.to_be_bytes().to_vec();
        bytes.extend([0; 1000]);
        let mut reader = FrameReader::new(100 << 20);
        let error = reader.next(&mut &bytes[..]).await.unwrap_err();
        assert!(matches!(error, FrameError::Closed { inside: true }));
        assert!(reader.buffer.capacity() <= 2 * READ_AHEAD, "{}", reader.buffer.capacity());
    });
}

#[test]
fn login_with_a_large_token_needs_no_budget() {
    let mut wire = Vec::new();
    run(write_frame(&mut wire, vec![vec![7; 50_000].into()])).unwrap();
    let mut reader = FrameReader::new(1 << 20).bounded(Budget::new(0), HOUR, || stranger(1));
    reader.expect_login();
    assert_eq!(run(reader.next(&mut &wire[..])).unwrap().len(), 50_000);
    reader.set_account(|| stranger(1));
    assert!(matches!(run(reader.next(&mut &wire[..])), Err(FrameError::Memory)));
}
