//! The rules for topic names.

/// Longest name of a topic, in bytes.
pub const MAX_NAME_LENGTH: usize = 249;

pub use quorate_base::METADATA_TOPIC;

/// Checks the name of a new topic, and returns the problem if it is invalid.
pub fn validate(name: &str) -> Result<(), String> {
    let refuse = |why: String| Err(format!("Topic name is invalid: {why}"));
    if name.is_empty() {
        return refuse("it is empty".to_owned());
    }
    if name == "." || name == ".." {
        return refuse(format!("'{name}' is not allowed"));
    }
    if name.len() > MAX_NAME_LENGTH {
        let length = name.len();
        return refuse(format!("it has {length} characters; the limit is {MAX_NAME_LENGTH}"));
    }
    if !name.bytes().all(|it| it.is_ascii_alphanumeric() || matches!(it, b'.' | b'_' | b'-')) {
        return refuse(format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ));
    }
    Ok(())
}
