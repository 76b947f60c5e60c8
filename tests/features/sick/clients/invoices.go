// Clients that print a line for each step of an invoice. ../journal.py reads the lines.
package main

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/nsqio/go-nsq"
)

type invoice struct {
	Producer string `json:"producer"`
	Number   int    `json:"number"`
	PDF      []byte `json:"pdf"`
}

// One write for each line, so that all clients can append to one file.
func note(event, topic string, about invoice, details ...any) {
	fields := []any{time.Now().UnixMilli(), event, topic, about.Producer, about.Number}
	fmt.Println(append(fields, details...)...)
}

func withPDF(blank invoice) []byte {
	// JSON holds the PDF in base64.
	blank.PDF = incompressible(*size * 3 / 4)
	body, err := json.Marshal(blank)
	must(err)
	return body
}

func produce() {
	producer := newProducer()
	for number := 0; number < *count; number++ {
		began := time.Now()
		next := invoice{Producer: *name, Number: number}
		body := withPDF(next)
		note("sent", *topic, next)
		retry(func() error { return producer.Publish(*topic, body) })
		note("acknowledged", *topic, next)
		time.Sleep(*period - time.Since(began))
	}
}

func consume() {
	subscribe(30, func(message *nsq.Message) error {
		var received invoice
		must(json.Unmarshal(message.Body, &received))
		note("delivered", *topic, received, *channel, string(message.ID[:]))
		return nil
	})
}
