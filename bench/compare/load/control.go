package main

import (
	"log"
	"sync"
	"time"
)

// patience bounds the wait for a cluster to form, and for late messages before they count as lost.
const patience = 60 * time.Second

var epoch = time.Now()

func now() time.Duration { return time.Since(epoch) }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// await calls f until f succeeds. When the patience has run out, it returns the last error.
func await(f func() error) error {
	for end := now() + patience; ; time.Sleep(20 * time.Millisecond) {
		if err := f(); err == nil || now() > end {
			return err
		}
	}
}

// each calls f for 0 to n-1, at most width calls at a time.
func each(n, width int, f func(i int)) {
	var group sync.WaitGroup
	group.Add(n)
	slots := make(chan struct{}, width)
	for i := 0; i < n; i++ {
		slots <- struct{}{}
		go func(i int) { f(i); <-slots; group.Done() }(i)
	}
	group.Wait()
}

// background starts f. The function that it returns waits for the end of f.
func background(f func()) (wait func()) {
	done := make(chan struct{})
	go func() { f(); close(done) }()
	return func() { <-done }
}
