package nsquorum

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"
)

// A failureKind is what a failed attempt proves.
type failureKind int

const (
	// Every node would refuse the request.
	refused failureKind = iota
	// A token or certificate is wrong, perhaps only at this node.
	denied
	notStored
	// A forwarding node has turned the search for a leader away, and done nothing.
	forwarding
	// The request may have been carried out.
	unknown
)

// Another address would answer the same, but only for a while. Nothing is stored.
var clusterWideCodes = map[string]bool{
	"DUPLICATE_IN_FLIGHT": true, "TOO_MANY_DEFERRED": true, "TOO_MANY_TOPICS": true, "TOPIC_FULL": true,
}

// After a 5xx that has neither such a code nor a cluster-wide one, the message may be stored.
var notStoredCodes = map[string]bool{
	"AUTH_FAILED": true, "DISK_FULL": true, "NO_MEMORY_FOR_TOPIC": true, "RECOVERING": true, "RESTORING": true,
	"TOO_MANY_NEW_TOPICS": true, "TOPIC_STOPPED": true,
}

type failure struct {
	kind         failureKind
	code, detail string
	retryAfter   time.Duration
}

func (f *failure) isAnswerOfNode() bool {
	return f.code != "NO_ANSWER" && f.code != "UNEXPECTED_ANSWER" && f.code != "BAD_CERTIFICATE"
}

// isFromNode is false for a proxy's own answer, which does not say what the node behind it has done.
func (r *response) isFromNode() bool { return r.Header.Get("X-Nsq-Content-Type") != "" }

func failureOfError(kind failureKind, err error) *failure {
	if isCertificateError(err) {
		return &failure{kind: denied, code: "BAD_CERTIFICATE", detail: err.Error()}
	}
	return &failure{kind: kind, code: "NO_ANSWER", detail: err.Error()}
}

func isCertificateError(err error) bool {
	// The node's TLS alerts have no exported type.
	var alert *net.OpError
	if errors.As(err, &alert) && alert.Op == "remote error" {
		return strings.Contains(alert.Err.Error(), "certificate")
	}
	return errors.As(err, &x509.UnknownAuthorityError{}) || errors.As(err, &x509.HostnameError{}) ||
		errors.As(err, &x509.CertificateInvalidError{})
}

func failureOfResponse(path string, answer *response) *failure {
	status := answer.StatusCode
	// A node or a proxy gives these before it handles the request, and a node adds none of its headers.
	if status == http.StatusRequestURITooLong || status == http.StatusRequestHeaderFieldsTooLarge {
		return &failure{kind: refused, code: "URL_TOO_LONG", detail: "the names are too long for a URL"}
	}
	if status == http.StatusRequestEntityTooLarge && path == publishPath && !answer.isFromNode() {
		return &failure{kind: refused, code: "BODY_TOO_BIG", detail: "a proxy has refused the size of the request"}
	}
	retryAfter := RetryAfter(answer.Header.Get("Retry-After"))
	var body struct{ Message, Detail string }
	if !answer.isFromNode() || json.Unmarshal(answer.body.Bytes(), &body) != nil || body.Message == "" {
		detail := fmt.Sprintf("status %d is not a node's answer: %.200q", status, answer.body.Bytes())
		return &failure{kind: unknown, code: "UNEXPECTED_ANSWER", detail: detail, retryAfter: retryAfter}
	}
	kind := unknown
	switch {
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		kind = denied
	case status >= 400 && status < 500, body.Message == "CALL_FORGOTTEN":
		kind = refused
	case notStoredCodes[body.Message], clusterWideCodes[body.Message]:
		kind = notStored
	}
	return &failure{kind: kind, code: body.Message, detail: valueOr(body.Detail, answer.Status), retryAfter: retryAfter}
}
