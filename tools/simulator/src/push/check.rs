//! The checker of the push workload: a pure function of its history, after all queues have drained.
//!
//! HTTP delivery is at least once. A lease can lapse while its request is in flight or not yet sent,
//! because the node is paused or log time jumps. Another node then repeats the request, and the first
//! one may arrive at any later time. So requests may repeat, a message may be both accepted and in
//! the error queue, and order is required only of the *first* request of each message.
//! Everything that the engine moves itself is exactly once.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_history::event::Uid;
use bessemer_model::MessageId;

use super::history::{Alert, History, Post, Request, Sink, Source, Subscription};
use crate::proofs::Proofs;

#[derive(Default, Debug)]
pub struct Findings {
    pub violations: Vec<String>,
    /// How many cases each rule had.
    pub proofs: Proofs,
}

/// A history without a message that was pushed, or without a job, is a violation too.
pub fn check(history: &History) -> Findings {
    let mut checker = Checker { history, findings: Findings::default() };
    checker.nothing_is_invented();
    for post in &history.posts {
        match post.source {
            Source::Multicast => checker.multicast(post),
            Source::Unicast => checker.unicast(post),
            Source::Jobs => checker.job(post),
        }
    }
    checker.webhook_ids();
    checker.delivery_counts();
    checker.alerts();
    for proof in ["multicast messages checked", "unicast messages checked", "jobs checked"] {
        if !checker.findings.proofs.contains_key(proof) {
            checker.blame(format!("nothing to check: there are no {proof}"));
        }
    }
    checker.findings
}

struct Checker<'a> {
    history: &'a History,
    findings: Findings,
}

impl<'a> Checker<'a> {
    fn blame(&mut self, violation: String) {
        self.findings.violations.push(violation);
    }

    fn count(&mut self, proof: &'static str, happened: bool) {
        if happened {
            *self.findings.proofs.entry(proof).or_default() += 1;
        }
    }

