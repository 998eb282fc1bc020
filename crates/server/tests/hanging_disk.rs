//! A disk that stops completing writes or reads: its node stays alive and reports the problem, and the other nodes keep
//! working.

use quorate_base::{NodeId, Prng};
use quorate_client::{Admin, CONTROLLERS};
use quorate_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId, TopicSnapshot,
};
use quorate_protocol::messages::{FetchSnapshotRequest, VoteRequest, vote_request};
use quorate_server::run::run_on;
use quorate_storage::parse_snapshot_file_name;
use quorate_storage::{Disk, DiskFile, DiskLock, FileDisk, FormatSpec, StorageError, format};
use quorate_testkit::free_port;
use quorate_testkit::{http_get, wait_for, wait_until};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

/// Its callers block while it is closed.
#[derive(Debug, Default)]
struct Gate(Mutex<bool>, Condvar);

impl Gate {
    fn hang(&self, hangs: bool) {
        *self.0.lock().unwrap() = hangs;
        self.1.notify_all();
    }

    fn wait(&self) {
        drop(self.1.wait_while(self.0.lock().unwrap(), |hangs| *hangs).unwrap());
    }
}

/// Real files, whose syncs, reads or deletions can hang.
#[derive(Clone, Debug, Default)]
struct HangingDisk {
    syncs: Arc<Gate>,
    sync_takes: Arc<Mutex<Duration>>,
    reads: Arc<Gate>,
    read_takes: Arc<Mutex<Duration>>,
    /// Only reads from the second byte of a file, as a test may fetch them.
    deep_reads: Arc<Gate>,
    deep_read_takes: Arc<Mutex<Duration>>,
    denies_snapshots: Arc<AtomicBool>,
    deletions: Arc<Gate>,
    waiting_deletions: Arc<Mutex<usize>>,
    refuses_snapshots: Arc<AtomicBool>,
    last_read: Arc<Mutex<Option<Instant>>>,
}

impl HangingDisk {
    fn wait(&self) {
        self.syncs.wait();
        let takes = *self.sync_takes.lock().unwrap();
        std::thread::sleep(takes);
    }

    /// For half a second after a read, the page cache responds.
    fn read(&self) {
        let takes = *self.read_takes.lock().unwrap();
        std::thread::sleep(takes);
        let last = *self.last_read.lock().unwrap();
        if last.is_none_or(|it| it.elapsed() > Duration::from_millis(500)) {
            self.reads.wait();
        }
        *self.last_read.lock().unwrap() = Some(Instant::now());
    }

    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(HangingFile { disk: self.clone(), file })
    }
}

#[derive(Debug)]
struct HangingFile {
    disk: HangingDisk,
    file: Arc<dyn DiskFile>,
}

impl DiskFile for HangingFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.disk.read();
        if position == 1 {
            self.disk.deep_reads.wait();
            let takes = *self.disk.deep_read_takes.lock().unwrap();
            std::thread::sleep(takes);
        }
        self.file.read_at(buf, position)
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_at(bytes, position)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.wait();
        self.file.sync()
    }
}

