// Package nsquorum publishes to the message queue nsquorum, and consumes from it.
//
// A [Client] retries at other nodes, and says whether a message is stored. A [Worker] runs a [Handler] for each
// message, and renews the message's lease meanwhile. The rules are in docs/reference/libraries.md.
package nsquorum

import (
	"errors"
	"fmt"
	"time"
)

const defaultTimeout = 30 * time.Second

// Config has a client's settings. All fields are optional.
type Config struct {
	// Servers are the nodes, each as https://HOST[:PORT], http://HOST[:PORT] or HOST[:PORT]. If Servers is nil, the
	// settings that are not given come from NSQUORUM_SERVER, NSQUORUM_TOKEN_FILE, NSQUORUM_TLS_CA, NSQUORUM_TLS_CERT
	// and NSQUORUM_TLS_KEY.
	Servers []string
	// Token is an account's token.
	Token string
	// TokenFile names a file with the token, instead of Token. The client reads the file again after a denial.
	TokenFile string
	// CAFile names a PEM file with the nodes' authorities. The default is the system's authorities.
	CAFile string
	// CertFile and KeyFile name the PEM files of a client certificate.
	CertFile, KeyFile string
	// Timeout bounds a publish with all its retries, also if its context lasts longer. The default is 30 s.
	Timeout time.Duration
	// StayWithNode keeps all requests at the node that answers. By default, each topic's requests move to the node that
	// leads the topic, where they cost the cluster least.
	StayWithNode bool
	// Deprecated: PreferLeader has no effect, because it is the default.
	PreferLeader bool
	// Logger gets warnings and errors. The default is the standard logger of the package log.
	Logger Logger
	// Tracer makes spans. The module nsquorumotel has one for OpenTelemetry.
	Tracer Tracer
}

// A Client publishes messages and makes workers. Share one among all goroutines. It starts none of its own.
type Client struct {
	cluster *cluster
	timeout time.Duration
	tracer  Tracer
	budget  budget
	resends resends
}

// NewClient checks the settings and reads their files. The client connects at its first request.
func NewClient(config Config) (*Client, error) {
	if config.Servers == nil {
		config = withEnvironment(config)
	}
	if config.Timeout < 0 {
		return nil, errors.New("nsquorum: Timeout must not be negative")
	}
	if config.Logger == nil {
		config.Logger = standardLogger{}
	}
	cluster, err := newCluster(config)
	if err != nil {
		return nil, fmt.Errorf("nsquorum: %w", err)
	}
	return &Client{cluster: cluster, timeout: valueOr(config.Timeout, defaultTimeout), tracer: config.Tracer}, nil
}

// Close closes the idle connections, and each other connection once its request has ended. It stops no worker.
func (c *Client) Close() {
	for _, node := range c.cluster.nodes {
		node.close()
	}
}
