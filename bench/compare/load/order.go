package main

import (
	"fmt"
	"sync"
)

// A keyOrder checks the deliveries of one order key, whose messages are numbered from 0.
type keyOrder struct {
	lock   sync.Mutex
	next   int
	lastID string
}

// receive allows a repeated delivery, which has its old id. Ids ascend, so a second stored copy has a higher id.
func (k *keyOrder) receive(number int, id string) (isNew bool, err error) {
	k.lock.Lock()
	defer k.lock.Unlock()
	switch {
	case number > k.next:
		return false, fmt.Errorf("message %d was delivered before message %d", number, k.next)
	case number == k.next:
		k.next, k.lastID = number+1, id
		return true, nil
	case id > k.lastID:
		return false, fmt.Errorf("message %d was stored again, with id %s", number, id)
	}
	return false, nil
}
