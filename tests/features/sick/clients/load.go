// Clients that work as fast as the node lets them, and record nothing.
package main

import (
	"crypto/rand"
	"sync"
	"sync/atomic"

	"github.com/nsqio/go-nsq"
)

const (
	floodConnections = 8
	batchMessages    = 100
)

func incompressible(size int) []byte {
	bytes := make([]byte, size)
	_, err := rand.Read(bytes)
	must(err)
	return bytes
}

func flood() {
	var begun atomic.Int64
	var connections sync.WaitGroup
	for connection := 0; connection < floodConnections; connection++ {
		connections.Add(1)
		go func() {
			defer connections.Done()
			producer := newProducer()
			batch := make([][]byte, batchMessages)
			for index := range batch {
				batch[index] = incompressible(*size)
			}
			for begun.Add(1) <= int64(*count) {
				retry(func() error { return producer.MultiPublish(*topic, batch) })
			}
		}()
	}
	connections.Wait()
}

func drain() {
	subscribe(2500, func(*nsq.Message) error { return nil })
}
