package nsquorum

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"
)

type request struct {
	// It is empty for POST.
	method string
	path   string
	query  url.Values
	// Header lines, each with its line break.
	headers string
	body    []byte
	// How long a healthy node may hold the request.
	wait time.Duration
}

// encode takes the headers that change from attempt to attempt.
func (r request) encode(authority, token, headers string) []byte {
	headers += r.headers
	if token != "" {
		headers += "Authorization: Bearer " + token + "\r\n"
	}
	const form = "%s %s?%s HTTP/1.1\r\nHost: %s\r\n%sUser-Agent: nsquorum-go\r\nContent-Length: %d\r\n\r\n"
	method := valueOr(r.method, http.MethodPost)
	return append(fmt.Appendf(nil, form, method, r.path, r.query.Encode(), authority, headers, len(r.body)), r.body...)
}

// A busy worker would otherwise spend half of its time collecting garbage.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func recycle(buffer *bytes.Buffer) {
	buffer.Reset()
	buffers.Put(buffer)
}

type response struct {
	*http.Response
	// It is recycled when the attempt ends.
	body *bytes.Buffer
	// The one of the node's addresses that has answered.
	address string
}

// A connection carries one request at a time, in the caller's goroutine.
//
// It stands in for http.Transport, whose errors do not say whether a request was sent, and which repeats some requests
// by itself (see shouldRetryRequest in net/http). Transport can also report a failed write instead of the refusal that
// caused it, and cannot be told to avoid one of a name's addresses.
type connection struct {
	socket *socket
	// The socket, or TLS on top of it.
	stream    net.Conn
	reader    *bufio.Reader
	address   string
	idleSince time.Time
}

func (c *connection) exchange(encoded []byte) (*response, error) {
	// A node that refuses an oversized body answers and closes without reading it. So an answer may follow an error.
	if _, err := c.stream.Write(encoded); errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, err
	}
	for {
		head, err := http.ReadResponse(c.reader, nil)
		if err != nil {
			return nil, fmt.Errorf("cannot read the answer: %w", err)
		}
		if head.StatusCode >= http.StatusOK {
			body := buffers.Get().(*bytes.Buffer)
			_, err := body.ReadFrom(head.Body)
			return &response{head, body, c.address}, err
		}
	}
}

// isDrained says that nothing has followed the answer. The next request would take such bytes for its own answer.
func (c *connection) isDrained() bool {
	// TLS has a buffer of its own, which only a read shows. A socket that allows no silence times out without reading.
	c.socket.begin(context.Background(), 0)
	_, err := c.reader.Peek(1)
	return errors.Is(err, os.ErrDeadlineExceeded)
}
