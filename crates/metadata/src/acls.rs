use crate::pmap::PMap;
use crate::{ApplyErrorKind, Str};
use quorate_base::Uuid;
use quorate_protocol::records::{AccessControlEntryRecord, RemoveAccessControlEntryRecord};
use quorate_protocol::{KStr, MetadataRecord};
use std::cmp::Ordering;
use std::sync::Arc;

/// An access control entry. The numbers are those of Kafka's enumerations.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StandardAcl {
    /// The entry's id.
    pub id: Uuid,
    /// Kafka's `ResourceType`: 2 topic, 3 group, 4 cluster, 5 transactional id, 6 token, 7 user.
    pub resource_type: i8,
    /// The resource, or a prefix, or `*`.
    pub resource_name: Str,
    /// Kafka's `PatternType`: 3 literal, 4 prefixed.
    pub pattern_type: i8,
    /// For example `User:alice`.
    pub principal: Str,
    /// An address, from 4.4-IV1 on also a range of addresses, or `*`.
    pub host: Str,
    /// Kafka's `AclOperation`.
    pub operation: i8,
    /// Kafka's `AclPermissionType`: 2 deny, 3 allow.
    pub permission_type: i8,
}

/// All access control entries.
#[derive(Clone, Debug, Default)]
pub struct Acls {
    pub(crate) by_id: PMap<Uuid, Arc<StandardAcl>>,
    /// The same entries by content, so that a decision reads only the ones that may apply.
    by_content: PMap<Place, ()>,
}

/// The patterns whose entries may apply to a resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Patterns {
    /// Pattern type and name of each.
    pub found: Vec<(i8, Str)>,
    /// The number of look-ups that it took to find them.
    pub lookups: usize,
}

/// The sort key of an entry: resource type, pattern type, name, principal, and the rest. `None` sorts before every
/// entry of that principal.
type Place = (i8, i8, Str, Str, Option<Rest>);

/// The remaining fields of an entry, the id last.
#[derive(Clone, Debug)]
struct Rest(Arc<StandardAcl>);

impl Rest {
    fn key(&self) -> (&Str, i8, i8, Uuid) {
        (&self.0.host, self.0.operation, self.0.permission_type, self.0.id)
    }
}

impl PartialEq for Rest {
    fn eq(&self, other: &Rest) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Rest {}

impl PartialOrd for Rest {
    fn partial_cmp(&self, other: &Rest) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Rest {
    fn cmp(&self, other: &Rest) -> Ordering {
        self.key().cmp(&other.key())
    }
}

const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const WILDCARD: &str = "*";

impl Acls {
    /// The entry with an id.
    pub fn get(&self, id: Uuid) -> Option<&StandardAcl> {
        self.by_id.get(&id).map(Arc::as_ref)
    }

    /// All entries by id.
    pub fn iter(&self) -> impl Iterator<Item = &StandardAcl> {
        self.by_id.values().map(Arc::as_ref)
    }

    /// True if an entry has the same content, whatever its id.
    pub fn contains_equal(&self, acl: &StandardAcl) -> bool {
        let first = StandardAcl { id: Uuid::ZERO, ..acl.clone() };
        let next = self.by_content.range(place(&Arc::new(first))..).next();
        next.and_then(|(place, ())| place.4.as_ref())
            .is_some_and(|Rest(it)| StandardAcl { id: acl.id, ..it.as_ref().clone() } == *acl)
    }

    /// The entries that apply to a resource: those for its name, for all names, and for a prefix of its name. They are
    /// sorted by pattern, then by principal.
    pub fn applying_to<'a>(
        &'a self,
        resource_type: i8,
        name: &str,
    ) -> impl Iterator<Item = &'a StandardAcl> + use<'a> {
        let patterns = self.patterns(resource_type, name).found.into_iter();
        patterns.flat_map(move |(pattern_type, name)| {
            self.of_pattern(resource_type, pattern_type, name, None)
        })
    }

