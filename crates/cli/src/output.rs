//! Standard output of the commands. `println!` panics if nobody reads it any more (`quorate … | head -1`) or if the disk is
//! full. A command may then be halfway through a change, so it continues, and the process reports the failure at its end.

use std::fmt::Arguments;
use std::io::{self, Write};
use std::sync::OnceLock;

static FAILURE: OnceLock<io::Error> = OnceLock::new();

/// Prints text without a line end.
pub(crate) fn write(text: Arguments<'_>) {
    if FAILURE.get().is_none()
        && let Err(error) = io::stdout().lock().write_fmt(text)
    {
        // Only the first failure matters.
        let _ = FAILURE.set(error);
    }
}

/// Prints text to standard error. A failure cannot be reported anywhere.
pub(crate) fn write_error(text: Arguments<'_>) {
    let _ = io::stderr().lock().write_fmt(text);
}

/// The output error, if any. A closed pipe is not an error.
pub(crate) fn failure() -> Option<&'static io::Error> {
    FAILURE.get().filter(|error| error.kind() != io::ErrorKind::BrokenPipe)
}

/// `println!` that does not panic.
macro_rules! outln {
    () => { crate::output::write(format_args!("\n")) };
    ($($text:tt)*) => {{
        crate::output::write(format_args!($($text)*));
        crate::output::write(format_args!("\n"));
    }};
}

/// `print!` that does not panic.
macro_rules! out {
    ($($text:tt)*) => { crate::output::write(format_args!($($text)*)) };
}

/// Takes the place of the standard macro in this crate, because that one panics too.
macro_rules! eprintln {
    ($($text:tt)*) => { crate::output::write_error(format_args!("{}\n", format_args!($($text)*))) };
}

/// The same without a line end.
macro_rules! eprint {
    ($($text:tt)*) => { crate::output::write_error(format_args!($($text)*)) };
}
