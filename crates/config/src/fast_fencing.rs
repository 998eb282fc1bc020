//! The values of `quorate.fast.fencing`.

/// What the controller does when a broker's process seems to have ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum FastFencing {
    /// It does not check, and never connects to a broker.
    Off,
    /// It waits for the end of the session, and records whether it could have fenced the broker earlier.
    #[default]
    Observe,
    /// It fences the broker at once.
    On,
}

impl FastFencing {
    /// The name of the setting.
    pub const SETTING: &str = "quorate.fast.fencing";

    /// The value in a configuration.
    pub const fn name(self) -> &'static str {
        match self {
            FastFencing::Off => "off",
            FastFencing::Observe => "observe",
            FastFencing::On => "on",
        }
    }

    /// `None` if the text is not one of the values.
    pub fn from_name(text: &str) -> Option<FastFencing> {
        let all = [FastFencing::Off, FastFencing::Observe, FastFencing::On];
        all.into_iter().find(|it| it.name() == crate::trimmed(text))
    }
}