impl Disk for HangingDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        FileDisk.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        FileDisk.list(dir)
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        FileDisk.len(path)
    }

    fn open_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if path.extension().is_some_and(|it| it == "checkpoint")
            && self.denies_snapshots.load(Ordering::Relaxed)
        {
            return Err(io::Error::from_raw_os_error(nix::libc::EACCES));
        }
        FileDisk.open_read(path).map(|it| self.file(it))
    }

    fn open_write(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        FileDisk.open_write(path).map(|it| self.file(it))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if path.extension().is_some_and(|it| it == "part")
            && self.refuses_snapshots.load(Ordering::Relaxed)
        {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        FileDisk.create(path).map(|it| self.file(it))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        FileDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if path.to_string_lossy().contains(".checkpoint") {
            *self.waiting_deletions.lock().unwrap() += 1;
            self.deletions.wait();
            *self.waiting_deletions.lock().unwrap() -= 1;
        }
        FileDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.wait();
        FileDisk.sync_dir(dir)
    }

    fn set_read_only(&self, path: &Path) -> io::Result<()> {
        FileDisk.set_read_only(path)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, StorageError> {
        FileDisk.lock(path)
    }
}

struct Voter {
    disk: HangingDisk,
    port: u16,
    http: u16,
}

impl Voter {
    fn get(&self, path: &str) -> Option<(u16, String)> {
        http_get(self.http, path, Duration::from_secs(20))
    }

    /// The leader that this voter knows.
    fn leader(&self) -> Option<usize> {
        usize::try_from(self.status("leader")?).ok()
    }

    fn status(&self, field: &str) -> Option<i64> {
        serde_json::from_str::<serde_json::Value>(&self.get("/status")?.1).ok()?[field].as_i64()
    }
}

fn start(home: &Path, sync_takes: Duration) -> Vec<Voter> {
    start_with(home, 3, sync_takes, "")
}

/// Starts voters in this process. They run until it ends.
fn start_with(home: &Path, count: usize, sync_takes: Duration, settings: &str) -> Vec<Voter> {
    start_on(home, count, settings, |_| HangingDisk {
        sync_takes: Arc::new(sync_takes.into()),
        ..Default::default()
    })
}

/// `disk_of` gets each voter's formatted directory.
fn start_on(
    home: &Path,
    count: usize,
    settings: &str,
    disk_of: impl Fn(&Path) -> HangingDisk,
) -> Vec<Voter> {
    let ports: Vec<u16> = (0..count).map(|_| free_port()).collect();
    let voters: Vec<String> =
        (0..).zip(&ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let voters = voters.join(",");
    let start = |(id, port): (i32, &u16)| {
        let (dir, file) = (home.join(id.to_string()), home.join(format!("{id}.properties")));
        let http = free_port();
        let text = format!(
            "process.roles=controller\nnode.id={id}\nlisteners=CONTROLLER://127.0.0.1:{port}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.voters={voters}\n\
             log.dirs={}\nquorate.http.listener=127.0.0.1:{http}\n{settings}",
            dir.display()
        );
        std::fs::write(&file, text).expect("a file");
        let spec = FormatSpec::new("MkU3OEVBNTcwNTJENDM2Qg", NodeId(id), dir.clone());
        let fast: Arc<dyn Disk> = Arc::new(FileDisk);
        format(&fast, &spec, 1_800_000_000_000, &mut Prng::new(id as u64)).expect("an empty disk");
        let disk = disk_of(&dir);
        let shared = Arc::new(disk.clone());
        std::thread::spawn(move || run_on(shared, &file, &[]));
        Voter { disk, port: *port, http }
    };
    (0..).zip(&ports).map(start).collect()
}

#[test]
fn a_leader_whose_disk_hangs_gives_up_and_stays_alive() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start(home.path(), Duration::ZERO);
    let old = wait_for("all know a leader", || {
        let known: Vec<usize> = voters.iter().filter_map(Voter::leader).collect();
        (known.len() == 3 && known.iter().all(|it| *it == known[0])).then(|| known[0])
    });
    voters[old].disk.syncs.hang(true);
    let others = [(old + 1) % 3, (old + 2) % 3];
    let new = wait_for("another one leads", || {
        assert_eq!(voters[old].get("/livez").map(|it| it.0), Some(200));
        let known = others.map(|it| voters[it].leader());
        known[0].filter(|it| *it != old && known[0] == known[1])
    });
    assert!(others.contains(&new));
    // The node knows the new epoch, but cannot save it. It still reports that it is alive, so no orchestrator
    // restarts it.
    let why = wait_for("the node says what it waits for", || {
        assert_eq!(voters[old].get("/livez").map(|it| it.0), Some(200));
        let (code, why) = voters[old].get("/readyz")?;
        (code == 503 && why.contains("disk")).then_some(why)
    });
    assert!(why.contains("waiting for fsync"), "{why}");
    // Its core thread waits for the disk. Reads do not need it.
    let address = format!("127.0.0.1:{}", voters[old].port);
    let mut admin = Admin::connect(&address).expect("it responds to ApiVersions");
    // It names the new leader, or lets the client ask another controller.
    let named = admin.describe_cluster(CONTROLLERS).map(|it| it.controller_id);
    assert!(!named.is_ok_and(|it| it == old as i32));
    wait_for("the new leader is ready", || (voters[new].get("/readyz")?.0 == 200).then_some(()));
    voters[old].disk.syncs.hang(false);
    wait_for("it follows the new leader", || {
        (voters[old].leader() == Some(new) && voters[old].get("/readyz")?.0 == 200).then_some(())
    });
}

/// A leader learns of its successor while its disk hangs, and cannot save that.
#[test]
fn former_leader_whose_disk_hangs_is_not_active() {
    let home = tempfile::tempdir().expect("a directory");
    // Without appends, the leader does not notice its disk before it is asked for a vote.
    let voters = start_with(home.path(), 3, Duration::ZERO, "metadata.max.idle.interval.ms=0");
    let is_ready = |it: &Voter| it.get("/readyz").is_some_and(|it| it.0 == 200);
    let old =
        wait_for("all are ready", || voters[0].leader().filter(|_| voters.iter().all(is_ready)));
    let epoch = wait_for("it has an epoch", || voters[old].status("epoch"));
    voters[old].disk.syncs.hang(true);
    let address = format!("127.0.0.1:{}", voters[old].port);
    let connect = || Admin::connect(&address).expect("it responds to ApiVersions");
    let partitions = vec![vote_request::PartitionData {
        replica_id: (old as i32 + 1) % 3,
        replica_epoch: epoch as i32 + 1,
        last_offset_epoch: epoch as i32,
        last_offset: 1_000,
        ..Default::default()
    }];
    let topic_name = "__cluster_metadata".into();
    let topics = vec![vote_request::TopicData { topic_name, partitions, ..Default::default() }];
    let request = VoteRequest { voter_id: old as i32, topics, ..Default::default() };
    let mut candidate = connect();
    std::thread::spawn(move || candidate.connection().send(&request.into()));
    wait_for("it shows the new epoch", || voters[old].status("epoch").filter(|it| *it > epoch));
    assert_ne!(voters[old].leader(), Some(old));
    wait_for("it sends clients to the others", || connect().describe_cluster(CONTROLLERS).err());
    voters[old].disk.syncs.hang(false);
    let names_leader =
        || connect().describe_cluster(CONTROLLERS).ok().filter(|it| it.controller_id >= 0);
    wait_for("it names a leader again", names_leader);
}

/// One save of a vote takes longer than an election may take by the configuration.
#[test]
fn voters_with_slow_disks_elect_a_leader() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start(home.path(), Duration::from_millis(300));
    let is_ready = |it: &Voter| it.get("/readyz").is_some_and(|(code, _)| code == 200);
    wait_for("a controller is ready", || voters.iter().any(is_ready).then_some(()));
}

