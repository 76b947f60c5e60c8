package nsquorum

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"
)

const (
	// The server's limits. A trace context that would exceed one is left out.
	headersMax          = 16
	headerBytesMax      = 2048
	batchHeaderBytesMax = 4 << 20

	warnedTopicsMax = 10_000
)

// PublishOptions are the optional parts of a publish.
type PublishOptions struct {
	// DedupKey and OrderKey are for topics with the key rule "given". A batch takes no DedupKey.
	DedupKey, OrderKey string
	// Delay defers the message's delivery. A batch takes no Delay.
	Delay time.Duration
	// Headers are stored beside the body. Each message of a batch gets them.
	Headers map[string]string
}

// Published describes a message that is stored, now or earlier.
type Published struct {
	// ID is empty if the node has not named the message, as a forwarding node does not.
	ID string
	// IsDuplicate says that the topic knew the dedup key. An earlier attempt of the same call can be the original.
	IsDuplicate bool
}

// PublishedBatch describes a batch whose messages are all stored, now or earlier.
type PublishedBatch struct {
	// Duplicates counts the messages whose dedup keys the topic knew. It is -1 if the node has not said.
	Duplicates int
}

// Publish returns once the message is stored, or fails with [*Refused] or [*Unavailable]. options may be nil.
//
// It retries until ctx or the client's Timeout ends. On a topic without dedup_key, a retry can store the message twice.
// It returns within about 50 ms after the end of ctx.
func (c *Client) Publish(ctx context.Context, topic string, body []byte, options *PublishOptions) (Published, error) {
	options = valueOr(options, &PublishOptions{})
	req := request{path: "/pub", query: options.query(topic), body: body}
	stored, err := c.store(ctx, req, options.Headers, 0)
	return Published{ID: stored.id, IsDuplicate: stored.duplicates == 1}, err
}

// PublishBatch stores all messages in their order, or none. It retries and fails as [Client.Publish] does.
// But a DedupKey or Delay in options is the caller's mistake, and gives a plain error.
func (c *Client) PublishBatch(ctx context.Context, topic string, bodies [][]byte, options *PublishOptions) (PublishedBatch, error) {
	options = valueOr(options, &PublishOptions{})
	if options.DedupKey != "" || options.Delay > 0 {
		return PublishedBatch{}, errors.New("nsquorum: a batch takes no DedupKey or Delay: publish the messages singly")
	}
	if len(bodies) == 0 {
		return PublishedBatch{}, nil
	}
	req := request{path: "/mpub", query: options.query(topic)}
	req.query.Set("binary", "true")
	req.body = binary.BigEndian.AppendUint32(nil, uint32(len(bodies)))
	for _, body := range bodies {
		req.body = binary.BigEndian.AppendUint32(req.body, uint32(len(body)))
		req.body = append(req.body, body...)
	}
	stored, err := c.store(ctx, req, options.Headers, len(bodies))
	return PublishedBatch{Duplicates: stored.duplicates}, err
}

func (o *PublishOptions) query(topic string) url.Values {
	query := url.Values{"topic": {topic}}
	if o.DedupKey != "" {
		query.Set("dedup_key", o.DedupKey)
	}
	if o.OrderKey != "" {
		query.Set("order_key", o.OrderKey)
	}
	if o.Delay > 0 {
		query.Set("defer", milliseconds(o.Delay))
	}
	return query
}

// milliseconds rounds a positive duration up, so that no message comes early.
func milliseconds(duration time.Duration) string {
	return fmt.Sprint((duration - 1).Milliseconds() + 1)
}

func (c *Client) store(ctx context.Context, req request, headers map[string]string, batchSize int) (_ confirmation, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	topic := req.query.Get("topic")
	call := &call{cluster: c.cluster, budget: &c.budget, triedNode: c.cluster.nodes[0]}
	var trace map[string]string
	if c.tracer != nil {
		var end func(string, error)
		trace, end = c.tracer.StartSend(ctx, topic, batchSize)
		defer func() { end(net.JoinHostPort(call.triedNode.host, call.triedNode.port), err) }()
		if !hasRoomFor(trace, headers, batchSize) {
			trace = nil
		}
	}
	for _, given := range []map[string]string{headers, trace} {
		for name, value := range given {
			req.query.Set("header."+name, value)
		}
	}
	var stored confirmation
	err = call.ask(ctx, req, stored.read)
	var refusal *Refused
	if errors.As(err, &refusal) && call.mayBeStored {
		detail := refusal.Detail + ", but an earlier attempt may have stored the message"
		return confirmation{}, &Unavailable{Code: refusal.Code, Detail: detail, MayBeStored: true}
	}
	if err != nil {
		return confirmation{}, err
	}
	if stored.headerCount < len(headers) {
		detail := "the message is stored, but its headers may be lost: check the server and proxies"
		return confirmation{}, &Unavailable{Code: "HEADERS_NOT_CONFIRMED", Detail: detail, MayBeStored: true}
	}
	if call.mayBeStored && stored.duplicates < 0 && c.warned.add(topic) {
		c.cluster.log.Warn("a retried publish may be stored twice, unless the topic has a dedup_key", "topic", topic)
	}
	return stored, nil
}

// hasRoomFor says whether a trace context fits beside the caller's headers, which take precedence.
func hasRoomFor(trace, own map[string]string, batchSize int) bool {
	textBytes := 0
	for name, value := range own {
		if strings.EqualFold(name, "traceparent") || strings.EqualFold(name, "tracestate") {
			return false
		}
		textBytes += len(name) + len(value)
	}
	for name, value := range trace {
		textBytes += len(name) + len(value)
	}
	count := len(own) + len(trace)
	// A checksum, and two lengths for each header.
	storedBytes := textBytes + 4 + 4*count
	return count <= headersMax && textBytes <= headerBytesMax && storedBytes*batchSize <= batchHeaderBytesMax
}

type warnedTopics struct {
	mu     sync.Mutex
	topics map[string]bool
}

// add returns true only once for each topic, and never when the set is full.
func (w *warnedTopics) add(topic string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.topics[topic] || len(w.topics) >= warnedTopicsMax {
		return false
	}
	if w.topics == nil {
		w.topics = map[string]bool{}
	}
	w.topics[topic] = true
	return true
}
