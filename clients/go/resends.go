package nsquorum

import (
	"crypto/sha256"
	"sync"
	"time"
)

const unknownCallsMax = 1024

type unknownCall struct {
	digest [sha256.Size]byte
	id     [callIDBytes]byte
	since  time.Time
}

// resends has the ids of calls that may have stored. A program's resend takes the id, and so stores once.
type resends struct {
	mu    sync.Mutex
	calls []unknownCall
}

// digestOf leaves the trace context out, because a resend has another one.
func digestOf(topic string, messages []Outgoing) [sha256.Size]byte {
	return sha256.Sum256(appendMessages([]byte(topic+"\x00"), messages, nil))
}

func (r *resends) keep(call unknownCall) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls = append(r.calls, call); len(r.calls) > unknownCallsMax {
		r.calls = r.calls[1:]
	}
}

// take returns the oldest equal call, or else a new id without a time.
func (r *resends) take(topic string, messages []Outgoing) (fresh unknownCall) {
	fillRandomly(fresh.id[:])
	if r.isEmpty() {
		return fresh
	}
	digest := digestOf(topic, messages)
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, call := range r.calls {
		if call.digest == digest {
			r.calls = append(r.calls[:i], r.calls[i+1:]...)
			return call
		}
	}
	return fresh
}

func (r *resends) isEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.calls) == 0
}
