//! Images are equal at equal offsets: each node's committed image has the content that the committed
//! log says, wherever it came from: replay, the controller's own drafts, or a snapshot.
//!
//! Source: State Machine Safety (Raft §5.4.3).

use super::shadow::Entry;
use quorate_base::{NodeId, Offset};
use quorate_metadata::{Image, Replayer, load_values};
use quorate_protocol::batch::Batch;
use std::collections::BTreeMap;

/// The committed state at the end of each committed batch.
pub struct Images {
    replayer: Replayer,
    by_offset: BTreeMap<Offset, Image>,
    /// The last image of each node that was compared, and where it was.
    compared: BTreeMap<NodeId, (Offset, Image)>,
}

impl Default for Images {
    fn default() -> Images {
        let empty = Image::empty();
        Images::starting_with(&empty, 0)
    }
}

impl Images {
    /// For a quorum that begins with a snapshot.
    pub fn starting_with(image: &Image, offset: Offset) -> Images {
        let by_offset = BTreeMap::from([(offset, image.clone())]);
        Images { replayer: Replayer::new(image.clone()), by_offset, compared: BTreeMap::new() }
    }

    /// The committed state after that share of the committed batches, in thousandths.
    pub fn at_share(&self, share: u64) -> Image {
        let at = self.by_offset.len() * share as usize / 1000;
        self.by_offset.values().nth(at).cloned().unwrap_or_default()
    }

    /// The newest committed state.
    pub fn newest(&self) -> &Image {
        self.replayer.stable()
    }

    /// Another batch is committed: the states before and after it.
    pub fn commit(&mut self, entry: &Entry) -> (Image, Image) {
        let older = self.replayer.stable().clone();
        let batch = Batch::parse(&entry.bytes, 0).expect("committed batches are whole");
        if !batch.is_control() {
            let values = batch.records().map(|record| {
                let record = record.expect("committed records are readable");
                (record.offset, record.value.unwrap_or_default())
            });
            if let Err(error) = load_values(&mut self.replayer, values) {
                panic!("IMAGES: what is committed cannot be replayed: {error}");
            }
        }
        let newer = self.replayer.stable().clone();
        self.by_offset.insert(entry.end, newer.clone());
        (older, newer)
    }

    /// A node has this image at that offset.
    pub fn published(&mut self, id: NodeId, image: &Image, offset: Offset) {
        let Some(expected) = self.by_offset.get(&offset) else {
            panic!("IMAGES: {id} has an image at {offset}, where no committed batch ends");
        };
        // Most of a run's time was spent comparing whole images. If the previous images were equal, and the same records lead to
        // the new ones, the new ones are equal too. The order of the records may differ where a snapshot was loaded.
        let by_changes = self.compared.get(&id).is_some_and(|(last, before)| {
            let changes = self.by_offset[last].diff(expected).to_records();
            before.diff(image).to_records().eq(changes)
        });
        assert!(
            by_changes || image == expected,
            "IMAGES: {id} has another image at {offset} than the log says"
        );
        self.compared.insert(id, (offset, image.clone()));
    }
}
