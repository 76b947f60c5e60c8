module nsquorum/load

// Debian 12 has this Go, so the clients are releases that build with it.
go 1.19

require (
	github.com/nats-io/nats.go v1.28.0
	github.com/nsqio/go-nsq v1.1.0
	github.com/rabbitmq/amqp091-go v1.10.0
	github.com/twmb/franz-go v1.16.1
	github.com/twmb/franz-go/pkg/kmsg v1.7.0
	golang.org/x/sys v0.16.0
	nsquorum.invalid/nsquorum v0.0.0
)

replace nsquorum.invalid/nsquorum => ../../../clients/go

require (
	github.com/golang/snappy v0.0.1 // indirect
	github.com/klauspost/compress v1.17.4 // indirect
	github.com/nats-io/nkeys v0.4.7 // indirect
	github.com/nats-io/nuid v1.0.1 // indirect
	github.com/pierrec/lz4/v4 v4.1.19 // indirect
	golang.org/x/crypto v0.18.0 // indirect
	golang.org/x/text v0.14.0 // indirect
)
