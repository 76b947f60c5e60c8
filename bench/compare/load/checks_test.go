package main

import (
	"sync/atomic"
	"testing"
)

func TestNeitherARepeatNorAnEarlierRunHidesALostMessage(t *testing.T) {
	earlier, current := ledger{run: 1}, ledger{run: 2}
	late, repeated := current.stamp(randomBody(24), 0, 0), current.stamp(randomBody(24), 0, 0)
	current.receive(repeated)
	current.receive(repeated)
	current.receive(earlier.stamp(randomBody(24), 0, 0))
	if current.complete() == nil {
		t.Fatal("the missing message was not noticed")
	}
	current.receive(late)
	if err := current.complete(); err != nil {
		t.Fatal(err)
	}
}

func TestARepeatAndASwapWithinAKeyAreFaults(t *testing.T) {
	keys := []int{7, 3, 7}
	for _, test := range []struct {
		deliveries []int
		fails      bool
	}{{[]int{0, 1, 2}, false}, {[]int{1, 0, 2}, false}, {[]int{0, 2, 1}, false}, {[]int{1, 2, 0}, true}, {[]int{0, 1, 1, 2}, true}} {
		var l ledger
		var bodies [][]byte
		for _, key := range keys {
			bodies = append(bodies, l.stamp(randomBody(24), 0, key))
		}
		for _, number := range test.deliveries {
			l.receive(bodies[number])
		}
		if err := l.onceAndInOrder(); (err != nil) != test.fails {
			t.Errorf("%v gave %v", test.deliveries, err)
		}
	}
}

func TestATopicRepeatsNoInvoiceBeforeItHasHadAll(t *testing.T) {
	pool := invoicePool{[][]byte{[]byte("a@000000"), []byte("b@000000")}, make([]atomic.Int64, 2)}
	if first, _, second := pool.next(0, 0), pool.next(1, 0), pool.next(0, 0); first[0] == second[0] {
		t.Fatalf("%s was followed by %s", first, second)
	}
}

func TestAKeyAllowsRepeatsButNoGapAndNoSecondCopy(t *testing.T) {
	var key keyOrder
	for _, step := range []struct {
		number       int
		id           string
		isNew, fails bool
	}{{0, "01", true, false}, {1, "05", true, false}, {0, "01", false, false}, {1, "06", false, true}, {3, "09", false, true}} {
		if isNew, err := key.receive(step.number, step.id); isNew != step.isNew || (err != nil) != step.fails {
			t.Errorf("%+v gave %v, %v", step, isNew, err)
		}
	}
}
