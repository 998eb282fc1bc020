//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

mod kerberos_rules;
mod oauth;
mod reloading;
mod stores;
