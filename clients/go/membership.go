package nsquorum

import (
	"net/http"
	"sync"
)

// A membership keeps a client with the cluster that has first served it. Each request names that cluster, and the node
// decides whether it is that cluster, or its successor after a restore.
type membership struct {
	log Logger

	mu sync.Mutex
	// It is empty until a cluster has served the client.
	name string
	// The nodes at which any answer has had the name.
	homes map[*node]bool
}

// headers also returns the name that they carry. rejections has the name that each node has turned away.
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
func (m *membership) noteAnswer(from *node, sent string, answer *response, isServed bool) {
	if answer.StatusCode == http.StatusMisdirectedRequest && answer.isFromNode() && !from.isLoggedAsForeign.Swap(true) {
		m.log.Warn("an address belongs to another cluster, and is skipped", "address", from.authority)
	}
	name := answer.Header.Get("X-Nsq-Cluster")
	if name == "" {
		return
	}
	var lines postponed
	defer lines.log()
	m.mu.Lock()
	defer m.mu.Unlock()
	// A late answer must not undo a change that another request has made.
	if isServed && name != sent && m.name == sent {
		m.name, m.homes = name, map[*node]bool{}
		if sent != "" {
			lines.add(m.log.Warn, "the client follows another cluster", "address", from.authority, "from", sent, "to", name)
		}
	}
	if name == m.name {
		m.homes[from] = true
	}
}
