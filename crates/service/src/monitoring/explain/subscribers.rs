//! What holds back the deliveries of a push queue.
//!
//! Invariant: no cause quotes a subscriber's URL or response, which only managers may read.

use bessemer_engine::read_monitoring::{FailingSubscriber, failing_subscribers};
use bessemer_engine::read_push::{self, SubscriberView};
use bessemer_model::push::{PushKind, PushSettings};

use super::{Diagnosis, FAILURES_IN_A_ROW_MIN, OLD_AGE, WaitKind, counted, span};
use crate::failure::ServiceError;

impl Diagnosis<'_> {
    pub(super) fn subscribers(&mut self, push: &PushSettings) -> Result<(), ServiceError> {
        let (of, queue) = (self.of, self.queue);
        let (service, project) = (&of.service, &of.project);
        if service.groups.of_project(project).consensus.cluster().pushes_paused {
            let detail = "Pushes are paused in the whole cluster.".to_owned();
            self.add(WaitKind::ClusterPaused, true, detail)
                .advise("An operator resumes them with `bessemer cluster resume --pushes`.");
        }
        if push.subscribers.iter().any(|(_, one)| one.local.is_none())
            && let Some(hint) = service.push_egress_hint(project)?
        {
            self.add_hint(WaitKind::Egress, true, &hint);
        }
        let failing = failing_subscribers(self.view, project, &queue.name)?;
        for one in read_push::subscribers(self.view, project, &queue.name)?? {
            // A unicast delivery belongs to no subscriber until its attempt.
            let open = if push.kind == PushKind::Multicast { one.waiting } else { queue.reserved };
            match failing.iter().find(|failing| failing.name == one.subscriber.name) {
                Some(failing) if open > 0 => self.failing(failing),
                _ if open + queue.ready > u64::from(one.in_flight) => self.limited(&one),
                _ => {}
            }
        }
        if self.is_unexplained() {
            self.backlog("`bessemer queue subscriber list` shows which subscriber is behind.");
        }
        Ok(())
    }

    fn failing(&mut self, subscriber: &FailingSubscriber) {
        let FailingSubscriber { name, failures_in_a_row, last_failure: last, .. } = subscriber;
        let (failures, age) = (u64::from(*failures_in_a_row), span(last.at, self.now));
        let result = match last.status {
            0 => "without a response".to_owned(),
            status => format!("with status {status}"),
        };
        let times = counted(failures, "time");
        let detail = format!("Subscriber {name} failed {times} in a row, last {age} ago {result}.");
        self.add(WaitKind::SubscriberFailing, failures >= FAILURES_IN_A_ROW_MIN, detail)
            .about(name)
            .advise("Fix or remove it. `bessemer queue subscriber list` shows its last error.")
            .since = Some(last.at);
    }

    fn limited(&mut self, view: &SubscriberView) {
        let (subscriber, name) = (&view.subscriber, &view.subscriber.name);
        let limit = if view.in_flight >= subscriber.concurrency {
            format!("concurrency limit of {}", subscriber.concurrency)
        } else if view.paused_until.is_some() && subscriber.rate_per_s > 0 {
            format!("rate limit of {} per second", subscriber.rate_per_s)
        } else {
            return;
        };
        let is_old = self.queue.oldest_age >= Some(OLD_AGE);
        self.add(
            WaitKind::SubscriberLimit,
            is_old,
            format!("Subscriber {name} is at its {limit}."),
        )
        .about(name)
        .advise("Raise the limit if the subscriber can take more.");
    }
}
