//! The part of the cluster's problems that the description of a delivery shows.

use protocol::problems::{Finding, ProblemKind};

use super::{Description, State};

impl Description {
    pub fn findings(&self) -> Vec<Finding> {
        let state = match &self.error {
            Some(why) => format!("{}: {why}", self.state.name()),
            None => self.state.name().to_owned(),
        };
        let waiting = (self.waiting_dead_letters > 0)
            .then(|| format!("{} in {}", self.waiting_dead_letters, self.dead_letter_topic()));
        let details = [
            (
                ProblemKind::DeliveryStopped,
                matches!(self.state, State::Stopped | State::Waiting).then(|| state.clone()),
            ),
            (ProblemKind::DeliveryRetries, (self.state == State::Retrying).then_some(state)),
            (ProblemKind::DeadLetters, waiting.clone()),
            (ProblemKind::DeadLettersWait, waiting),
            (ProblemKind::DeliveryRejectsMost, self.mostly_rejected.clone()),
            (ProblemKind::DeliveryOverflows, self.overflow_problems().into_iter().next()),
            (ProblemKind::DeliveryMaintenanceFails, self.maintenance_error.clone()),
        ];
        details.into_iter().filter_map(|(kind, detail)| Some(kind.of(self.name.as_str(), detail?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_state_and_each_fault_has_its_problem() {
        let names =
            |it: Description| it.findings().iter().map(|it| it.kind.row().name).collect::<Vec<_>>().join(" ");
        let by_state = State::ALL.map(|state| names(Description { state, ..Description::default() }));
        assert_eq!(by_state, ["", "", "", "DeliveryStopped", "DeliveryRetries", "DeliveryStopped"]);
        let rejecting = Description {
            waiting_dead_letters: 9,
            mostly_rejected: Some(String::new()),
            ..Description::default()
        };
        assert_eq!(
            names(rejecting),
            "DeliveryHasDeadLetters DeliveryDeadLettersWait DeliveryRejectsMostRecords"
        );
        let unmaintained = Description { maintenance_error: Some(String::new()), ..Description::default() };
        assert_eq!(names(unmaintained), "DeliveryMaintenanceFails");
    }
}
