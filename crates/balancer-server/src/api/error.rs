//! Errors, with the texts that Cruise Control's clients search for.

use super::endpoint::Endpoint;
use quorate_operations::{Refused, TaskId};

/// Why a request fails.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ApiError {
    /// A parameter is invalid. Status 400.
    Parameter(String),
    /// The server's configuration does not allow the request. Status 403.
    Disabled(String),
    /// Anything else. Status 500.
    Failed(String),
}

impl ApiError {
    pub(crate) fn status(&self) -> u16 {
        match self {
            ApiError::Parameter(_) => 400,
            ApiError::Disabled(_) => 403,
            ApiError::Failed(_) => 500,
        }
    }

    /// The full message. Strimzi's operator shows it unchanged.
    pub(crate) fn message(&self, endpoint: Endpoint) -> String {
        let (method, name) = (endpoint.method(), endpoint.name());
        match self {
            ApiError::Parameter(why) => format!("Bad {method} request '/{name}' due to '{why}'."),
            ApiError::Disabled(why) => {
                format!("Cannot process {method} request '/{name}' due to: '{why}'.")
            }
            ApiError::Failed(why) => {
                format!("Error processing {method} request '/{name}' due to: '{why}'.")
            }
        }
    }
}

const CRUISE_CONTROL_EXCEPTION: &str =
    "com.linkedin.kafka.cruisecontrol.exception.KafkaCruiseControlException";

/// Converts a refusal for clients. They search for the names of Java exceptions.
impl From<Refused> for ApiError {
    fn from(refused: Refused) -> ApiError {
        ApiError::Failed(match refused {
            Refused::UnknownBrokers(ids) => {
                let missing: Vec<String> =
                    ids.iter().map(|id| format!("Broker {id} does not exist.")).collect();
                let missing = missing.join(" ");
                format!("{CRUISE_CONTROL_EXCEPTION}: java.lang.IllegalArgumentException: {missing}")
            }
            Refused::NotEnoughData { why } => not_enough_data(&why),
            Refused::OtherOperation(task) => format!(
                "java.lang.IllegalStateException: Cannot start a new execution while there is an ongoing execution. \
                 Please use stop_ongoing_execution=true to stop ongoing execution and start a new one. The ongoing \
                 execution is task {}.",
                task
            ),
            Refused::Impossible { why } => {
                format!(
                    "com.linkedin.kafka.cruisecontrol.exception.OptimizationFailureException: {why}"
                )
            }
            // Strimzi's operator retries after this exception. After any other exception it gives up.
            Refused::Unavailable { why } => not_enough_data(&why),
        })
    }
}

/// The message that makes clients retry later.
pub(crate) fn not_enough_data(why: &str) -> String {
    format!(
        "{CRUISE_CONTROL_EXCEPTION}: com.linkedin.cruisecontrol.exception.NotEnoughValidWindowsException: {why}"
    )
}

/// The only error after which Strimzi's operator continues to poll a task.
pub(crate) fn poll_again(why: &str) -> ApiError {
    ApiError::Failed(format!(
        "java.lang.RuntimeException: There are already 5 active user tasks, which has reached the servlet capacity. \
         In fact: {}",
        why.replace('\n', " ")
    ))
}

/// Parses the id of a task in a request.
pub(crate) fn parse_task(text: &str) -> Option<TaskId> {
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::{NodeId, Uuid};

    #[test]
    fn task_ids_are_written_as_java_does() {
        let id = TaskId(Uuid::from_u128(0x0123_4567_89ab_4def_8012_3456_789a_bcde));
        assert_eq!(id.to_string(), "01234567-89ab-4def-8012-3456789abcde");
        assert_eq!(parse_task(&id.to_string()), Some(id));
        assert_eq!(parse_task(&id.0.to_string()), Some(id));
        for wrong in [
            "",
            "1-2-3-4-5",
            "01234567-89ab-4def-8012-3456789abcdé",
            "+1234567-89ab-4def-8012-3456789abcde",
        ] {
            assert_eq!(parse_task(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn refusals_have_the_words_that_operators_look_for() {
        let text = |refused: Refused| ApiError::from(refused).message(Endpoint::RemoveBroker);
        let unknown = text(Refused::UnknownBrokers(vec![NodeId(14)]));
        assert_eq!(
            unknown,
            "Error processing POST request '/remove_broker' due to: \
             'com.linkedin.kafka.cruisecontrol.exception.KafkaCruiseControlException: \
             java.lang.IllegalArgumentException: Broker 14 does not exist.'."
        );
        assert!(
            text(Refused::NotEnoughData { why: "".into() })
                .contains("NotEnoughValidWindowsException")
        );
        assert!(
            text(Refused::OtherOperation(TaskId(Uuid::ONE))).contains("stop_ongoing_execution")
        );
    }
}