#[test]
fn quorum_commits_while_all_reads_hang() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start(home.path(), Duration::ZERO);
    let await_verdicts = |text: &str| {
        for id in 0..3 {
            let ask = || voters[voters[0].leader()?].get(&format!("/safe-to-stop?node={id}"));
            wait_until(text, ask, |it| it.as_ref().is_some_and(|it| it.1.contains(text)));
        }
    };
    await_verdicts("yes");
    voters.iter().for_each(|it| it.disk.reads.hang(true));
    await_verdicts("hang, or are very slow");
    let committed = || voters[0].status("high_watermark");
    let before = wait_for("it knows what is committed", committed);
    wait_for("the idle leader commits records", || committed().filter(|it| *it > before + 3));
    voters.iter().for_each(|it| it.disk.reads.hang(false));
    await_verdicts("yes");
}

/// For one voter. Followers would fetch these snapshots, and so keep them from being deleted.
const MANY_SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=1\nmetadata.max.retention.bytes=1\n\
     quorate.metadata.min.retention.ms=0";

/// A broker or a backup that is one record behind must not need the snapshot.
#[test]
fn retention_keeps_the_last_minute_by_default() {
    let home = tempfile::tempdir().expect("a directory");
    let (settings, _) = MANY_SNAPSHOTS.rsplit_once('\n').expect("the last line ends that rule");
    let voters = start_with(home.path(), 1, Duration::ZERO, settings);
    wait_for("there is a leader", || voters[0].leader());
    let dir = home.path().join("0/__cluster_metadata-0");
    let count =
        || FileDisk.list(&dir).unwrap().iter().filter(|it| it.ends_with(".checkpoint")).count();
    wait_until("several snapshots are kept", count, |it| *it >= 6);
}

