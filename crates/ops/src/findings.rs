//! Findings about a planned change of a cluster, each with its severity.

use serde_json::{Value, json};

/// How many names a finding shows.
const NAMES_SHOWN: usize = 12;

/// How much a finding matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// For information.
    Note,
    /// May be intended or not: an operator must decide.
    Warning,
    /// Resolves itself: the operator only has to wait.
    Wait,
    /// Unsafe: must be corrected first.
    Refusal,
}

impl Severity {
    /// The word before a finding.
    pub fn word(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Warning => "WARNING",
            Severity::Wait => "WAIT",
            Severity::Refusal => "REFUSED",
        }
    }
}

/// Something to know before the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How much it matters.
    pub severity: Severity,
    /// What it is about: `the quorum`, `node 3`.
    pub subject: String,
    /// What, why, and what to do.
    pub text: String,
}

/// All findings, in the order in which they were made.
#[derive(Clone, Debug, Default)]
pub struct Findings(pub Vec<Finding>);

impl Findings {
    pub(crate) fn add(&mut self, severity: Severity, subject: &str, text: impl Into<String>) {
        self.0.push(Finding { severity, subject: subject.to_owned(), text: text.into() });
    }

    /// The findings of one severity.
    pub fn of(&self, severity: Severity) -> impl Iterator<Item = &Finding> {
        self.0.iter().filter(move |finding| finding.severity == severity)
    }

    /// True if something must be corrected first.
    pub fn refuses(&self) -> bool {
        self.of(Severity::Refusal).next().is_some()
    }

    /// One line per finding, the most severe first.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for severity in [Severity::Refusal, Severity::Wait, Severity::Warning, Severity::Note] {
            for finding in self.of(severity) {
                let line = format!("{} {}: {}\n", severity.word(), finding.subject, finding.text);
                text.push_str(&line);
            }
        }
        text
    }

    /// As an array.
    pub fn json(&self) -> Value {
        let all = self.0.iter().map(|finding| {
            json!({
                "severity": finding.severity.word().to_lowercase(),
                "subject": finding.subject,
                "text": finding.text,
            })
        });
        all.collect()
    }
}

/// Names as a list to print, cut short if there are many.
pub(crate) fn listed(names: &[impl AsRef<str>]) -> String {
    let shown: Vec<&str> = names.iter().take(NAMES_SHOWN).map(AsRef::as_ref).collect();
    let shown = shown.join(", ");
    match names.len().checked_sub(NAMES_SHOWN) {
        None | Some(0) => shown,
        Some(more) => format!("{shown} and {more} more"),
    }
}
