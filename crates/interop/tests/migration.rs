//! Migrates from Kafka's controllers to Quorate and back, while producers, consumers and admin clients work. No
//! acknowledged change or record is lost, no broker restarts, and no log contains an unexpected error. The commands are
//! those of `docs/guide/migrate.md`. `cargo xtask drills migration` runs the tests named `migration_drill`.
use quorate_interop::{
    Controller, Counts, KafkaVersion, Migration, MigrationMethod, Summary, TestResult,
    report_result,
};

/// Every method, in both directions, on one cluster. CI has no time for several clusters.
#[test]
fn to_quorate_and_back_by_both_roads_under_load() -> TestResult<()> {
    let version = KafkaVersion::V4_3_0;
    let mut migration = Migration::start(version, MigrationMethod::GrowAndShrink, false)?;
    migration.grow_and_shrink(Controller::Quorate)?;
    migration.in_place(Controller::Java(version))?;
    migration.in_place(Controller::Quorate)?;
    migration.grow_and_shrink(Controller::Java(version))?;
    migration.finish().map(drop)
}

macro_rules! drills {
    ($($name:ident: $version:ident by $road:ident;)*) => {
        $(mod $name {
            use super::*;

            /// SIGKILL interrupts every step, on both sides.
            #[test]
            fn interrupted() -> TestResult<()> {
                there_and_back(KafkaVersion::$version, MigrationMethod::$road, true)
            }

            #[test]
            fn undisturbed() -> TestResult<()> {
                there_and_back(KafkaVersion::$version, MigrationMethod::$road, false)
            }
        })*
    };
}

drills! {
    migration_drill_static_3_9_1: V3_9_1 by StaticInPlace;
    migration_drill_static_4_1_1: V4_1_1 by StaticInPlace;
    migration_drill_static_4_3_0: V4_3_0 by StaticInPlace;
    migration_drill_static_4_4_0: V4_4_0 by StaticInPlace;
    migration_drill_dynamic_3_9_1: V3_9_1 by DynamicInPlace;
    migration_drill_dynamic_4_1_1: V4_1_1 by DynamicInPlace;
    migration_drill_dynamic_4_3_0: V4_3_0 by DynamicInPlace;
    migration_drill_dynamic_4_4_0: V4_4_0 by DynamicInPlace;
    migration_drill_growing_3_9_1: V3_9_1 by GrowAndShrink;
    migration_drill_growing_4_1_1: V4_1_1 by GrowAndShrink;
    migration_drill_growing_4_3_0: V4_3_0 by GrowAndShrink;
    migration_drill_growing_4_4_0: V4_4_0 by GrowAndShrink;
}

fn there_and_back(
    version: KafkaVersion,
    road: MigrationMethod,
    interrupted: bool,
) -> TestResult<()> {
    let mut migration = Migration::start(version, road, interrupted)?;
    if road == MigrationMethod::GrowAndShrink {
        migration.grow_and_shrink(Controller::Quorate)?;
        migration.grow_and_shrink(Controller::Java(version))?;
    } else {
        migration.in_place(Controller::Quorate)?;
        migration.in_place(Controller::Java(version))?;
    }
    let Summary { counts, longest, kills, .. } = migration.finish()?;
    let Counts([plain, idempotent, transactions, _, admin]) = counts;
    let counts = [kills as u64, plain + idempotent, transactions, admin].map(|it| it.to_string());
    let pauses = longest.0[1..].iter().map(|it| it.as_millis().to_string());
    let cells: Vec<String> = counts.into_iter().chain(pauses).collect();
    let method = match road {
        MigrationMethod::StaticInPlace => "in place, static",
        MigrationMethod::DynamicInPlace => "in place, dynamic",
        MigrationMethod::GrowAndShrink => "grow and shrink",
    };
    let key: [&str; 3] = [&version.to_string(), method, if interrupted { "yes" } else { "no" }];
    report_result("migration.md", &key, &cells)
}
