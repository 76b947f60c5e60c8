// A worker with go-nsq's default limit of attempts. with_pynsq.py describes it.
package main

import (
	"fmt"
	"log"
	"os"

	"github.com/nsqio/go-nsq"
)

const batchSize = 50

func main() {
	isMended := os.Args[3] == "mended"
	config := nsq.NewConfig()
	config.MaxInFlight = batchSize
	consumer, err := nsq.NewConsumer(os.Args[2], "billing", config)
	if err != nil {
		log.Fatal(err)
	}
	batch := map[string]bool{}
	consumer.AddHandler(nsq.HandlerFunc(func(message *nsq.Message) error {
		if isMended {
			fmt.Printf("booked %s\n", message.Body)
			return nil
		}
		message.DisableAutoResponse()
		batch[string(message.Body)] = true
		if len(batch) == batchSize && batch["broken"] {
			log.Fatal("an invoice is broken")
		}
		return nil
	}))
	if err := consumer.ConnectToNSQD(os.Args[1]); err != nil {
		log.Fatal(err)
	}
	<-consumer.StopChan
}
