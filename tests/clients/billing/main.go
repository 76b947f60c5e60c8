// A go-nsq consumer for prove_workers.py, with the settings of docs/reference/nsq-clients.md: billing CHANNEL.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"
)

func book(channel string, body []byte) error {
	var invoice struct {
		Number    int `json:"number"`
		HandlerMs int `json:"handler_ms"`
	}
	if err := json.Unmarshal(body, &invoice); err != nil {
		return err
	}
	fmt.Println(channel, "start", invoice.Number)
	time.Sleep(time.Duration(invoice.HandlerMs) * time.Millisecond)
	fmt.Println(channel, "end", invoice.Number)
	return nil
}

func main() {
	channel := os.Args[1]
	token, err := os.ReadFile(os.Getenv("NSQUORUM_TOKEN_FILE"))
	if err != nil {
		log.Fatal(err)
	}
	config := nsq.NewConfig()
	config.TlsV1 = true
	config.AuthSecret = string(token)
	config.HeartbeatInterval = 2 * time.Second
	config.ReadTimeout = 5 * time.Second
	config.LookupdPollInterval = 5 * time.Second
	config.MaxInFlight = 30
	config.MaxAttempts = 0
	consumer, err := nsq.NewConsumer("invoices", channel, config)
	if err != nil {
		log.Fatal(err)
	}
	consumer.AddConcurrentHandlers(nsq.HandlerFunc(func(message *nsq.Message) error {
		return book(channel, message.Body)
	}), config.MaxInFlight)
	if err := consumer.ConnectToNSQLookupds(strings.Split(os.Getenv("NSQUORUM_SERVER"), ",")); err != nil {
		log.Fatal(err)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	<-stop
	consumer.Stop()
	<-consumer.StopChan
}
