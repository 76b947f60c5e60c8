package main

import (
	"bytes"
	"io"
	"math/rand"
	"os"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	customers = 10000
	keptFor   = 30 * 24 * time.Hour // the log and the dedup keys
)

// An invoicePool holds the bodies of ../invoices.py. Each topic goes through all of them before it repeats a body.
type invoicePool struct {
	bodies [][]byte
	taken  []atomic.Int64 // by topic
}

func readInvoices(topics int) invoicePool {
	return invoicePool{bytes.Split(must(io.ReadAll(os.Stdin)), []byte{0}), make([]atomic.Int64, topics)}
}

// randomCustomer gives each of a topic's publishers customers of its own, because two connections have no order.
func (o options) randomCustomer(publisher int) int {
	sharing := (o.publishers + o.topics - 1) / o.topics
	return rand.Intn(customers/sharing)*sharing + publisher/o.topics
}

// next gives a copy with that customer.
func (p invoicePool) next(topic, customer int) []byte {
	index := topic*len(p.bodies)/len(p.taken) + int(p.taken[topic].Add(1))
	body := append([]byte(nil), p.bodies[index%len(p.bodies)]...)
	copy(customerOf(body), strconv.Itoa(100000+customer))
	return body
}

func numberOf(invoice []byte) []byte   { return invoice[bytes.IndexByte(invoice, '#')+1:][:stampBytes] }
func customerOf(invoice []byte) []byte { return invoice[bytes.IndexByte(invoice, '@')+1:][:6] }
