package nsquorum

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sort"
	"sync"
	"sync/atomic"
	"time"
)

const (
	idleConnectionsMax = 256
	// A stall lets calls pile up, and a handshake for each of them would prolong it.
	connectingMax = 4
	// Firewalls forget idle connections without telling either end.
	idleTimeMax = 30 * time.Second
)

// A node is one of the given servers, with the connections to it.
type node struct {
	authority, host, port string
	// All nodes in turn, with this one last.
	following []*node
	// It is nil for plain HTTP.
	tls *tls.Config
	// The nanoseconds that cancelled requests have waited in all, since the node's latest answer.
	waitedInVain      atomic.Int64
	isLoggedAsForeign atomic.Bool
	// It has an element for each connection that is being opened.
	connecting chan struct{}
	// Wakes a call that waits for a connection. It is buffered for a call that is only about to wait.
	freed chan struct{}

	mu       sync.Mutex
	idle     []*connection
	isClosed bool
	// When each of the host's addresses has last failed.
	failedAt map[string]time.Time
}

func newNode(authority, host string) *node {
	connecting := make(chan struct{}, connectingMax)
	freed := make(chan struct{}, idleConnectionsMax)
	return &node{authority: authority, host: host, connecting: connecting, freed: freed}
}

// send makes exactly one attempt, and follows no redirect.
func (n *node) send(ctx context.Context, encoded []byte, silenceMax time.Duration) (*response, *failure) {
	conn, err := n.connection(ctx, silenceMax)
	if err != nil {
		return nil, failureOfError(err, false)
	}
	conn.socket.begin(ctx, silenceMax)
	began := time.Now()
	answer, err := conn.exchange(encoded)
	if err != nil {
		conn.socket.Close()
		n.noteError(conn.address, began, err)
		return nil, failureOfError(err, true)
	}
	n.waitedInVain.Store(0)
	// After an error status, the server may not have read the whole request.
	if answer.StatusCode != http.StatusOK || answer.Close || !conn.isDrained() || !n.keepIdle(conn) {
		conn.socket.Close()
	}
	return answer, nil
}

// connection returns an idle one, the first that becomes free, or a new one.
func (n *node) connection(ctx context.Context, silenceMax time.Duration) (*connection, error) {
	if conn := n.takeIdle(); conn != nil {
		return conn, nil
	}
	giveUpAt := time.Now().Add(silenceMax)
	waiting, cancel := context.WithDeadline(ctx, giveUpAt)
	defer cancel()
	for {
		select {
		case <-n.freed:
			if conn := n.takeIdle(); conn != nil {
				return conn, nil
			}
		case <-waiting.Done():
			return nil, waiting.Err()
		case n.connecting <- struct{}{}:
			defer func() { <-n.connecting }()
			return n.connect(ctx, time.Until(giveUpAt))
		}
	}
}

func (n *node) connect(ctx context.Context, silenceMax time.Duration) (*connection, error) {
	lookup, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupHost(lookup, n.host)
	if err != nil {
		return nil, err
	}
	for _, address := range n.failedLast(addresses) {
		began := time.Now()
		var conn *connection
		if conn, err = n.connectTo(ctx, address, silenceMax/time.Duration(len(addresses))); err == nil {
			return conn, nil
		}
		n.noteError(address, began, err)
		if ctx.Err() != nil || isCertificateError(err) {
			break
		}
	}
	return nil, err
}

func (n *node) connectTo(ctx context.Context, address string, limit time.Duration) (*connection, error) {
	dialer := net.Dialer{Timeout: limit}
	tcp, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(address, n.port))
	if err != nil {
		return nil, err
	}
	socket := &socket{TCPConn: tcp.(*net.TCPConn), ctx: ctx, silenceMax: limit}
	// After a plain close, the system goes on sending an abandoned request, which may arrive when its id is forgotten.
	// Only a broken socket refuses the option, and its request fails anyway.
	_ = socket.SetLinger(0)
	var stream net.Conn = socket
	if n.tls != nil {
		secure := tls.Client(socket, n.tls)
		if err := secure.Handshake(); err != nil {
			socket.Close()
			return nil, err
		}
		stream = secure
	}
	return &connection{socket: socket, stream: stream, reader: bufio.NewReader(stream), address: address}, nil
}

// failedLast sorts the address that has failed most recently to the end. It forgets addresses that the host has lost.
func (n *node) failedLast(addresses []string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	failedAt := map[string]time.Time{}
	for _, address := range addresses {
		failedAt[address] = n.failedAt[address]
	}
	n.failedAt = failedAt
	sort.SliceStable(addresses, func(i, j int) bool { return failedAt[addresses[i]].Before(failedAt[addresses[j]]) })
	return addresses
}

// noteError leaves the address, unless the error is an occasional cancellation.
func (n *node) noteError(address string, began time.Time, err error) {
	isCancelled := errors.Is(err, context.Canceled)
	if isCancelled {
		n.waitedInVain.Add(int64(time.Since(began)))
	}
	if !isCancelled || n.outlastsCallers() {
		n.leave(address)
	}
}

// leave drops the idle connections, because they would fail too, one after the other.
func (n *node) leave(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failedAt[address] = time.Now()
	n.closeIdle()
}

// outlastsCallers finds a hanging node whose callers all cancel before silenceMax, as those of a web server may.
func (n *node) outlastsCallers() bool { return time.Duration(n.waitedInVain.Load()) >= silenceMax }

func (n *node) takeIdle() *connection {
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(n.idle) > 0 {
		conn := n.idle[len(n.idle)-1]
		n.idle = n.idle[:len(n.idle)-1]
		if time.Since(conn.idleSince) < idleTimeMax && conn.socket.isOpen() {
			return conn
		}
		conn.socket.Close()
	}
	return nil
}

func (n *node) keepIdle(conn *connection) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isClosed || len(n.idle) >= idleConnectionsMax {
		return false
	}
	conn.idleSince = time.Now()
	n.idle = append(n.idle, conn)
	select {
	case n.freed <- struct{}{}:
	default:
	}
	return true
}

func (n *node) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isClosed = true
	n.closeIdle()
}

// closeIdle needs the lock.
func (n *node) closeIdle() {
	for _, conn := range n.idle {
		conn.socket.Close()
	}
	n.idle = nil
}
