package nsquorum_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"nsquorum.invalid/nsquorum"
)

// A fakeNode counts its requests and its open connections.
type fakeNode struct {
	*httptest.Server
	requests, connections atomic.Int64
}

func newFakeNode(t *testing.T, handler http.HandlerFunc) *fakeNode {
	node := &fakeNode{}
	node.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		_, _ = io.Copy(io.Discard, request.Body)
		node.requests.Add(1)
		handler(answer, request)
	}))
	node.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			node.connections.Add(1)
		} else if state == http.StateClosed {
			node.connections.Add(-1)
		}
	}
	node.Start()
	t.Cleanup(node.Close)
	return node
}

func answerOK(answer http.ResponseWriter, _ *http.Request) {
	answer.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
	_, _ = io.WriteString(answer, `{"once":true}`)
}

func publish(t *testing.T, queue *nsquorum.Client) {
	t.Helper()
	if _, err := queue.Publish(context.Background(), "invoices", []byte("RE-17"), nil); err != nil {
		t.Fatal(err)
	}
}

func TestAPublishThatIsCancelledOnItsWayMayBeStoredAndBlamesNoNode(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	first := newFakeNode(t, func(answer http.ResponseWriter, request *http.Request) {
		if ctx.Err() == nil {
			cancel()
			<-request.Context().Done()
		}
		answerOK(answer, request)
	})
	second := newFakeNode(t, answerOK)
	queue := newClient(t, nsquorum.Config{Servers: []string{first.URL, second.URL}})

	_, err := queue.Publish(ctx, "invoices", []byte("RE-17"), nil)
	var unavailable *nsquorum.Unavailable
	if !errors.As(err, &unavailable) || !unavailable.MayBeStored || !errors.Is(err, context.Canceled) {
		t.Fatalf("the publish ended with %#v", err)
	}
	expectText(t, unavailable.Detail, "context canceled")
	publish(t, queue)
	if second.requests.Load() != 0 {
		t.Error("the client has left the first node")
	}
}

func TestCallersThatKeepCancellingLeaveANodeThatHangs(t *testing.T) {
	hanging := newFakeNode(t, func(_ http.ResponseWriter, request *http.Request) { <-request.Context().Done() })
	queue := newClient(t, nsquorum.Config{Servers: []string{hanging.URL, newFakeNode(t, answerOK).URL}})
	var err error
	for i := 0; i < 12; i++ {
		ctx, cancel := context.WithCancel(context.Background())
		time.AfterFunc(time.Second, cancel)
		if _, err = queue.Publish(ctx, "invoices", []byte("RE-17"), nil); err == nil {
			return
		}
	}
	t.Error("the client stays with the node that hangs:", err)
}

func TestAPublishThatRunsOutOfTimeSaysSo(t *testing.T) {
	node := newFakeNode(t, func(answer http.ResponseWriter, _ *http.Request) {
		answer.Header().Set("Retry-After", "99999999999999999999")
		answer.WriteHeader(http.StatusServiceUnavailable)
	})
	_, err := newClient(t, nsquorum.Config{Servers: []string{node.URL}}).Publish(context.Background(), "t", []byte("x"), nil)
	if !errors.Is(err, context.DeadlineExceeded) || node.requests.Load() != 1 {
		t.Errorf("the publish ended with %#v after %d requests", err, node.requests.Load())
	}
}

func TestADelayThatTheRequestCannotCarryIsRefused(t *testing.T) {
	queue := newClient(t, nsquorum.Config{Servers: []string{newFakeNode(t, answerOK).URL}})
	options := &nsquorum.PublishOptions{Delay: 50 * 24 * time.Hour}
	if _, err := queue.Publish(context.Background(), "t", []byte("x"), options); !errors.As(err, new(*nsquorum.Refused)) {
		t.Error("the publish ended with", err)
	}
}

func TestAnAddressThatCanNeverWorkIsAnErrorAtOnce(t *testing.T) {
	for server, isValid := range map[string]bool{
		"[::1]": true, "http://[::1]:65535": true, "::1": false, "a:b:4151": false, "a:0": false, "a:65536": false,
	} {
		if _, err := nsquorum.NewClient(nsquorum.Config{Servers: []string{server}}); (err == nil) != isValid {
			t.Errorf("%s gives the error %v", server, err)
		}
	}
}

func TestAConnectionIsReusedUntilClose(t *testing.T) {
	node := newFakeNode(t, answerOK)
	queue := newClient(t, nsquorum.Config{Servers: []string{node.URL}})
	publish(t, queue)
	publish(t, queue)
	if count := node.connections.Load(); count != 1 {
		t.Fatalf("the node has %d connections", count)
	}
	queue.Close()
	publish(t, queue)
	waitUntil(t, "the node has no connection", func() bool { return node.connections.Load() == 0 })
}

func TestAnIdleConnectionThatTheNodeHasClosedCostsNoAttempt(t *testing.T) {
	first := newFakeNode(t, answerOK)
	second := newFakeNode(t, answerOK)
	queue := newClient(t, nsquorum.Config{Servers: []string{first.URL, second.URL}})
	publish(t, queue)
	first.CloseClientConnections()
	waitUntil(t, "the node has no connection", func() bool { return first.connections.Load() == 0 })
	publish(t, queue)
	if second.requests.Load() != 0 {
		t.Error("an attempt has failed at the first node")
	}
}

func TestKeysMayHaveAnyBytesButHeadersMustBeUTF8(t *testing.T) {
	server := serverWith(t)
	server.Command("topic", "set", "invoices", "dedup_key=given")
	for i, key := range []string{"\xff", "\xfe", "\xff"} {
		options := &nsquorum.PublishOptions{DedupKey: key}
		published, err := server.Client.Publish(context.Background(), "invoices", []byte("x"), options)
		if err != nil || published.IsDuplicate != (i == 2) {
			t.Errorf("publish %d ended with %v, %v", i, published, err)
		}
	}
	options := &nsquorum.PublishOptions{DedupKey: "a", Headers: map[string]string{"a": "\xff"}}
	_, err := server.Client.Publish(context.Background(), "invoices", []byte("x"), options)
	if !errors.As(err, new(*nsquorum.Refused)) {
		t.Error("the publish ended with", err)
	}
	// Such a key must not keep a worker from reading its answer.
	deliverOne(t, server.Client, nil, printBody)
}
