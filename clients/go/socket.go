package nsquorum

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

const (
	// How often a blocked read or write looks at its context. A call can outlast its context by so much.
	socketTick = 50 * time.Millisecond
	// Far above an answer of /receive, also with a raised --max-msg-size.
	responseBytesMax = 256 << 20
)

// A socket is a TCP connection that gives up when its request's context ends, or when no byte moves for too long.
//
// It measures silence by counting the ticks that it has waited in vain. So a pause of this process counts as one tick,
// and an answer that has arrived during the pause is still read.
type socket struct {
	*net.TCPConn
	ctx        context.Context
	silenceMax time.Duration
	bytesRead  int
}

// begin sets the limits for the next request.
func (s *socket) begin(ctx context.Context, silenceMax time.Duration) {
	s.ctx = ctx
	s.silenceMax = silenceMax
	s.bytesRead = 0
}

func (s *socket) Read(buffer []byte) (int, error) {
	if s.bytesRead > responseBytesMax {
		return 0, fmt.Errorf("the answer has more than %d bytes", responseBytesMax)
	}
	count, err := s.move(s.TCPConn.Read, buffer)
	s.bytesRead += count
	return count, err
}

func (s *socket) Write(data []byte) (written int, err error) {
	for written < len(data) && err == nil {
		var count int
		count, err = s.move(s.TCPConn.Write, data[written:])
		written += count
	}
	return written, err
}

// move waits until readOrWrite has moved at least one byte.
func (s *socket) move(readOrWrite func([]byte) (int, error), data []byte) (int, error) {
	for silence := time.Duration(0); silence < s.silenceMax; silence += socketTick {
		if err := s.ctx.Err(); err != nil {
			return 0, err
		}
		if err := s.SetDeadline(time.Now().Add(socketTick)); err != nil {
			return 0, err
		}
		count, err := readOrWrite(data)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return count, err
		}
		if count > 0 {
			return count, nil
		}
	}
	return 0, os.ErrDeadlineExceeded
}