#[test]
fn quorum_commits_while_deletions_of_snapshots_hang() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start_with(home.path(), 1, Duration::ZERO, MANY_SNAPSHOTS);
    wait_for("there is a leader", || voters[0].leader());
    voters.iter().for_each(|it| it.disk.deletions.hang(true));
    let dir = home.path().join("0/__cluster_metadata-0");
    let waiting = || {
        Vec::from_iter(
            FileDisk.list(&dir).unwrap().into_iter().filter(|it| it.ends_with(".deleted")),
        )
    };
    // Each snapshot needs a commit.
    let names = wait_for("old snapshots pile up", || Some(waiting()).filter(|it| it.len() >= 4));
    wait_until(
        "the next file is tried",
        || *voters[0].disk.waiting_deletions.lock().unwrap(),
        |it| *it > 1,
    );
    voters.iter().for_each(|it| it.disk.deletions.hang(false));
    wait_for("they are deleted", || names.iter().all(|it| !dir.join(it).exists()).then_some(()));
}

#[test]
fn snapshot_that_fails_needs_attention_until_one_is_written() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start_with(home.path(), 1, Duration::ZERO, MANY_SNAPSHOTS);
    for fails in [true, false] {
        voters[0].disk.refuses_snapshots.store(fails, Ordering::Relaxed);
        let line =
            format!("quorate_incident_active{{kind=\"snapshot_fails\"}} {}", u8::from(fails));
        wait_for(&line, || voters[0].get("/metrics").filter(|it| it.1.contains(&line)));
    }
}

#[test]
fn leader_that_cannot_read_hands_over() {
    hands_over_after(|disk| disk.deep_reads.hang(true));
}

#[test]
fn leader_that_reads_too_slowly_hands_over() {
    hands_over_after(|disk| *disk.deep_read_takes.lock().unwrap() = Duration::from_millis(2100));
}

#[test]
fn leader_that_cannot_open_its_snapshot_hands_over() {
    hands_over_after(|disk| disk.denies_snapshots.store(true, Ordering::Relaxed));
}

/// Three voters that are ready. One that still needs the leader's snapshot cannot take over, and stops if it cannot open it.
fn start_with_snapshots(home: &Path) -> Vec<Voter> {
    let voters =
        start_with(home, 3, Duration::ZERO, "metadata.log.max.record.bytes.between.snapshots=1");
    let is_ready = |it: &Voter| it.get("/readyz").is_some_and(|it| it.0 == 200);
    wait_for("all are ready", || voters.iter().all(is_ready).then_some(()));
    voters
}

#[test]
fn controller_that_cannot_open_its_snapshot_is_not_safe_to_stop() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start_with_snapshots(home.path());
    for (denies, text) in [(false, "yes"), (true, "Permission denied"), (false, "yes")] {
        voters[0].disk.denies_snapshots.store(denies, Ordering::Relaxed);
        let ask = || voters[voters[0].leader()?].get("/safe-to-stop?node=0");
        wait_until(text, ask, |it| it.as_ref().is_some_and(|it| it.1.contains(text)));
    }
}

/// Fetches the leader's snapshot until it resigns.
fn hands_over_after(fault: fn(&HangingDisk)) {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start_with_snapshots(home.path());
    let fetch = |leader: usize| {
        fault(&voters[leader].disk);
        let names =
            FileDisk.list(&home.path().join(format!("{leader}/__cluster_metadata-0"))).ok()?;
        let id =
            names.iter().filter_map(|it| parse_snapshot_file_name(it)).find(|it| it.offset > 0)?;
        let mut admin = Admin::connect(&format!("127.0.0.1:{}", voters[leader].port)).ok()?;
        let partitions = vec![PartitionSnapshot {
            current_leader_epoch: admin.describe_quorum().ok()?.leader_epoch,
            snapshot_id: SnapshotId {
                end_offset: id.offset,
                epoch: id.epoch,
                ..Default::default()
            },
            position: 1,
            ..Default::default()
        }];
        let topics = vec![TopicSnapshot {
            name: "__cluster_metadata".into(),
            partitions,
            ..Default::default()
        }];
        Some(std::thread::spawn(move || {
            drop(admin.connection().call(FetchSnapshotRequest { topics, ..Default::default() }))
        }))
    };
    let mut fetching = None::<std::thread::JoinHandle<()>>;
    let mut keep_fetching =
        |from| fetching = fetching.take().filter(|it| !it.is_finished()).or_else(|| fetch(from));
    let has_resigned =
        |it: &Voter| it.get("/status").is_some_and(|it| it.1.contains("because its disk hangs"));
    let old = wait_for("the leader resigns", || {
        // In this order, the successor never gets the fault. It would hand the leadership back.
        let leader = voters[0].leader()?;
        let old = voters.iter().position(has_resigned);
        if old.is_none() {
            keep_fetching(leader);
        }
        old
    });
    // On a busy machine, the old leader may win the election. It resigns again only if its reads still fail.
    wait_for("another one leads", || {
        keep_fetching(old);
        voters[0].leader().filter(|it| *it != old)
    });
}

