//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

mod apply;
mod costs;
mod golden;
mod pmap;
mod random;
