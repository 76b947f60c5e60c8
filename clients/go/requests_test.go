package nsquorum_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"

	"nsquorum.invalid/nsquorum"
)

// A fixedTracer gives each publish the same headers.
type fixedTracer struct {
	nsquorum.Tracer
	headers map[string]string
}

func (f fixedTracer) StartSend(context.Context, string, int) (map[string]string, func(string, error)) {
	return f.headers, func(string, error) {}
}

func TestATracersLineBreakDoesNotReachTheRequest(t *testing.T) {
	seen := make(chan http.Header, 1)
	node := newFakeNode(t, func(answer http.ResponseWriter, request *http.Request) {
		seen <- request.Header
		answerOK(answer, request)
	})
	tracer := fixedTracer{headers: map[string]string{"traceparent": "00-1-2-01", "tracestate": "a=1\r\nOther: 2"}}
	publish(t, newClient(t, nsquorum.Config{Servers: []string{node.URL}, Tracer: tracer}))
	headers := <-seen
	if headers.Get("X-NSQ-Traceparent") != "00-1-2-01" || headers.Get("X-NSQ-Tracestate")+headers.Get("Other") != "" {
		t.Error("the request has the headers", headers)
	}
}

func TestAMalformedAnswerToAPollStartsNoHandlerAndIsReported(t *testing.T) {
	for _, body := range []string{
		`null`, `{}`, `{"messages":{}}`, `{"messages":[null]}`, `{"messages":[{"id":"1","body":"YQ=="}]}`,
		`{"messages":[{"id":"1","receipt":"r"}]}`, `{"messages":[],"results":["done"]}`,
		`{"messages":[],"notes":[{"item":0,"text":"x"}]}`, `{"messages":[],"notes":[{"item":-1,"text":"x"}]}`,
	} {
		body := body
		node := newFakeNode(t, func(answer http.ResponseWriter, request *http.Request) {
			answer.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
			if request.URL.Path == "/receive" {
				_, _ = io.WriteString(answer, body)
			} else {
				_, _ = io.WriteString(answer, `{"results":[]}`)
			}
		})
		handler := func(context.Context, *nsquorum.Message) error {
			t.Error(body, "has started a handler")
			return nil
		}
		worker := newClient(t, nsquorum.Config{Servers: []string{node.URL}}).Worker("t", "c", handler, nil)
		if err := worker.Start(context.Background()); err != nil {
			t.Fatal(err)
		}
		waitUntil(t, body+" is an error", func() bool { return worker.Health().LastError != nil })
		expectText(t, worker.Health().LastError.Error(), "UNEXPECTED_ANSWER")
		if err := worker.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}
}

func TestAWorkerEndsAtARefusalThatNoRetryHelps(t *testing.T) {
	node := newFakeNode(t, func(answer http.ResponseWriter, _ *http.Request) {
		answer.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
		answer.Header().Set("X-NSQ-Retry", "never")
		answer.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(answer, `{"message":"OF_A_LATER_RELEASE"}`)
	})
	ctx, stop := context.WithTimeout(context.Background(), patience)
	defer stop()
	err := newClient(t, nsquorum.Config{Servers: []string{node.URL}}).Worker("t", "c", printBody, nil).Run(ctx)
	if !errors.As(err, new(*nsquorum.Refused)) || node.requests.Load() != 1 {
		t.Errorf("the worker ended with %v after %d requests", err, node.requests.Load())
	}
}