    /// The requests for a message, at one subscriber or at any.
    fn requests(&self, post: &Post, subscriber: Option<&str>) -> Vec<&'a Request> {
        let is_its = |request: &&Request| {
            request.uid == Some(post.uid) && subscriber.is_none_or(|s| s == request.subscriber)
        };
        self.history.requests.iter().filter(is_its).collect()
    }

    /// Its reports in the error queue that name the subscriber, or any.
    fn errors(&self, post: &Post, subscriber: Option<&str>) -> usize {
        let reports = self.history.errors.iter().filter(|report| report.source == post.id);
        reports
            .filter(|one| subscriber.is_none_or(|s| one.subscribers.iter().any(|n| n == s)))
            .count()
    }

    /// Its places among the stored messages.
    fn stored(&self, post: &Post, sink: Sink) -> Vec<usize> {
        let places = self.history.stored.iter().enumerate();
        let places = places.filter(|(_, (of, uid, _))| (*of, *uid) == (sink, Some(post.uid)));
        places.map(|(place, _)| place).collect()
    }

    /// The previous message of its queue with the same ordering key.
    fn predecessor(&self, post: &Post) -> Option<&'a Post> {
        let earlier = self.history.posts.iter().take_while(|other| other.uid != post.uid);
        let same = earlier.filter(|other| (other.source, other.key) == (post.source, post.key));
        same.last().filter(|_| post.key.is_some())
    }

    /// Whatever arrives was posted to the queue that it comes from. Its id is that of the post,
    /// unless it is a new message in a subscribed queue.
    fn nothing_is_invented(&mut self) {
        let history = self.history;
        let posts: BTreeMap<_, _> = history.posts.iter().map(|post| (post.uid, post)).collect();
        let mut expect = |place: &str, uid: Option<Uid>, source, id: Option<MessageId>| match uid
            .and_then(|uid| posts.get(&uid))
            .filter(|post| Some(post.source) == source)
        {
            None => self.blame(format!("{place} got {uid:?}, which was not posted for it")),
            Some(post) if id.is_some_and(|id| id != post.id) => {
                self.blame(format!("{place} got {post:?} under the other id {id:?}"));
            }
            Some(_) => {}
        };
        for Request { subscriber, uid, id, .. } in &history.requests {
            let known = history.subscriptions.iter().find(|known| known.name == *subscriber);
            expect(subscriber, *uid, known.map(|known| known.source), Some(*id));
        }
        for (sink, uid, id) in &history.stored {
            let (source, id) = match sink {
                Sink::Copies | Sink::Results | Sink::Failures => (Source::Multicast, None),
                Sink::Shares => (Source::Unicast, None),
                Sink::Dead => (Source::Jobs, Some(*id)),
            };
            expect(&format!("{sink:?}"), *uid, Some(source), id);
        }
        for (uid, id, _) in &history.jobs {
            expect("the consumer", *uid, Some(Source::Jobs), Some(*id));
        }
        for step in &history.steps {
            expect("a worker", Some(step.uid), Some(Source::Multicast), None);
        }
        for report in &history.errors {
            let is_source = |post: &Post| post.id == report.source && post.source != Source::Jobs;
            if !history.posts.iter().any(is_source) {
                self.blame(format!("{report:?} is about a message that was not posted"));
            }
        }
    }

    /// All requests for one message and subscriber have one `webhook-id`, which no others have.
    fn webhook_ids(&mut self) {
        let (history, mut ids, mut owners) = (self.history, BTreeMap::new(), BTreeMap::new());
        for request in &history.requests {
            let (owner, id) = ((&request.subscriber, request.uid), &request.webhook_id);
            let earlier = ids.insert(owner, id);
            self.count("webhook ids repeated in a retry", id.is_some() && earlier.is_some());
            if earlier.is_some_and(|earlier| earlier != id) {
                self.blame(format!("{request:?} changed its webhook-id from {earlier:?}"));
            }
            if id.is_some() && owners.insert(id, owner).is_some_and(|other| other != owner) {
                self.blame(format!("{request:?} has the webhook-id of another delivery"));
            }
            if id.is_none() {
                self.blame(format!("{request:?} has no webhook-id"));
            }
        }
    }

    fn multicast(&mut self, post: &Post) {
        self.count("multicast messages checked", true);
        let subscriptions = self.history.subscriptions.iter();
        for subscription in subscriptions.filter(|one| one.source == Source::Multicast) {
            let Subscription { name, added_ns, removed_ns, .. } = subscription;
            self.not_after_removal(post, subscription);
            let is_owed = *added_ns <= post.sent_ns && removed_ns.is_none();
            self.count("pushes to added subscribers", is_owed && *added_ns > 0);
            self.delivery(post, Some(name), is_owed);
            // The subscriber may have missed a predecessor from before it was added.
            if let Some(before) = self.predecessor(post).filter(|one| *added_ns <= one.sent_ns) {
                self.order(before, post, Some(name));
            }
        }
        let copies = self.stored(post, Sink::Copies);
        if copies.len() != 1 {
            self.blame(format!("{post:?} has {} copies in the subscribed queue", copies.len()));
        }
        self.stored_in_order(post, Sink::Copies);
        if self.history.has_chain {
            self.chain(post);
        }
    }

    fn unicast(&mut self, post: &Post) {
        self.count("unicast messages checked", true);
        let subscriptions = self.history.subscriptions.iter();
        for subscription in subscriptions.filter(|one| one.source == Source::Unicast) {
            self.not_after_removal(post, subscription);
        }
        let (shares, errors) = (self.stored(post, Sink::Shares).len(), self.errors(post, None));
        if shares > 0 && shares + errors > 1 {
            self.blame(format!("{post:?} has {shares} copies and {errors} error reports"));
        }
        self.delivery(post, None, shares == 0);
        self.stored_in_order(post, Sink::Shares);
        // A delivery within the project has no time that a request could be compared with.
        let before = self.predecessor(post);
        if let Some(before) = before.filter(|one| self.stored(one, Sink::Shares).is_empty()) {
            self.order(before, post, None);
        }
    }

    fn not_after_removal(&mut self, post: &Post, subscription: &Subscription) {
        if subscription.removed_ns.is_some_and(|removed_ns| removed_ns < post.sent_ns) {
            self.count("posts after a subscriber's removal", true);
            if !self.requests(post, Some(&subscription.name)).is_empty() {
                self.blame(format!("{post:?} was sent to the removed {subscription:?}"));
            }
        }
    }

    /// A delivery succeeds, or is in the error queue once and after all its attempts. A redrive
    /// takes the report away, so the same holds after any number of them.
    fn delivery(&mut self, post: &Post, subscriber: Option<&str>, is_owed: bool) {
        let (requests, errors) = (self.requests(post, subscriber), self.errors(post, subscriber));
        let accepted = requests.iter().filter(|request| request.accepted_ns.is_some()).count();
        let to = subscriber.unwrap_or("any subscriber");
        if is_owed && accepted == 0 && errors == 0 {
            self.blame(format!("{post:?} is lost: it reached neither {to} nor the error queue"));
        }
        if errors > 1 {
            self.blame(format!("{post:?} is in the error queue {errors} times for {to}"));
        }
        if errors > 0 && requests.len() < self.history.attempts_max {
            self.blame(format!("{post:?} failed for {to} after only {} attempts", requests.len()));
        }
        self.count("pushes left in the error queue", errors > 0);
        self.count("pushes repeated after a success", accepted > 1);
    }

    /// The first request for `post` comes after `before` was accepted or used up its attempts.
    fn order(&mut self, before: &Post, post: &Post, subscriber: Option<&str>) {
        let Some(first) = self.requests(post, subscriber).first().copied() else { return };
        let mut earlier = self.requests(before, subscriber);
        earlier.retain(|request| request.arrived_ns <= first.arrived_ns);
        let is_accepted = |one: &&Request| one.accepted_ns.is_some_and(|at| at <= first.arrived_ns);
        self.count("pushes in key order", true);
        if !earlier.iter().any(is_accepted) && earlier.len() < self.history.attempts_max {
            self.blame(format!("{first:?} came before {before:?} had finished: {earlier:?}"));
        }
    }

    fn stored_in_order(&mut self, post: &Post, sink: Sink) {
        let Some(before) = self.predecessor(post) else { return };
        let (earlier, later) = (self.stored(before, sink), self.stored(post, sink));
        // A redriven message is posted anew, behind its successors.
        let may_be_redriven =
            sink == Sink::Shares && self.requests(before, None).len() >= self.history.attempts_max;
        if earlier.first().zip(later.first()).is_some_and(|(a, b)| a > b) && !may_be_redriven {
            self.blame(format!("{post:?} overtook {before:?} in {sink:?}"));
        }
    }

    /// The message starts one task, and its chain ends once, in a result or in a failure.
    fn chain(&mut self, post: &Post) {
        let steps = self.history.steps.iter().filter(|step| step.uid == post.uid);
        let of_code = |code| steps.clone().filter(move |step| step.code == code);
        let tasks: BTreeSet<_> = of_code(0).map(|step| step.task).collect();
        if tasks.len() > 1 {
            self.blame(format!("{post:?} started the tasks {tasks:?}"));
        }
        let results = self.stored(post, Sink::Results).len();
        let failures = self.stored(post, Sink::Failures).len();
        if results + failures != 1 {
            self.blame(format!("the chain of {post:?} has {results} results, {failures} failures"));
        }
        let completed = |code| of_code(code).any(|step| step.completed);
        if of_code(1).next().is_some() && !completed(0) || results > 0 && !completed(1) {
            self.blame(format!("the chain of {post:?} went on after a step that never completed"));
        }
        self.count("chains completed", results > 0);
        self.count("chains failed", failures > 0);
    }

    /// However often it was redriven, a job is acknowledged once or is dead once.
    fn job(&mut self, post: &Post) {
        let acks = self.history.jobs.iter().filter(|(uid, _, ack)| *ack && *uid == Some(post.uid));
        let (acks, dead) = (acks.count(), self.stored(post, Sink::Dead).len());
        if acks + dead != 1 {
            self.blame(format!("{post:?} has {acks} acks and {dead} dead letters"));
        }
        self.count("jobs checked", true);
    }

    /// Requests may repeat, but the cluster counts each delivery once. This shows a redrive that
    /// doubles a message, or that sends it to a subscriber that had not failed.
    fn delivery_counts(&mut self) {
        let history = self.history;
        let posts = history.posts.iter().filter(|post| post.source == Source::Multicast);
        for subscription in &history.subscriptions {
            let Subscription {
                name,
                source: Source::Multicast,
                added_ns: 0,
                removed_ns: None,
                delivered,
            } = subscription
            else {
                continue;
            };
            let expected = posts.clone().filter(|post| self.errors(post, Some(name)) == 0).count();
            if *delivered != expected as u64 {
                self.blame(format!("{name} has {delivered} deliveries instead of {expected}"));
            }
        }
    }

    /// `Sink::Copies` grows to its full size and is then emptied one message at a time.
    fn alerts(&mut self) {
        let History { stored, trigger, alerts, .. } = self.history;
        let size = stored.iter().filter(|(sink, ..)| *sink == Sink::Copies).count();
        let (up, down) = (usize::from(size >= *trigger), usize::from(size > *trigger));
        for (alert, expected) in [
            (Alert::FixedAscending, up..=up),
            (Alert::FixedDescending, down..=down),
            // One command can pass several thresholds, and then fires once.
            (Alert::ProgressiveAscending, up..=size / trigger),
        ] {
            let fired = alerts.get(&alert).copied().unwrap_or_default();
            if !expected.contains(&fired) {
                self.blame(format!("{alert:?} fired {fired} times instead of {expected:?}"));
            }
            self.count("alerts fired", fired > 0);
        }
    }
}
