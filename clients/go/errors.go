package nsquorum

import "errors"

// Refused means that the call has stored nothing, and that repeating it will not help. Find it with [errors.As].
type Refused struct {
	// Code names the cause for programs, such as KEY_MISSING.
	Code string
	// Detail explains the cause to people.
	Detail string
}

// Error returns the code and the detail.
func (e *Refused) Error() string { return e.Code + ": " + e.Detail }

// Unavailable means: keep the message, and publish it again with the same client and options, which stores it once.
// Find it with [errors.As].
type Unavailable struct {
	// Code names the cause of the last failed attempt for programs, such as NO_ANSWER.
	Code string
	// Detail explains the cause to people.
	Detail string
	// MayBeStored is false if the call has certainly stored nothing.
	MayBeStored bool

	cause error
}

// Error returns the code and the detail.
func (e *Unavailable) Error() string { return e.Code + ": " + e.Detail }

// Unwrap returns [context.Canceled] or [context.DeadlineExceeded] if the call was cancelled or ran out of time.
func (e *Unavailable) Unwrap() error { return e.cause }

// ErrStuck ends a worker whose handlers ignore their HandlerTimeout. Only ending the process gets rid of them.
var ErrStuck = errors.New("STUCK: all running handlers have been overdue for a whole lease: restart the process")
