package nsquorum

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

// A bufferedConn sends what was written only when it reads next, so that several TLS records arrive together.
type bufferedConn struct {
	net.Conn
	writer *bufio.Writer
}

func (c bufferedConn) Write(data []byte) (int, error) { return c.writer.Write(data) }

func (c bufferedConn) Read(buffer []byte) (int, error) {
	if err := c.writer.Flush(); err != nil {
		return 0, err
	}
	return c.Conn.Read(buffer)
}

type bufferedListener struct{ net.Listener }

func (l bufferedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return bufferedConn{conn, bufio.NewWriter(conn)}, err
}

func TestATLSConnectionIsReusedUnlessItHoldsASurplusAnswer(t *testing.T) {
	for _, answers := range []int{1, 2} {
		answers := answers
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(answer http.ResponseWriter, _ *http.Request) {
			conn, _, _ := answer.(http.Hijacker).Hijack()
			defer conn.Close()
			for reader := bufio.NewReader(conn); ; {
				for i := 0; i < answers; i++ {
					_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nOK")
				}
				if _, err := http.ReadRequest(reader); err != nil {
					return
				}
			}
		}))
		server.Listener = bufferedListener{server.Listener}
		server.StartTLS()
		defer server.Close()
		target := newNode("", "")
		target.tls = &tls.Config{InsecureSkipVerify: true}
		target.host, target.port, _ = net.SplitHostPort(server.Listener.Addr().String())
		defer target.close()
		encoded := request{path: "/pub"}.encode("node", "", "")
		for i := 0; i < 2; i++ {
			if _, failed := target.send(context.Background(), encoded, silenceMax); failed != nil {
				t.Fatal(failed.detail)
			}
			if isKept := len(target.idle) > 0; isKept != (answers == 1) {
				t.Fatalf("after %d answers to one request, %d connections are kept", answers, len(target.idle))
			}
		}
	}
}
