package nsquorum

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"
)

const (
	// The server's limits. A trace context that would exceed one is left out.
	headersMax          = 16
	headerBytesMax      = 2048
	batchHeaderBytesMax = 4 << 20

	publishPath = "/publish"
	callIDBytes = 16
)

// PublishOptions are the optional parts of a publish.
type PublishOptions struct {
	// DedupKey and OrderKey are for topics with the key rule "given". PublishBatch takes no DedupKey.
	DedupKey, OrderKey string
	// Delay defers the message's delivery. PublishBatch takes no Delay.
	Delay time.Duration
	// Headers are stored beside the body. PublishBatch gives them to each message.
	Headers map[string]string
}

// Outgoing is a message for [Client.PublishMessages], with its own keys, delay and headers.
type Outgoing struct {
	Body    []byte
	Options PublishOptions
}

// Published describes a message that is stored, now or earlier.
type Published struct {
	// ID is empty if the node has not named the message, as a forwarding node does not.
	ID string
	// IsDuplicate says that the topic knew the dedup key, or an earlier attempt of the same call.
	IsDuplicate bool
}

// PublishedBatch describes a batch whose messages are all stored, now or earlier.
type PublishedBatch struct {
	// Duplicates counts the messages that were stored before. It is -1 if the node has not said.
	Duplicates int
}

// A confirmation is a node's answer to a publish.
type confirmation struct {
	ID string
	// It is -1 if the node has not said.
	Duplicates int
	// The only field that every confirmation has.
	Once *bool
}

func (c *confirmation) read(answer *response) error {
	*c = confirmation{Duplicates: -1}
	if err := json.Unmarshal(answer.body.Bytes(), c); err != nil || c.Once == nil {
		return errors.New("the body is no confirmation")
	}
	return nil
}

// Publish returns once the message is stored, or fails with [*Refused] or [*Unavailable]. options may be nil.
//
// It retries until ctx or the client's Timeout ends, and stores the message only once. It returns within about 50 ms
// after the end of ctx.
func (c *Client) Publish(ctx context.Context, topic string, body []byte, options *PublishOptions) (Published, error) {
	stored, err := c.store(ctx, topic, []Outgoing{{body, *valueOr(options, &PublishOptions{})}}, 0)
	return Published{ID: stored.ID, IsDuplicate: stored.Duplicates == 1}, err
}

// PublishBatch is [Client.PublishMessages] for bodies that share their options. A DedupKey or Delay in options is the
// caller's mistake, and gives a plain error.
func (c *Client) PublishBatch(ctx context.Context, topic string, bodies [][]byte, options *PublishOptions) (PublishedBatch, error) {
	options = valueOr(options, &PublishOptions{})
	if options.DedupKey != "" || options.Delay > 0 {
		return PublishedBatch{}, errors.New("nsquorum: PublishBatch takes no DedupKey or Delay: use PublishMessages")
	}
	messages := make([]Outgoing, len(bodies))
	for i, body := range bodies {
		messages[i] = Outgoing{body, *options}
	}
	return c.PublishMessages(ctx, topic, messages)
}

// PublishMessages stores all messages in their order, or none. It retries and fails as [Client.Publish] does.
func (c *Client) PublishMessages(ctx context.Context, topic string, messages []Outgoing) (PublishedBatch, error) {
	if len(messages) == 0 {
		return PublishedBatch{}, nil
	}
	stored, err := c.store(ctx, topic, messages, len(messages))
	return PublishedBatch{Duplicates: stored.Duplicates}, err
}

func appendMessages(data []byte, messages []Outgoing, trace map[string]string) []byte {
	data = binary.BigEndian.AppendUint32(data, uint32(len(messages)))
	for _, message := range messages {
		text := message.Options.encode(trace, len(messages))
		data = binary.BigEndian.AppendUint32(data, uint32(milliseconds(message.Options.Delay)))
		data = append(binary.BigEndian.AppendUint32(data, uint32(len(text))), text...)
		data = append(binary.BigEndian.AppendUint32(data, uint32(len(message.Body))), message.Body...)
	}
	return data
}

// setAge writes into an encoded call how long ago the first attempt began that may have stored it.
func setAge(call []byte, since time.Time) {
	// Round(0) selects the wall clock, because the monotonic one stops while the machine sleeps.
	age := larger(time.Since(since), time.Since(since.Round(0)))
	binary.BigEndian.PutUint32(call[callIDBytes:], uint32(milliseconds(smaller(age+1, delayMax))))
}

// encode returns the keys and headers as a query.
func (o *PublishOptions) encode(trace map[string]string, batchSize int) string {
	query := url.Values{}
	if o.DedupKey != "" {
		query.Set("dedup_key", o.DedupKey)
	}
	if o.OrderKey != "" {
		query.Set("order_key", o.OrderKey)
	}
	if !hasRoomFor(trace, o.Headers, batchSize) {
		trace = nil
	}
	for _, headers := range []map[string]string{o.Headers, trace} {
		for name, value := range headers {
			query.Set("header."+name, value)
		}
	}
	return query.Encode()
}

// milliseconds rounds up, so that no message comes early. A negative duration counts as 0.
func milliseconds(duration time.Duration) int64 {
	if duration <= 0 {
		return 0
	}
	return (duration - 1).Milliseconds() + 1
}

func durationText(duration time.Duration) string { return fmt.Sprint(milliseconds(duration), "ms") }

func (c *Client) store(ctx context.Context, topic string, messages []Outgoing, batchSize int) (_ confirmation, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	call := &call{cluster: c.cluster, budget: &c.budget, triedNode: c.cluster.nodes[0]}
	var trace map[string]string
	if c.tracer != nil {
		var end func(string, error)
		trace, end = c.tracer.StartSend(ctx, topic, batchSize)
		defer func() { end(net.JoinHostPort(call.triedNode.host, call.triedNode.port), err) }()
	}
	for _, message := range messages {
		if delay := message.Options.Delay; delay > delayMax {
			return confirmation{}, &Refused{"INVALID_DEFER", fmt.Sprintf("the delay %s exceeds every max_defer", delay)}
		}
	}
	taken := c.resends.take(topic, messages)
	call.unknownSince = taken.since
	body := appendMessages(binary.BigEndian.AppendUint32(taken.id[:], 0), messages, trace)
	req := request{path: publishPath, query: url.Values{"topic": {topic}}, body: body}
	var stored confirmation
	if err = call.ask(ctx, req, stored.read); err == nil {
		return stored, nil
	}
	var refusal *Refused
	isForgotten := errors.As(err, &refusal) && refusal.Code == "CALL_FORGOTTEN"
	if call.mayBeStored() && !isForgotten {
		c.resends.keep(unknownCall{digestOf(topic, messages), taken.id, call.unknownSince})
	}
	if refusal != nil && (call.hasUnknownAttempt || isForgotten) {
		detail := refusal.Detail + ", but an earlier attempt may have stored the message"
		return confirmation{}, &Unavailable{Code: refusal.Code, Detail: detail, MayBeStored: true}
	}
	return confirmation{}, err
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
