package nsquorum

import (
	"sync"
	"sync/atomic"
)

// A State says how a worker is doing. A restart can help a worker that is [StateStuck] or [StateStopped].
type State string

// The states of a worker.
const (
	StateStarting    State = "starting"    // No node has answered yet.
	StateWorking     State = "working"     // The nodes answer. The channel may be empty, and handlers may fail.
	StateUnreachable State = "unreachable" // Requests have failed at every node, and the worker keeps trying.
	StateDenied      State = "denied"      // Most nodes reject the token or certificate.
	StateStuck       State = "stuck"       // Each handler has lost its lease, or run for 15 min without a timeout.
	StateStopped     State = "stopped"     // The worker has ended, or an error is ending it.
)

// Health is what a probe needs to know about a worker.
type Health struct {
	State State
	// LastError is the error that ended the worker, or else that of its latest failed request, even if it has recovered.
	LastError error
}

// A contact records how the nodes have answered a worker's latest requests.
type contact struct {
	log           Logger
	nodeCount     int
	polls         polls
	hasBeenServed atomic.Bool

	mu     sync.Mutex
	health Health
	// Each node's latest failure since any node has answered.
	failures map[*node]failureKind
}

func (c *contact) get() Health {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.health
}

func (c *contact) noteAnswer(names pollNames) {
	c.polls.noteReported(names.unanswered)
	c.hasBeenServed.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health.State = StateWorking
	c.failures = map[*node]failureKind{}
}

// noteFailure changes no state for the failure of one node among several.
func (c *contact) noteFailure(at *node, failed *failure, names pollNames) {
	if failed.kind == unknown && names.own != "" {
		c.polls.noteUnanswered(names.own)
	}
	var lines postponed
	defer lines.log()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health.LastError = &Unavailable{Code: failed.code, Detail: failed.detail, MayBeStored: failed.kind == unknown}
	if failed.kind == denied {
		c.health.LastError = &Refused{failed.code, failed.detail}
	}
	c.failures[at] = failed.kind
	denials := 0
	for _, kind := range c.failures {
		if kind == denied {
			denials++
		}
	}
	if denials > c.nodeCount/2 {
		if c.health.State != StateDenied && c.hasBeenServed.Load() {
			lines.add(c.log.Warn, "the worker is denied, and keeps trying", "error", c.health.LastError)
		}
		c.health.State = StateDenied
	} else if len(c.failures) == c.nodeCount {
		c.health.State = StateUnreachable
	}
}
