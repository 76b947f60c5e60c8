package nsquorum

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	// The server's limit for the messages or items of one request.
	itemsMax = 100
	// A stop waits for the poll's answer, because messages on their way to a closed connection would lose an attempt.
	pollWait          = 2 * time.Second
	settleTimeout     = time.Minute
	lastReportTimeout = time.Second
	advisedLimit      = "max_attempts=30"
)

// An item asks a node to do one thing with one delivery.
type item struct {
	Receipt string `json:"receipt"`
	Action  string `json:"action"`
	Reason  string `json:"reason,omitempty"`
	Delay   string `json:"delay,omitempty"`
	Lease   string `json:"lease,omitempty"`
	job     *job
	// Delay as a duration, for the log.
	askedDelay time.Duration
}

// A channel makes the requests of one worker.
type channel struct {
	cluster               *cluster
	log                   Logger
	topic, name, clientID string
	lease                 time.Duration
	contact               *contact
	// It is not the client's budget, because failing publishes must not cost a lease.
	budget budget
	// It is false from a failed poll with results until the next answered poll. Meanwhile results travel alone.
	takesResultsWithPolls atomic.Bool
	// Whether the latest answer with messages has allowed the worker to fetch ahead.
	allowsPrefetch atomic.Bool
	// The nanoseconds of the latest answered request with results.
	roundTrip atomic.Int64
}

func (c *channel) newCall() *call {
	return &call{cluster: c.cluster, budget: &c.budget, contact: c.contact}
}

// receive outlasts any outage, until stop is closed. It fails only with *Refused.
func (c *channel) receive(ctx context.Context, count int, stop <-chan struct{}) ([]delivery, error) {
	call := c.newCall()
	call.stop = stop
	answer, err := c.ask(ctx, call, nil, count)
	var refusal *Refused
	if errors.As(err, &refusal) {
		return nil, &Refused{refusal.Code, refusal.Detail + c.advice(refusal.Code)}
	}
	return answer.Messages, nil
}

func (c *channel) advice(code string) string {
	command := fmt.Sprintf("nsquorum channel set %s %s ", c.topic, c.name)
	switch code {
	case "HTTP_RECEIVE_OFF":
		return ". If workers should read this channel, run: " + command + "http_receive=on"
	case "CHANNEL_NOT_FOUND", "TOPIC_NOT_FOUND":
		return ". Check the spelling with `nsquorum channel list`. If the channel is new, run: " + command + advisedLimit
	case "MISSING_RIGHT", "ROLE_TOO_LOW", "AUTH_REQUIRED", "NOT_IN_CLIENT_NETWORKS", "UNKNOWN_TOKEN":
		return fmt.Sprintf(". Use a token from: nsquorum token new NAME --consume %s/%s", c.topic, c.name)
	}
	return ""
}

// finishAndReceive does not wait for messages. If its one attempt fails, it only settles.
func (c *channel) finishAndReceive(ctx context.Context, items []item, count int) []delivery {
	call := c.newCall()
	call.attemptsMax = 1
	limited, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	answer, err := c.ask(limited, call, items, count)
	if err != nil {
		c.takesResultsWithPolls.Store(false)
		c.settle(ctx, items)
	}
	c.warnOfResults(items, answer)
	return answer.Messages
}

func (c *channel) settle(ctx context.Context, items []item) {
	answer, err := c.post(ctx, items, settleTimeout)
	switch {
	case err == nil:
		c.warnOfResults(items, answer)
	case isRefused(err) && len(items) > 1:
		// One invalid item refuses the whole request.
		for i := range items {
			c.settle(ctx, items[i:i+1])
		}
	case isRefused(err) && items[0].Action == "bury":
		c.log.Error("cannot bury a message, so it is retried", "id", items[0].job.identity.id, "error", err)
		items[0].Action = "retry"
		c.settle(ctx, items)
	default:
		c.log.Error("cannot settle messages, which may repeat", "count", len(items), "error", err)
	}
}

func (c *channel) warnOfResults(items []item, answer channelAnswer) {
	for i, result := range answer.Results {
		if result != "done" {
			c.log.Warn("a result found no lease", "id", items[i].job.identity.id, "action", items[i].Action)
		} else if granted, isCut := answer.cutTo(i); isCut {
			c.log.Warn("the node has cut a delay: the node's --max-req-timeout or the topic's max_defer sets that limit",
				"id", items[i].job.identity.id, "asked", items[i].askedDelay, "granted", granted)
		}
	}
}

// reportUnanswered is for a worker that ends. If it fails, the messages of those polls wait for their leases to end.
func (c *channel) reportUnanswered(ctx context.Context) {
	if len(c.contact.polls.namesFor("/settle").unanswered) > 0 {
		_, _ = c.post(ctx, []item{}, lastReportTimeout)
	}
}

func (c *channel) post(ctx context.Context, items []item, timeout time.Duration) (channelAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.ask(ctx, c.newCall(), items, 0)
}

// ask sends the items unless they are nil, and polls for count messages unless that is 0.
func (c *channel) ask(ctx context.Context, call *call, items []item, count int) (result channelAnswer, err error) {
	// A lease counts from its poll's request, so the wait must leave most of the lease.
	wait := smaller(pollWait, c.lease/renewalsPerLease)
	req := request{path: "/settle", query: url.Values{"topic": {c.topic}, "channel": {c.name}}}
	if count > 0 {
		req.path = "/receive"
		req.query.Set("count", strconv.Itoa(count))
		req.query.Set("wait", durationText(wait))
		req.query.Set("lease", durationText(c.lease))
		req.query.Set("client_id", c.clientID)
	}
	if items == nil {
		req.wait = wait
	} else if req.body, err = json.Marshal(map[string][]item{"items": items}); err != nil {
		return result, err
	}
	err = call.ask(ctx, req, func(response *response) error {
		answer, err := parseAnswer(response.body.Bytes())
		if err != nil {
			return err
		}
		if len(answer.Results) != len(items) || len(answer.Messages) > count || (count > 0 && answer.Messages == nil) {
			return errors.New("the answer does not match the request")
		}
		result = answer
		return nil
	})
	if err == nil && count > 0 {
		c.takesResultsWithPolls.Store(true)
	}
	if len(result.Messages) > 0 {
		c.allowsPrefetch.Store(result.Prefetch)
	}
	if err == nil && len(items) > 0 && items[0].Action != "extend" {
		c.roundTrip.Store(int64(time.Since(call.triedAt)))
	}
	// The leases may have run since the request, while the answer waited for the network or a frozen process.
	for i := range result.Messages {
		result.Messages[i].leasedAt = call.triedAt
	}
	return result, err
}
