package nsquorum

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const halvingsMax = 4

// A membership keeps a client with the cluster that has first served it. Each request names that cluster, and the node
// decides whether it is that cluster, or its successor after a restore.
type membership struct {
	log Logger
	// Each call that ends while the addresses are asked halves the first one's time, so that short calls get past it.
	halvings atomic.Int32

	mu sync.Mutex
	// It is empty until a cluster has served the client, or the addresses have agreed on one.
	name string
	// The nodes at which any answer has had the name.
	homes map[*node]bool
}

// checkAgreement lets a client without a cluster go past its first address only if most nodes that answer name a
// cluster, and all the same one. Otherwise a stale address would win whenever the first one is down.
func (c *cluster) checkAgreement(ctx context.Context, target *node) *failure {
	if name, _ := c.membership.headers(target, false, nil); name != "" || target == c.nodes[0] {
		return nil
	}
	var name string
	var claims []string
	homes, names := map[*node]bool{}, map[string]bool{}
	halvings := c.membership.halvings.Load()
	limit := probeMax >> halvings
	for _, node := range c.nodes {
		answer, failed := c.ping(ctx, node, "X-NSQ-Cluster: unknown\r\n", limit)
		limit = silenceMax
		if failed != nil || answer.Header.Get("X-Nsq-Cluster") == "" {
			continue
		}
		claimed := answer.Header.Get("X-Nsq-Cluster")
		claims = append(claims, node.authority+" to "+claimed)
		if claimed != "unknown" {
			name, homes[node], names[claimed] = claimed, true, true
		}
	}
	// A dial can notice the deadline before the context does.
	if deadline, ok := ctx.Deadline(); ctx.Err() != nil || (ok && time.Until(deadline) <= 0) {
		if halvings < halvingsMax {
			c.membership.halvings.Store(halvings + 1)
		}
		return &failure{code: "NO_ANSWER", detail: "the call has ended while it asked the addresses for their cluster"}
	}
	c.membership.halvings.Store(0)
	if len(names) > 1 || (len(claims) > 0 && 2*len(homes) <= len(claims)) {
		detail := "the addresses are starting or belong to different clusters, so the client waits: "
		return &failure{code: "OTHER_CLUSTER", detail: detail + strings.Join(claims, ", "), isAnswerOfNode: true}
	}
	c.membership.mu.Lock()
	defer c.membership.mu.Unlock()
	if c.membership.name == "" {
		c.membership.name, c.membership.homes = name, homes
	}
	return nil
}

// headers also returns the name that they carry. rejections is the call's field of that name.
func (m *membership) headers(target *node, haveAllFailed bool, rejections map[*node]string) (name, lines string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.name == "" {
		return "", ""
	}
	lines = "X-NSQ-Cluster: " + m.name + "\r\n"
	// A cluster that is made anew at the same addresses may serve. One at any other address is a stray.
	isGone := haveAllFailed && m.homes[target]
	for home := range m.homes {
		isGone = isGone && rejections[home] == m.name
	}
	if isGone {
		lines += "X-NSQ-Cluster-Gone: true\r\n"
	}
	return m.name, lines
}

// noteAnswer takes any answer to a request that has carried the name sent.
func (m *membership) noteAnswer(from *node, sent string, answer *response, mayName bool) (isLateStranger bool) {
	name := answer.Header.Get("X-Nsq-Cluster")
	var lines postponed
	defer lines.log()
	m.mu.Lock()
	defer m.mu.Unlock()
	// A late answer must not undo a change that another request has made.
	if mayName && name != "" && name != sent && m.name == sent {
		m.name, m.homes = name, map[*node]bool{}
		if sent != "" {
			lines.add(m.log.Warn, "the client follows another cluster", "address", from.authority, "from", sent, "to", name)
		}
	}
	if name != "" && name == m.name {
		m.homes[from] = true
	}
	// A request that left before the client had a name is served by any cluster.
	isLateStranger = sent == "" && name != "" && m.name != "" && name != m.name
	isRejected := answer.StatusCode == http.StatusMisdirectedRequest && answer.isFromNode()
	if (isLateStranger || isRejected) && !from.isLoggedAsForeign.Swap(true) {
		lines.add(m.log.Warn, "an address belongs to another cluster, and is skipped", "address", from.authority)
	}
	return isLateStranger
}
