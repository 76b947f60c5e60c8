// Publishes with go-nsq's defaults. ../publishing.py describes the arguments, the input and the output.
package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/nsqio/go-nsq"
)

func report(call int, err error) {
	if err != nil {
		fmt.Println(call, err)
	} else {
		fmt.Println(call, "OK")
	}
}

func publishAsync(producer *nsq.Producer, topic string, bodies [][]byte) {
	answers := make(chan *nsq.ProducerTransaction, len(bodies))
	pending := 0
	for call, body := range bodies {
		if err := producer.PublishAsync(topic, body, answers, call); err != nil {
			report(call, err)
		} else {
			pending++
		}
	}
	for ; pending > 0; pending-- {
		answer := <-answers
		report(answer.Args[0].(int), answer.Error)
	}
}

func main() {
	address, topic, way := os.Args[1], os.Args[2], os.Args[3]
	input, err := io.ReadAll(os.Stdin)
	if err != nil {
		log.Fatal(err)
	}
	lines := bytes.Split(bytes.TrimSpace(input), []byte("\n"))
	producer, err := nsq.NewProducer(address, nsq.NewConfig())
	if err != nil {
		log.Fatal(err)
	}
	switch way {
	case "single":
		for call, body := range lines {
			report(call, producer.Publish(topic, body))
		}
	case "batches":
		for call, line := range lines {
			report(call, producer.MultiPublish(topic, bytes.Split(line, []byte("\t"))))
		}
	case "pipelined":
		publishAsync(producer, topic, lines)
	default:
		log.Fatalf("unknown way to publish: %s", way)
	}
}
