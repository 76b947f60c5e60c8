package nsquorum

import (
	"context"
	"net/http"
	"net/url"
	"sync"
	"time"
)

const (
	// A full table is cleared, and each topic searches again.
	searchesMax = 1024
	// The pause after a round in vain, because the leader may not be among the nodes.
	searchPause = time.Minute
	// How long searches skip a node that forwards or has failed. Each request to a hanging node waits for seconds.
	skipFailedFor = time.Minute
	probeMax      = time.Second
	// A forwarding node refuses a request with this header.
	seeksLeaderHeader = "X-NSQ-Seeks-Leader: true\r\n"
)

var ping = request{method: http.MethodGet, path: "/ping", query: url.Values{"wait": {"false"}}}

// A cluster chooses the node that gets a request first.
type cluster struct {
	nodes        []*node
	token        *token
	log          Logger
	stayWithNode bool
	membership   membership

	mu           sync.Mutex
	preferred    *node
	searches     map[string]*search
	skippedUntil map[*node]time.Time
}

// A search moves a topic from node to node, until one answers without X-NSQ-Not-Leader.
type search struct {
	node *node
	// The nodes that have said in this round that another node leads the topic.
	notLeaders map[*node]bool
	// The search rests after a round in vain, and while a request probes for it.
	pausedUntil time.Time
}

func newCluster(config Config) (*cluster, error) {
	nodes, err := parseNodes(config)
	if err != nil {
		return nil, err
	}
	for i, node := range nodes {
		node.following = append(append(node.following, nodes[i+1:]...), nodes[:i+1]...)
	}
	token, err := newToken(config.Token, config.TokenFile)
	if err != nil {
		return nil, err
	}
	return &cluster{
		nodes: nodes, token: token, log: config.Logger, stayWithNode: config.StayWithNode,
		membership: membership{log: config.Logger},
		preferred:  nodes[0], searches: map[string]*search{}, skippedUntil: map[*node]time.Time{},
	}, nil
}

// firstFor also says whether only the search has chosen the node.
func (c *cluster) firstFor(topic string) (first *node, isSought bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if search := c.searches[topic]; search != nil {
		return search.node, search.node != c.preferred
	}
	return c.preferred, false
}

func (c *cluster) noteAnswer(topic string, from *node, answer *response, isRetry bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isRetry {
		c.preferred = from
	}
	if c.stayWithNode || topic == "" {
		return
	}
	if c.searches[topic] == nil {
		if len(c.searches) >= searchesMax {
			c.searches = map[string]*search{}
		}
		c.searches[topic] = &search{node: from, notLeaders: map[*node]bool{}}
	}
	search := c.searches[topic]
	if isRetry {
		search.node = from
	}
	switch {
	case search.node != from:
		// A concurrent request has already moved the topic on.
	case answer.Header.Get("X-Nsq-Not-Leader") == "true":
		search.notLeaders[from] = true
	case len(search.notLeaders) > 0:
		search.notLeaders = map[*node]bool{}
	}
}

// seekLeader moves the topic only to a node that answers a ping. Unlike a publish, a ping is safe to abandon.
func (c *cluster) seekLeader(ctx context.Context, topic string) {
	if ctx.Err() != nil {
		return
	}
	search, next := c.beginProbe(topic)
	if next == nil {
		return
	}
	limit := probeMax
	if deadline, ok := ctx.Deadline(); ok {
		// A probe leaves most of the call's time to the request itself.
		limit = smaller(limit, time.Until(deadline)/4)
	}
	name, headers := c.membership.headers(next, false, nil)
	answer, failed := c.ping(ctx, next, headers+seeksLeaderHeader, limit)
	if failed == nil {
		c.membership.noteAnswer(next, name, answer, false)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	search.pausedUntil = time.Time{}
	if failed == nil && answer.StatusCode == http.StatusOK {
		search.node = next
	} else {
		// No topic leaves the node, which may only be slow.
		c.skippedUntil[next] = time.Now().Add(skipFailedFor)
	}
}

func (c *cluster) ping(ctx context.Context, target *node, headers string, limit time.Duration) (*response, *failure) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return target.send(ctx, ping.encode(target.authority, c.token.get(), headers), limit)
}

// beginProbe returns the node to try next, or nil if the topic stays. Concurrent requests stay where they are served.
func (c *cluster) beginProbe(topic string) (_ *search, next *node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	search := c.searches[topic]
	if search == nil || !search.notLeaders[search.node] || time.Now().Before(search.pausedUntil) {
		return nil, nil
	}
	search.pausedUntil = time.Now().Add(searchPause)
	if next = c.nextUsable(search.node, search.notLeaders); next == nil {
		search.notLeaders = map[*node]bool{}
	}
	return search, next
}

// noteFailure moves all topics away from the node, so that they do not each wait for a node that hangs.
func (c *cluster) noteFailure(failed *node, kind failureKind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.preferred == failed && kind != denied && kind != forwarding {
		c.preferred = failed.following[0]
	}
	c.skippedUntil[failed] = time.Now().Add(skipFailedFor)
	next := valueOr(c.nextUsable(failed, nil), failed.following[0])
	for _, search := range c.searches {
		if search.node == failed {
			search.node = next
		}
	}
}

// nextUsable returns nil if every node is skipped or excluded.
func (c *cluster) nextUsable(last *node, excluded map[*node]bool) *node {
	for _, node := range last.following {
		if !excluded[node] && time.Now().After(c.skippedUntil[node]) {
			return node
		}
	}
	return nil
}