#[test]
fn files_are_checked_on_a_disk_with_slow_reads() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start_with(home.path(), 1, Duration::ZERO, "");
    wait_for("it leads", || voters[0].leader());
    *voters[0].disk.read_takes.lock().unwrap() = Duration::from_millis(300);
    let file = home.path().join("0/meta.properties");
    // A check may have begun before the disk became slow.
    for _ in 0..2 {
        std::fs::remove_file(&file).unwrap();
        wait_for("it is written again", || file.exists().then_some(()));
    }
}

#[test]
fn controller_starts_while_deletions_of_leftovers_hang() {
    let home = tempfile::tempdir().expect("a directory");
    let names = ["1.checkpoint.deleted", "2.checkpoint.deleted"];
    let leftovers = names.map(|it| home.path().join("0/__cluster_metadata-0").join(it));
    let voters = start_on(home.path(), 1, "", |dir| {
        std::fs::create_dir_all(dir.join("__cluster_metadata-0")).unwrap();
        leftovers.iter().for_each(|it| std::fs::write(it, "old").unwrap());
        let disk = HangingDisk::default();
        disk.deletions.hang(true);
        disk
    });
    wait_for("there is a leader", || voters[0].leader());
    assert!(leftovers.iter().all(|it| it.exists()));
    voters[0].disk.deletions.hang(false);
    wait_for("they are deleted", || leftovers.iter().all(|it| !it.exists()).then_some(()));
}

/// A follower that waits for a read of the leader's disk is as silent as one that waits for its own.
#[test]
fn leader_whose_disk_hangs_resigns_although_a_follower_is_silent() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start(home.path(), Duration::ZERO);
    let is_ready = |it: &Voter| it.get("/readyz").is_some_and(|it| it.0 == 200);
    let old =
        wait_for("all are ready", || voters[0].leader().filter(|_| voters.iter().all(is_ready)));
    let [silent, third] = [1, 2].map(|it| &voters[(old + it) % 3]);
    silent.disk.syncs.hang(true);
    voters[old].disk.syncs.hang(true);
    wait_for("the leader is given up", || (third.leader() != Some(old)).then_some(()));
    silent.disk.syncs.hang(false);
    wait_for("another one leads", || third.leader().filter(|it| *it != old));
}

#[test]
fn controller_starts_while_its_observations_hang() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start_on(home.path(), 1, "", |dir| {
        let pipe =
            std::process::Command::new("mkfifo").arg(dir.join("quorate.observations")).status();
        assert!(pipe.unwrap().success());
        HangingDisk::default()
    });
    wait_for("it leads", || voters[0].leader());
}

/// An append waits for two syncs, which together take longer than one that hangs.
#[test]
fn slow_leader_stays_while_the_quorum_needs_it() {
    let home = tempfile::tempdir().expect("a directory");
    let voters = start_with(home.path(), 3, Duration::ZERO, "quorate.fast.failover=false");
    let is_ready = |it: &Voter| it.get("/readyz").is_some_and(|it| it.0 == 200);
    let old =
        wait_for("all are ready", || voters[0].leader().filter(|_| voters.iter().all(is_ready)));
    voters[(old + 1) % 3].disk.syncs.hang(true);
    *voters[old].disk.sync_takes.lock().unwrap() = Duration::from_secs(6);
    let committed = || voters[old].status("high_watermark");
    let before = wait_for("it knows what is committed", committed);
    wait_for("it commits what it appends in eight seconds", || {
        committed().filter(|it| *it > before + 16)
    });
}

#[test]
fn node_is_alive_while_it_opens_its_log() {
    let home = tempfile::tempdir().expect("a directory");
    let disk = HangingDisk::default();
    disk.reads.hang(true);
    let voter = start_on(home.path(), 1, "", |_| disk.clone()).remove(0);
    assert_eq!(wait_for("it responds", || voter.get("/livez")).0, 200);
    for path in ["/readyz", "/safe-to-stop", "/metrics"] {
        let (code, why) = voter.get(path).expect("it responds");
        assert!(code == 503 && why.starts_with("starting"), "{path}: {code} {why}");
    }
    disk.reads.hang(false);
    wait_for("it leads", || voter.leader());
}
