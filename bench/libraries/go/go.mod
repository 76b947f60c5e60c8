module nsquorum/library-load

go 1.19

require (
	github.com/nsqio/go-nsq v1.1.0
	nsquorum.invalid/nsquorum v0.0.0
)

require github.com/golang/snappy v0.0.1 // indirect

replace nsquorum.invalid/nsquorum => ../../../clients/go
