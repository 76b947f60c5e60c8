//! Tells the topic's task whether this node leads.
//!
//! Two places notice the end of a leadership: the state machine (another leader's start is applied) and the group's
//! supervisor (the term has ended, or no majority answers). One lock puts both in one order. A term that has ended
//! never begins again, so a LeaderStart that is applied late has no effect.

use std::sync::Arc;

use nsquorum_ids::Term;
use nsquorum_topic::TopicState;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::events::TopicEvent;
use crate::liveness::LeaderLiveness;

#[derive(Default)]
struct Inner {
    leading: Option<Term>,
    /// Terms up to this one have ended.
    over: Option<Term>,
}

/// A topic's leadership on this node.
pub(crate) struct TopicLeading {
    events: mpsc::UnboundedSender<TopicEvent>,
    liveness: Arc<LeaderLiveness>,
    inner: Mutex<Inner>,
}

impl TopicLeading {
    pub(crate) fn new(events: mpsc::UnboundedSender<TopicEvent>, liveness: Arc<LeaderLiveness>) -> Arc<Self> {
        Arc::new(Self {
            events,
            liveness,
            inner: Mutex::default(),
        })
    }

    /// This node's LeaderStart of `term` is applied. Returns whether it leads now.
    pub(crate) fn start(&self, term: Term, state: &TopicState) -> bool {
        let mut inner = self.inner.lock();
        if inner.over.is_some_and(|over| over >= term) {
            return false;
        }
        inner.leading = Some(term);
        self.liveness.set_serving(Some(term));
        self.tell(TopicEvent::LeaderStarted {
            term,
            state: Box::new(state.clone()),
        });
        true
    }

    /// Ends this node's leaderships up to and including `term`.
    pub(crate) fn end(&self, term: Term) {
        let mut inner = self.inner.lock();
        inner.over = inner.over.max(Some(term));
        if inner.leading.is_some_and(|leading| leading <= term) {
            inner.leading = None;
            self.liveness.set_serving(None);
            self.tell(TopicEvent::Deposed);
        }
    }

    /// Ends any leadership of this node: another leader has started, or the state was replaced.
    pub(crate) fn end_any(&self) {
        let leading = self.inner.lock().leading;
        if let Some(leading) = leading {
            self.end(leading);
        }
    }

    /// Whether a term of this node is over already.
    pub(crate) fn is_over(&self, term: Term) -> bool {
        self.inner.lock().over.is_some_and(|over| over >= term)
    }

    /// Tells of an applied entry, if this node leads.
    pub(crate) fn applied(&self, event: impl FnOnce() -> TopicEvent) {
        let inner = self.inner.lock();
        if inner.leading.is_some() {
            self.tell(event());
        }
    }

    pub(crate) fn tell(&self, event: TopicEvent) {
        // The topic's task may have ended because the node stops; ignore the error.
        drop(self.events.send(event));
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_environment::Environment;
    use nsquorum_ids::GroupId;
    use nsquorum_topic::Seq;

    use super::*;
    use crate::liveness::HeardLeaders;

    fn leading() -> (Arc<TopicLeading>, mpsc::UnboundedReceiver<TopicEvent>) {
        let (sender, events) = mpsc::unbounded_channel();
        let clock = Environment::system().clock;
        let liveness = LeaderLiveness::new(GroupId::new(7), Arc::clone(&clock), HeardLeaders::new(clock));
        (TopicLeading::new(sender, liveness), events)
    }

    #[test]
    fn a_term_that_is_over_never_begins() {
        let (leading, mut events) = leading();
        let state = TopicState::new(Seq::new(0));
        leading.end(Term::new(3));
        assert!(!leading.start(Term::new(3), &state));
        assert!(events.try_recv().is_err(), "nothing began, so nothing ended");
        assert!(leading.start(Term::new(4), &state));
        let started = events.try_recv().expect("it begins");
        assert!(matches!(started, TopicEvent::LeaderStarted { .. }));
        leading.end(Term::new(3));
        assert!(events.try_recv().is_err(), "an earlier term's end");
        leading.end(Term::new(5));
        leading.end_any();
        assert!(matches!(events.try_recv().expect("it ends"), TopicEvent::Deposed));
        assert!(events.try_recv().is_err(), "told once");
    }
}
