package nsquorum

// A State says how a worker is doing. A restart can help a worker that is [StateStuck] or [StateStopped].
type State string

// The states of a worker.
const (
	StateStarting    State = "starting"    // No node has answered yet.
	StateWorking     State = "working"     // The nodes answer. The channel may be empty, and handlers may fail.
	StateUnreachable State = "unreachable" // Requests have failed at every node, and the worker keeps trying.
	StateDenied      State = "denied"      // Most nodes reject the token or certificate.
	StateStuck       State = "stuck"       // Each handler has lost its lease, or run for 15 min without a timeout.
	StateStopped     State = "stopped"     // The worker has ended, or an error is ending it.
)

// Health is what a probe needs to know about a worker.
type Health struct {
	State State
	// LastError is the error that ended the worker, or else that of its latest failed request, even if it has recovered.
	LastError error
}

// Health asks no node, so a probe can call it often.
func (w *Worker) Health() Health {
	w.channel.contact.mu.Lock()
	health := w.channel.contact.health
	w.channel.contact.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	hung := 0
	for j := range w.held {
		if j.seemsHung() {
			hung++
		}
	}
	switch {
	case w.fatal != nil:
		return Health{StateStopped, w.fatal}
	case w.ended.Err() != nil:
		health.State = StateStopped
	// An outage also ends all leases, but restarting the worker would not help.
	case health.State == StateWorking && hung >= w.options.Concurrency:
		health.State = StateStuck
	}
	return health
}
