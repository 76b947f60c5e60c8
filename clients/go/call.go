package nsquorum

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	// Above the nodes' --publish-timeout of 5 s: a node cannot drop the publish of a client that has left.
	silenceMax = 6 * time.Second
	// A large request gets a second more for each MiB, because the system takes its bytes long before the node has them.
	silencePerByte = time.Second / (1 << 20)
	pauseFirst     = 50 * time.Millisecond
	pauseMax       = 2 * time.Second
	// How long one node's Retry-After delays the attempt at another node.
	retryAfterElsewhereMax = 2 * time.Second
	// How often a call asks an empty budget again. It is also the least time that is left for an attempt.
	budgetTick         = 100 * time.Millisecond
	failuresPerWarning = 5
)

// A call is all attempts for one outcome. It chooses the nodes, the pauses, and when to give up.
type call struct {
	cluster *cluster
	budget  *budget
	// The most attempts; 0 for no limit.
	attemptsMax int
	// Ends the retries when it is closed. Unlike the context, it lets a running attempt finish.
	stop <-chan struct{}
	// It is nil for a publish.
	contact *contact

	// How many more requests a forwarding node must refuse. Its OK means one disk, so it only gets what all others fail.
	seekingLeft int
	// When the first attempt began whose outcome is unknown. A resend inherits it.
	unknownSince      time.Time
	hasUnknownAttempt bool
	triedNode         *node
	triedAt           time.Time
}

func (c *call) mayBeStored() bool { return !c.unknownSince.IsZero() }

// ask fails with *Refused or *Unavailable. read gets a node's 200, and fails if that has the wrong form.
func (c *call) ask(ctx context.Context, req request, read func(*response) error) error {
	topic := req.query.Get("topic")
	c.cluster.seekLeader(ctx, topic)
	if err := ctx.Err(); err != nil {
		return &Unavailable{"NO_ANSWER", "the request was not sent: " + err.Error(), c.mayBeStored(), err}
	}
	target, isSought := c.cluster.firstFor(topic)
	if isSought {
		c.seekingLeft = len(c.cluster.nodes)
	}
	denying := map[*node]bool{}
	// The times that nodes have named with Retry-After.
	awayUntil := map[*node]time.Time{}
	pause := pauseFirst
	// A node's last answer, or else the last failure.
	var cause *failure
	for attempts := 1; ; attempts++ {
		token := c.cluster.token.get()
		failed := c.attempt(ctx, target, token, req, read, attempts > 1)
		for failed != nil && failed.kind == forwarding {
			target = c.cluster.after(target)[0]
			failed = c.attempt(ctx, target, token, req, read, attempts > 1)
		}
		if failed == nil {
			c.budget.noteSuccess()
			return nil
		}
		if failed.kind == denied {
			denying[target] = true
			c.cluster.token.readAgain()
		}
		if c.cluster.token.get() != token {
			denying = map[*node]bool{}
		}
		outlastsDenials := c.contact != nil && c.contact.hasBeenServed.Load()
		if failed.kind == refused || (len(denying) > len(c.cluster.nodes)/2 && !outlastsDenials) {
			return &Refused{failed.code, failed.detail}
		}
		if attempts%failuresPerWarning == 0 {
			c.cluster.log.Warn("a request keeps failing", "attempts", attempts, "code", failed.code, "detail", failed.detail)
		}
		if cause == nil || failed.isAnswerOfNode() || !cause.isAnswerOfNode() {
			cause = failed
		}
		if attempts == c.attemptsMax {
			return &Unavailable{cause.code, cause.detail, c.mayBeStored(), nil}
		}
		awayUntil[target] = time.Now().Add(failed.retryAfter)
		var wait time.Duration
		target, wait = soonest(c.cluster.after(target), awayUntil, smaller(failed.retryAfter, retryAfterElsewhereMax))
		jitter := time.Duration(randomNumber() % uint64(pause/2))
		if err := c.waitForRetry(ctx, wait+pause/2+jitter); err != nil {
			return &Unavailable{cause.code, cause.detail, c.mayBeStored(), err}
		}
		pause = smaller(2*pause, pauseMax)
	}
}

// attempt returns nil for a success.
func (c *call) attempt(ctx context.Context, target *node, token string, req request, read func(*response) error, isRetry bool) *failure {
	c.triedNode = target
	c.triedAt = time.Now()
	var names pollNames
	if c.contact != nil {
		names = c.contact.polls.namesFor(req.path)
	}
	if c.mayBeStored() && req.path == publishPath {
		setAge(req.body, c.unknownSince)
	}
	headers, isSeeking := names.headers(), c.seekingLeft > 0
	if isSeeking {
		c.seekingLeft--
		headers += seeksLeaderHeader
	}
	silence := req.wait + silenceMax + time.Duration(len(req.body))*silencePerByte
	answer, failed := target.send(ctx, req.encode(target.authority, token, headers), silence)
	if failed == nil {
		defer recycle(answer.body)
		if answer.StatusCode == http.StatusOK && answer.isFromNode() && read(answer) == nil {
			c.cluster.noteAnswer(req.query.Get("topic"), target, answer, isRetry)
			if c.contact != nil {
				c.contact.noteAnswer(names)
			}
			return nil
		}
		failed = failureOfResponse(req.path, answer)
		if isSeeking && failed.code == "FORWARDING_NODE" {
			c.cluster.noteFailure(target, forwarding)
			return &failure{kind: forwarding}
		}
		if failed.kind != refused && !clusterWideCodes[failed.code] {
			target.leave(answer.address)
		}
	}
	failed.detail += fmt.Sprintf(" (at %s%s)", target.authority, req.path)
	if failed.kind == unknown {
		c.hasUnknownAttempt = true
		c.unknownSince = valueOr(c.unknownSince, c.triedAt)
	}
	// Neither a refusal nor an occasional cancellation is the node's fault.
	if failed.kind != refused && (!errors.Is(ctx.Err(), context.Canceled) || target.outlastsCallers()) {
		c.cluster.noteFailure(target, failed.kind)
		if c.contact != nil {
			c.contact.noteFailure(target, failed, names)
		}
	}
	return failed
}

// soonest returns the first of the nodes that may be asked soonest, and the wait, which is at least waitMin.
func soonest(nodes []*node, awayUntil map[*node]time.Time, waitMin time.Duration) (*node, time.Duration) {
	best := nodes[0]
	for _, node := range nodes {
		if time.Until(awayUntil[node]) <= waitMin {
			return node, waitMin
		}
		if awayUntil[node].Before(awayUntil[best]) {
			best = node
		}
	}
	return best, time.Until(awayUntil[best])
}

// waitForRetry waits at least so long, and then for the budget. It fails if the call must not retry.
func (c *call) waitForRetry(ctx context.Context, wait time.Duration) error {
	for ctx.Err() == nil {
		// An attempt in the last moment could only make the outcome unknown.
		if deadline, ok := ctx.Deadline(); ok && wait+budgetTick >= time.Until(deadline) {
			return context.DeadlineExceeded
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
			if c.budget.takeRetry() {
				return nil
			}
		case <-c.stop:
			timer.Stop()
			return context.Canceled
		case <-ctx.Done():
			timer.Stop()
		}
		wait = budgetTick
	}
	return ctx.Err()
}