    /// The entries with exactly this pattern, for one principal if it is given, sorted by principal.
    pub fn of_pattern<'a>(
        &'a self,
        resource_type: i8,
        pattern_type: i8,
        name: Str,
        principal: Option<Str>,
    ) -> impl Iterator<Item = &'a StandardAcl> + use<'a> {
        let first = principal.clone().unwrap_or_default();
        let from = (resource_type, pattern_type, name.clone(), first, None);
        self.by_content
            .range(from..)
            .take_while(move |(it, ())| {
                (it.0, it.1, &it.2) == (resource_type, pattern_type, &name)
                    && principal.as_ref().is_none_or(|wanted| it.3 == *wanted)
            })
            .filter_map(|(place, ())| place.4.as_ref().map(|it| it.0.as_ref()))
    }

    /// The entries of [`Acls::applying_to`] for one of these principals. The cost does not depend on the number of
    /// entries for others.
    pub fn applying_to_principals<'a>(
        &'a self,
        resource_type: i8,
        name: &str,
        principals: [&str; 2],
    ) -> impl Iterator<Item = &'a StandardAcl> + use<'a> {
        let principals = principals.map(Str::from);
        let patterns = self.patterns(resource_type, name).found.into_iter();
        let each = patterns.flat_map(move |(pattern_type, name)| {
            principals.clone().map(|principal| (pattern_type, name.clone(), principal))
        });
        each.flat_map(move |(pattern_type, name, principal)| {
            self.of_pattern(resource_type, pattern_type, name, Some(principal))
        })
    }

    /// The entries for a type of resource, sorted by pattern type, then by name.
    pub fn of_type(&self, resource_type: i8) -> impl Iterator<Item = &StandardAcl> {
        let from = (resource_type, i8::MIN, Str::default(), Str::default(), None);
        let all = self.by_content.range(from..).map(|(place, ())| place);
        let all = all.take_while(move |it| it.0 == resource_type);
        all.filter_map(|place| place.4.as_ref().map(|it| it.0.as_ref()))
    }

    /// True if both are the same value in memory. If false, they may still be equal.
    pub fn is_same(&self, other: &Acls) -> bool {
        self.by_content.is_same(&other.by_content)
    }

    /// The patterns whose entries may apply to a resource.
    pub fn patterns(&self, resource_type: i8, name: &str) -> Patterns {
        let mut found = vec![(LITERAL, Str::from(WILDCARD))];
        if name != WILDCARD {
            found.push((LITERAL, Str::from(name)));
        }
        let (prefixes, lookups) = self.prefixes(resource_type, name);
        found.extend(prefixes.into_iter().map(|it| (PREFIXED, it)));
        Patterns { found, lookups }
    }

    /// The patterns that are a prefix of this name, the shortest first. Each lookup finds one, or skips all patterns
    /// up to the next possible one. Any client can send a name of 32,767 bytes, which must not cause as many lookups.
    /// Also returns the number of lookups.
    fn prefixes(&self, resource_type: i8, name: &str) -> (Vec<Str>, usize) {
        let (mut found, mut lookups) = (Vec::new(), 0);
        let pattern = |name: &str| (resource_type, PREFIXED, Str::from(name), Str::default(), None);
        let mut from = pattern("");
        loop {
            lookups += 1;
            let next = self.by_content.range(from..).next().map(|(place, ())| place);
            let next = next.filter(|it| (it.0, it.1) == (resource_type, PREFIXED));
            let Some((_, _, there, _, _)) = next else { return (found, lookups) };
            if name.starts_with(there.as_str()) {
                found.push(there.clone());
                // The next string in sort order.
                from = pattern(&format!("{there}\0"));
                continue;
            }
            // `there` sorts before the name, so the next prefix is longer than their common part.
            let common = name.bytes().zip(there.bytes()).take_while(|(a, b)| a == b).count();
            let longer = (common + 1..=name.len()).find_map(|end| name.get(..end));
            match longer.filter(|_| there.as_str() < name) {
                Some(beginning) => from = pattern(beginning),
                None => return (found, lookups),
            }
        }
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// True if there is no entry.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn apply(&mut self, record: &AccessControlEntryRecord) {
        let acl = StandardAcl {
            id: record.id,
            resource_type: record.resource_type,
            resource_name: Str::from(&record.resource_name),
            pattern_type: record.pattern_type,
            principal: Str::from(&record.principal),
            host: Str::from(&record.host),
            operation: record.operation,
            permission_type: record.permission_type,
        };
        let acl = Arc::new(acl);
        if let Some(replaced) = self.by_id.insert(acl.id, Arc::clone(&acl)) {
            self.by_content.remove(&place(&replaced));
        }
        self.by_content.insert(place(&acl), ());
    }

    pub(crate) fn remove(
        &mut self,
        record: &RemoveAccessControlEntryRecord,
    ) -> Result<(), ApplyErrorKind> {
        match self.by_id.remove(&record.id) {
            Some(acl) => {
                self.by_content.remove(&place(&acl));
                Ok(())
            }
            None => Err(ApplyErrorKind::UnknownAcl(record.id)),
        }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.iter().map(StandardAcl::to_record)
    }
}

