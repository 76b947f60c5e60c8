package nsquorum

import (
	"encoding/hex"
	"strings"
	"sync"
	"sync/atomic"
)

const (
	// The server's limit for one request.
	reportedPollsMax = 32
	// The messages of a forgotten poll come again when their leases end.
	rememberedPollsMax = 256
)

// A contact records how the nodes have answered a worker's latest requests.
type contact struct {
	log           Logger
	nodeCount     int
	hasBeenServed atomic.Bool

	mu     sync.Mutex
	health Health
	// Each node's latest failure since any node has answered.
	failures map[*node]failureKind
	// The polls whose answers were lost, the oldest first. Reporting them makes their messages come again at once.
	unanswered []string
}

// namesFor returns an attempt's own name, if it is a poll, and the unanswered polls that it reports.
func (c *contact) namesFor(path string) (own string, reported []string, headers string) {
	// Each attempt has its own name, so that a delayed report frees no message that a handler has.
	if path == "/receive" {
		own = hex.EncodeToString(randomBytes(8))
		headers = "X-NSQ-Poll: " + own + "\r\n"
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if reported = c.unanswered[:smaller(len(c.unanswered), reportedPollsMax)]; len(reported) > 0 {
		headers += "X-NSQ-Unanswered: " + strings.Join(reported, ",") + "\r\n"
	}
	return own, reported, headers
}

func (c *contact) noteAnswer(reported []string) {
	c.hasBeenServed.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health.State = StateWorking
	c.failures = map[*node]failureKind{}
	// A report names the oldest polls, and polls leave only from the front.
	for _, name := range reported {
		if len(c.unanswered) > 0 && c.unanswered[0] == name {
			c.unanswered = c.unanswered[1:]
		}
	}
}

// noteFailure changes no state for the failure of one node among several.
func (c *contact) noteFailure(at *node, failed *failure, own string) {
	var lines postponed
	defer lines.log()
	c.mu.Lock()
	defer c.mu.Unlock()
	if failed.isUnknown && own != "" {
		c.unanswered = append(c.unanswered, own)
		c.unanswered = c.unanswered[larger(0, len(c.unanswered)-rememberedPollsMax):]
	}
	c.health.LastError = &Unavailable{Code: failed.code, Detail: failed.detail, MayBeStored: failed.isUnknown}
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
