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
func note(event string, about invoice, details ...any) {
	fields := []any{time.Now().UnixMilli(), event, *topic, about.Producer, about.Number}
	fmt.Println(append(fields, details...)...)
}

func produce() {
	producer := newProducer()
	for number := 0; number < *count; number++ {
		began := time.Now()
		// JSON holds the PDF in base64.
		next := invoice{Producer: *name, Number: number, PDF: incompressible(*size * 3 / 4)}
		body, err := json.Marshal(next)
		must(err)
		note("sent", next)
		retry(func() error { return producer.Publish(*topic, body) })
		note("acknowledged", next)
		time.Sleep(*period - time.Since(began))
	}
}

func consume() {
	subscribe(30, func(message *nsq.Message) error {
		var received invoice
		must(json.Unmarshal(message.Body, &received))
		note("delivered", received, *channel, string(message.ID[:]))
		return nil
	})
}
