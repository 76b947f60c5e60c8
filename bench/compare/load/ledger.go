package main

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand"
	"sync"
	"time"
)

const stampBytes = 24

// A ledger numbers messages and ticks them off, so that a repeated delivery cannot hide a lost message.
type ledger struct {
	lock    sync.Mutex
	run     uint64 // tells this run's messages from those that an earlier run left in the topic
	entries []entry
	latest  []int32 // by order key: how many messages there were after the key's latest
	count   int64
	last    time.Duration // time of the latest delivery

	repeated, misordered int
}

type entry struct {
	due    time.Duration
	after  int32 // the key's value in latest before this message
	isSeen bool
}

func randomBody(size int) []byte {
	body := make([]byte, size)
	rand.Read(body)
	return body
}

// stamp overwrites the start of the body with hexadecimal digits, which also serve as an invoice number.
func (l *ledger) stamp(body []byte, due time.Duration, key int) []byte {
	l.lock.Lock()
	defer l.lock.Unlock()
	var stamp [stampBytes / 2]byte
	binary.BigEndian.PutUint64(stamp[:], l.run)
	binary.BigEndian.PutUint32(stamp[8:], uint32(len(l.entries)))
	hex.Encode(body, stamp[:])
	for len(l.latest) <= key {
		l.latest = append(l.latest, 0)
	}
	l.entries = append(l.entries, entry{due: due, after: l.latest[key]})
	l.latest[key] = int32(len(l.entries))
	return body
}

func (l *ledger) receive(body []byte) (due time.Duration, isNew bool) {
	l.lock.Lock()
	defer l.lock.Unlock()
	var stamp [stampBytes / 2]byte
	_, err := hex.Decode(stamp[:], body[:stampBytes])
	number := binary.BigEndian.Uint32(stamp[8:])
	if err != nil || binary.BigEndian.Uint64(stamp[:]) != l.run {
		return 0, false
	}
	e := &l.entries[number]
	if e.isSeen {
		l.repeated++
		return 0, false
	}
	if e.after > 0 && !l.entries[e.after-1].isSeen {
		l.misordered++
	}
	e.isSeen, l.last = true, now()
	l.count++
	return e.due, true
}

func (l *ledger) received() int64 {
	l.lock.Lock()
	defer l.lock.Unlock()
	return l.count
}

func (l *ledger) complete() error {
	l.lock.Lock()
	defer l.lock.Unlock()
	if missing := int64(len(l.entries)) - l.count; missing > 0 {
		return fmt.Errorf("%d of %d acknowledged messages were not delivered", missing, len(l.entries))
	}
	return nil
}

func (l *ledger) onceAndInOrder() error {
	l.lock.Lock()
	defer l.lock.Unlock()
	if l.repeated+l.misordered > 0 {
		return fmt.Errorf("of %d messages, %d came twice and %d out of their key's order", l.count, l.repeated, l.misordered)
	}
	return nil
}
