package nsquorum

import (
	"crypto/sha256"
	"sync"
	"time"
)

const unknownCallsMax = 1024

type unknownCall struct {
	digest, id string
	since      time.Time
}

// resends has the ids of calls that may have stored. A program's resend takes the id, and so stores once.
type resends struct {
	mu    sync.Mutex
	calls []unknownCall
}

func digestOf(topic string, encoded []byte) string {
	digest := sha256.Sum256(encoded[callHeadBytes:])
	return string(digest[:]) + topic
}

func (r *resends) keep(topic string, encoded []byte, since time.Time) {
	call := unknownCall{digestOf(topic, encoded), string(encoded[:callIDBytes]), since}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls = append(r.calls, call); len(r.calls) > unknownCallsMax {
		r.calls = r.calls[1:]
	}
}

// giveID writes the id of the oldest equal call into an encoded call, and returns its time. Or else it writes a new id.
func (r *resends) giveID(topic string, encoded []byte) (since time.Time) {
	copy(encoded, randomBytes(callIDBytes))
	if r.isEmpty() {
		return time.Time{}
	}
	digest := digestOf(topic, encoded)
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, call := range r.calls {
		if call.digest == digest {
			r.calls = append(r.calls[:i], r.calls[i+1:]...)
			copy(encoded, call.id)
			return call.since
		}
	}
	return time.Time{}
}

func (r *resends) isEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.calls) == 0
}