fn place(acl: &Arc<StandardAcl>) -> Place {
    let rest = Some(Rest(Arc::clone(acl)));
    (acl.resource_type, acl.pattern_type, acl.resource_name.clone(), acl.principal.clone(), rest)
}

impl StandardAcl {
    /// False if an older Kafka has stored 0 for an operation that it does not know. Such an entry has no effect. No filter can name
    /// its operation, and Kafka's client refuses a whole response that has it.
    pub fn has_operation(&self) -> bool {
        self.operation != 0
    }

    /// The record that creates this entry.
    pub fn to_record(&self) -> MetadataRecord {
        MetadataRecord::AccessControlEntry(AccessControlEntryRecord {
            id: self.id,
            resource_type: self.resource_type,
            resource_name: KStr::from(&self.resource_name),
            pattern_type: self.pattern_type,
            principal: KStr::from(&self.principal),
            host: KStr::from(&self.host),
            operation: self.operation,
            permission_type: self.permission_type,
            ..Default::default()
        })
    }
}

pub(crate) fn remove_acl_record(id: Uuid) -> MetadataRecord {
    MetadataRecord::RemoveAccessControlEntry(RemoveAccessControlEntryRecord {
        id,
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(id: u128, pattern_type: i8, name: &str) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id: Uuid::from_u128(id),
            resource_type: 2,
            resource_name: KStr::from(name),
            pattern_type,
            ..Default::default()
        }
    }

    fn applying_to(acls: &Acls, name: &str) -> Vec<u128> {
        acls.applying_to(2, name).map(|it| it.id.as_u128()).collect()
    }

    #[test]
    fn acls_apply_by_name_wildcard_and_prefix() {
        let mut acls = Acls::default();
        let all = [
            acl(1, LITERAL, "orders"),
            acl(2, LITERAL, "*"),
            acl(3, PREFIXED, "ord"),
            acl(4, PREFIXED, "orders"),
            acl(5, PREFIXED, ""),
            acl(6, LITERAL, "ord"),
            acl(7, PREFIXED, "ordersx"),
            acl(8, PREFIXED, "x"),
        ];
        all.iter().for_each(|it| acls.apply(it));
        assert_eq!(applying_to(&acls, "orders"), [2, 1, 5, 3, 4]);
        assert_eq!(applying_to(&acls, "*"), [2, 5]);
        assert_eq!(acls.applying_to(3, "orders").count(), 0, "another type");
        let gone = RemoveAccessControlEntryRecord { id: Uuid::from_u128(3), ..Default::default() };
        acls.remove(&gone).unwrap();
        // The same id with another pattern, as in a snapshot that is loaded over existing entries.
        acls.apply(&acl(1, LITERAL, "bills"));
        assert_eq!(applying_to(&acls, "orders"), [2, 5, 4]);
        assert_eq!(applying_to(&acls, "bills"), [2, 1, 5]);
    }

    /// Compares the result with a scan of all entries, for names of few letters, one of which has two bytes.
    #[test]
    fn prefix_look_up_equals_full_scan() {
        let mut prng = quorate_base::Prng::new(7);
        let mut word = move || -> String {
            (0..prng.below(5)).map(|_| ['a', 'b', 'ä'][prng.below(3) as usize]).collect()
        };
        for _ in 0..300 {
            let mut acls = Acls::default();
            let patterns: Vec<String> = (0..12).map(|_| word()).collect();
            for (id, pattern) in (1..).zip(&patterns) {
                acls.apply(&acl(id, PREFIXED, pattern));
            }
            let name = word();
            let mut found = applying_to(&acls, &name);
            found.sort_unstable();
            let wanted = (1..).zip(&patterns).filter(|(_, it)| name.starts_with(it.as_str()));
            assert_eq!(found, wanted.map(|(id, _)| id).collect::<Vec<u128>>(), "{name}");
        }
    }

    /// With one lookup per prefix, this took minutes and blocked the leader.
    #[test]
    fn long_resource_name_needs_few_look_ups() {
        let mut acls = Acls::default();
        ["", "x", "xx", "xy", "y"].iter().zip(1..).for_each(|(name, id)| {
            acls.apply(&acl(id, PREFIXED, name));
        });
        let name = "x".repeat(32_767);
        for _ in 0..10_000 {
            assert_eq!(acls.applying_to(2, &name).count(), 3);
        }
    }

    #[test]
    fn entries_of_other_principals_are_skipped() {
        let mut acls = Acls::default();
        let of = |id: u128, pattern_type: i8, name: &str, principal: &str| {
            AccessControlEntryRecord { principal: principal.into(), ..acl(id, pattern_type, name) }
        };
        let all = [
            of(1, LITERAL, "orders", "User:a"),
            of(2, LITERAL, "*", "User:*"),
            of(3, LITERAL, "*", "User:ab"),
            of(4, PREFIXED, "ord", "User:a"),
            of(5, PREFIXED, "ord", "User:b"),
            of(6, PREFIXED, "ord", "User:a"),
        ];
        all.iter().for_each(|it| acls.apply(it));
        let found = acls.applying_to_principals(2, "orders", ["User:*", "User:a"]);
        assert_eq!(found.map(|it| it.id.as_u128()).collect::<Vec<_>>(), [2, 1, 4, 6]);
        assert_eq!(applying_to(&acls, "orders").len(), 6);
    }

    #[test]
    fn entries_are_found_by_content() {
        let mut acls = Acls::default();
        acls.apply(&acl(7, LITERAL, "orders"));
        let known = acls.iter().next().expect("the entry").clone();
        assert!(acls.contains_equal(&known));
        assert!(acls.contains_equal(&StandardAcl { id: Uuid::ZERO, ..known.clone() }));
        assert!(acls.contains_equal(&StandardAcl { id: Uuid::from_u128(9), ..known.clone() }));
        for other in [
            StandardAcl { resource_type: 3, ..known.clone() },
            StandardAcl { resource_name: "order".into(), ..known.clone() },
            StandardAcl { pattern_type: PREFIXED, ..known.clone() },
            StandardAcl { principal: "User:a".into(), ..known.clone() },
            StandardAcl { host: "*".into(), ..known.clone() },
            StandardAcl { operation: 3, ..known.clone() },
            StandardAcl { permission_type: 3, ..known.clone() },
        ] {
            assert!(!acls.contains_equal(&other), "{other:?}");
        }
    }
}
