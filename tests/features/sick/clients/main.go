// One stock go-nsq client at one node: clients [FLAG]... produce|consume|flood|drain
// The roles marathon and offer take all nodes and topics, separated by commas.
package main

import (
	"flag"
	"log"
	"time"

	"github.com/nsqio/go-nsq"
)

var (
	address = flag.String("address", "", "the node's TCP address")
	topic   = flag.String("topic", "", "the topic")
	channel = flag.String("channel", "", "a consumer's channel")
	name    = flag.String("name", "", "a producer's name, which is the order key of its invoices")
	size    = flag.Int("size", 0, "the bytes of a message")
	count   = flag.Int("count", 1<<62, "a producer exits after this many publishes")
	period  = flag.Duration("period", 0, "the least time between the starts of two invoices")
	callers = flag.Int("callers", 1<<30, "the most invoices that the role offer publishes at once")
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func retry(attempt func() error) {
	for err := attempt(); err != nil; err = attempt() {
		log.Print(err)
		time.Sleep(200 * time.Millisecond)
	}
}

func newProducer() *nsq.Producer {
	producer, err := nsq.NewProducer(*address, nsq.NewConfig())
	must(err)
	return producer
}

func patientConfig(maxInFlight int) *nsq.Config {
	config := nsq.NewConfig()
	config.MaxInFlight = maxInFlight
	// By default go-nsq drops a message after five attempts, and waits a minute before it reconnects.
	config.MaxAttempts = 0
	config.LookupdPollInterval = time.Second
	return config
}

func subscribe(maxInFlight int, handle nsq.HandlerFunc) {
	consumer, err := nsq.NewConsumer(*topic, *channel, patientConfig(maxInFlight))
	must(err)
	consumer.AddHandler(handle)
	retry(func() error { return consumer.ConnectToNSQD(*address) })
	<-consumer.StopChan
}

func main() {
	flag.Parse()
	switch flag.Arg(0) {
	case "produce":
		produce()
	case "consume":
		consume()
	case "offer":
		offer()
	case "flood":
		flood()
	case "drain":
		drain()
	case "marathon":
		runMarathon()
	default:
		log.Fatalf("unknown role %q", flag.Arg(0))
	}
}
