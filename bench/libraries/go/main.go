// Load works through go-nsq or the Go library: load go-nsq|library. ../drivers.py describes its input and output.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
	"nsquorum.invalid/nsquorum"
)

const numberStart, numberEnd = 12, 36

type order struct {
	Servers                  []string
	Leader, Topic, Bodies    string
	Count, Places, HandlerMs int
}

type client interface {
	publish(body []byte) error
	consume(handle func(body []byte)) (stop func())
	close()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

type goNSQ struct {
	order
	producer *nsq.Producer
}

func newGoNSQ(o order) client {
	producer := must(nsq.NewProducer(o.Leader, nsq.NewConfig()))
	producer.SetLoggerLevel(nsq.LogLevelError)
	return goNSQ{o, producer}
}

func (c goNSQ) publish(body []byte) error { return c.producer.Publish(c.Topic, body) }
func (c goNSQ) close()                    { c.producer.Stop() }

func (c goNSQ) consume(handle func([]byte)) func() {
	config := nsq.NewConfig()
	config.MaxInFlight = c.Places
	consumer := must(nsq.NewConsumer(c.Topic, "c", config))
	consumer.SetLoggerLevel(nsq.LogLevelError)
	consumer.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error { handle(m.Body); return nil }), c.Places)
	check(consumer.ConnectToNSQD(c.Leader))
	return func() { consumer.Stop(); <-consumer.StopChan }
}

type library struct {
	order
	queue *nsquorum.Client
}

func newLibrary(o order) client {
	return library{o, must(nsquorum.NewClient(nsquorum.Config{Servers: o.Servers}))}
}

func (c library) publish(body []byte) error {
	_, err := c.queue.Publish(context.Background(), c.Topic, body, nil)
	return err
}

func (c library) close() { c.queue.Close() }

func (c library) consume(handle func([]byte)) func() {
	handler := func(_ context.Context, m *nsquorum.Message) error { handle(m.Body); return nil }
	worker := c.queue.Worker(c.Topic, "c", handler, &nsquorum.WorkerOptions{Concurrency: c.Places})
	check(worker.Start(context.Background()))
	return func() { check(worker.Close(context.Background())) }
}

func publish(c client, o order, bodies [][]byte) {
	var publishers sync.WaitGroup
	publishers.Add(o.Places)
	for first := 0; first < o.Places; first++ {
		go func(first int) {
			defer publishers.Done()
			for number := first; number < o.Count; number += o.Places {
				check(c.publish(bodies[number]))
			}
		}(first)
	}
	publishers.Wait()
	fmt.Println("done")
}

func drain(c client, o order) (numbers []int) {
	var lock sync.Mutex
	done := make(chan struct{})
	stop := c.consume(func(body []byte) {
		time.Sleep(time.Duration(o.HandlerMs) * time.Millisecond)
		lock.Lock()
		defer lock.Unlock()
		numbers = append(numbers, must(strconv.Atoi(string(body[numberStart:numberEnd]))))
		if len(numbers) == o.Count {
			close(done)
		}
	})
	<-done
	fmt.Println("done")
	stop()
	return numbers
}

func main() {
	newClient := map[string]func(order) client{"go-nsq": newGoNSQ, "library": newLibrary}[os.Args[1]]
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var o order
		check(json.Unmarshal(input.Bytes(), &o))
		var bodies [][]byte
		if o.Bodies != "" {
			bodies = bytes.Split(must(os.ReadFile(o.Bodies)), []byte("\n"))
		}
		c := newClient(o)
		fmt.Println("ready")
		input.Scan()
		numbers := []int{}
		if bodies != nil {
			publish(c, o, bodies)
		} else {
			numbers = drain(c, o)
		}
		c.close()
		check(json.NewEncoder(os.Stdout).Encode(numbers))
	}
}
