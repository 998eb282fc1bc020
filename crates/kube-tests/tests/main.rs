//! The tests of this crate. They are one program, because each program takes seconds to compile and link.

mod adoption;
mod api_faults;
mod api_only;
mod both_roles;
mod certificates;
mod chart;
mod footprint;
mod kills;
mod kubernetes_controllers;
mod life_cycle;
mod listeners;
mod lock_outs;
mod mistakes;
mod overlaps;
mod packaging;
mod rejections;
mod rows;
mod strays;
mod strimzi_10631;
mod tenants;
mod topics_and_users;
mod volumes;
