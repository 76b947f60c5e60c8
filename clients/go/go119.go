package nsquorum

// This file has what later versions of Go bring along, and Go 1.19 lacks.

import (
	"context"
	"crypto/rand"
	"time"
)

// valueOr returns the fallback in place of a zero value.
func valueOr[T comparable](value, fallback T) T {
	var zero T
	if value == zero {
		return fallback
	}
	return value
}

func smaller[T int | time.Duration](a, b T) T {
	if a < b {
		return a
	}
	return b
}

func larger[T int | time.Duration](a, b T) T {
	if a > b {
		return a
	}
	return b
}

// randomBytes avoids math/rand, which gives every process the same numbers in Go 1.19.
func randomBytes(count int) []byte {
	data := make([]byte, count)
	if _, err := rand.Read(data); err != nil {
		panic("nsquorum: the system gives no random numbers: " + err.Error())
	}
	return data
}

// valuesOnly has the values of a context, but does not end with it.
type valuesOnly struct{ context.Context }

func (valuesOnly) Deadline() (time.Time, bool) { return time.Time{}, false }
func (valuesOnly) Done() <-chan struct{}       { return nil }
func (valuesOnly) Err() error                  { return nil }
