package main

import (
	"encoding/binary"
	"fmt"
	"math/rand"
	"sync"
	"time"
)

// A ledger numbers messages and ticks them off, so that a repeated delivery cannot hide a lost message.
type ledger struct {
	lock  sync.Mutex
	run   uint64 // tells this run's messages from those that an earlier run left in the topic
	seen  []bool
	count int64
	last  time.Duration // time of the latest delivery
}

func randomBody(size int) []byte {
	body := make([]byte, size)
	rand.Read(body)
	return body
}

// stamp overwrites the first 24 bytes of the body.
func (l *ledger) stamp(body []byte, due time.Duration) []byte {
	l.lock.Lock()
	defer l.lock.Unlock()
	binary.BigEndian.PutUint64(body, l.run)
	binary.BigEndian.PutUint64(body[8:], uint64(len(l.seen)))
	binary.BigEndian.PutUint64(body[16:], uint64(due))
	l.seen = append(l.seen, false)
	return body
}

func (l *ledger) receive(body []byte) (due time.Duration, isNew bool) {
	l.lock.Lock()
	defer l.lock.Unlock()
	number := binary.BigEndian.Uint64(body[8:])
	if binary.BigEndian.Uint64(body) != l.run || l.seen[number] {
		return 0, false
	}
	l.seen[number], l.last = true, now()
	l.count++
	return time.Duration(binary.BigEndian.Uint64(body[16:])), true
}

func (l *ledger) received() int64 {
	l.lock.Lock()
	defer l.lock.Unlock()
	return l.count
}

func (l *ledger) complete() error {
	l.lock.Lock()
	defer l.lock.Unlock()
	if missing := int64(len(l.seen)) - l.count; missing > 0 {
		return fmt.Errorf("%d of %d acknowledged messages were not delivered", missing, len(l.seen))
	}
	return nil
}
