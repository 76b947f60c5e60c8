// Publishes BODY as the shop, then prints and finishes billing's messages: main BODY
package main

import (
	"fmt"
	"log"
	"os"

	"github.com/nsqio/go-nsq"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func configOf(account string) *nsq.Config {
	content, err := os.ReadFile(account + ".token")
	check(err)
	config := nsq.NewConfig()
	configure(config, string(content))
	return config
}

func configure(config *nsq.Config, token string) {
	// The test puts the page's options here.
}

func main() {
	producer, err := nsq.NewProducer("queue1.example:4150", configOf("shop"))
	check(err)
	check(producer.Publish("invoices", []byte(os.Args[1])))

	config := configOf("billing")
	config.MaxInFlight = 3
	consumer, err := nsq.NewConsumer("invoices", "billing", config)
	check(err)
	consumer.AddHandler(nsq.HandlerFunc(func(message *nsq.Message) error {
		fmt.Println(string(message.Body))
		return nil
	}))
	check(consumer.ConnectToNSQLookupds([]string{
		"https://queue1.example:4152", "https://queue2.example:4152", "https://queue3.example:4152",
	}))
	<-consumer.StopChan
}
