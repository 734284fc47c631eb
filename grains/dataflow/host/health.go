package host

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file tracks failures in dataflow, and reports them as health warnings for the silo's status (Host.Examine). It also
// maintains Host.broken, the operator instances that have failed: Host.tick calls maintainBroken, which restarts or forgets them.

// Examine reports health warnings for the operators, sources, copies and processes that are failing on this silo. It does not
// wait for any operator.
func (h *Host) Examine(f *wire.Findings) {
	h.instancesMu.Lock()
	instances := maps.Clone(h.instances)
	broken := maps.Clone(h.broken)
	h.instancesMu.Unlock()

	for name, b := range broken {
		if s := instances[name]; (s == nil || !s.isHealthy()) && h.shouldReport(name, b) {
			f.Trouble(wire.Trouble{
				Area: wire.AreaView, Name: parseInstanceID(name).node, What: "the operator has failed, so the views computed from it are not updated",
				Next: "Fix its function, or remove the element that it fails on", Cause: fmt.Sprint(b.cause), Since: b.since,
			})
		}
	}

	for _, s := range instances {
		s.unreadable.report(f, s.node.Name)
		s.partialFailing.Report(f, wire.Trouble{
			Area: wire.AreaView, Name: s.node.Name,
			What: "the source has begun without some variables: its views lack them, and processes that read those wait",
			Next: "Start the silos that are down, or remove them",
		})

		if since := s.busySince.Load(); since != nil && time.Since(*since) > h.timing.run {
			f.Trouble(wire.Trouble{
				Area: wire.AreaView, Name: s.node.Name, What: "the operator has not returned from one change for over a minute",
				Next: "Check in a goroutine dump of the silo whether its function hangs. If so, fix it and restart the silo", Since: *since,
			})
		}
	}

	for _, sub := range h.openSubscriptions() {
		sub.failing.Report(f, wire.Trouble{
			Area: wire.AreaView, Name: parseInstanceID(sub.node).node, What: "this silo cannot subscribe to it, so its readers wait or see stale data",
			Next: "Check with siloctl flow where it runs, and whether that silo is reachable and has the same build",
		})
	}

	h.scheduler.examine(f)
}

// isHealthy reports whether the instance has produced an output, and has not failed since.
func (s *operatorInstance) isHealthy() bool { return isClosed(s.ready) && !isClosed(s.failed) }

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// shouldReport reports whether this silo should still report a failure: either the instance is still placed here, or it is a local
// instance (see fallback.go) that failed recently. A local instance is restarted only by its readers.
func (h *Host) shouldReport(name string, b brokenNode) bool {
	if parseInstanceID(name).local {
		return time.Since(b.retryAt) < h.timing.expire
	}
	return h.placedHere(name) != 0
}

// recordBroken records a failure in h.broken, where it stays until the instance works again. The caller holds instancesMu.
func (h *Host) recordBroken(name string, cause error, delay time.Duration) {
	b, known := h.broken[name]
	if !known {
		b.since = time.Now()
	}

	b.retryAt = time.Now().Add(delay)
	b.cause = cause
	h.broken[name] = b
}

// maintainBroken forgets the failures that are resolved. It restarts a failed instance if no reader has done so, because
// otherwise it would remain unknown whether the instance still fails. Before a restart it waits for timing.expire, or for as long
// as the instance has been failing if that is longer, but at most for timing.run.
//
// It returns the failures of the instances that were not healthy at the start of the call. Host.tick does not stop those
// instances as idle, so that an instance that is restarted here, without a subscriber, has time to show whether it works.
func (h *Host) maintainBroken() map[string]brokenNode {
	h.instancesMu.Lock()
	if len(h.broken) == 0 {
		h.instancesMu.Unlock()
		return nil
	}
	maps.DeleteFunc(h.broken, func(name string, _ brokenNode) bool { return h.instances[name] != nil && h.instances[name].isHealthy() })
	broken := maps.Clone(h.broken)
	h.instancesMu.Unlock()

	for name, b := range broken {
		switch sinceBackoff := time.Since(b.retryAt); {
		case sinceBackoff < h.timing.expire:
		case !h.shouldReport(name, b):
			h.instancesMu.Lock()
			delete(h.broken, name)
			h.instancesMu.Unlock()
		case sinceBackoff > min(b.retryAt.Sub(b.since), h.timing.run):
			if role := h.placedHere(name); role != 0 {
				_, _ = h.ownInstance(name, role) // ownInstance records the error
			}
		}
	}

	return broken
}

var errPartial = errors.New("their replicas may be unreachable")

// setPartial records whether the source lacks variables that are unreachable. The caller holds s.mu.
func (s *operatorInstance) setPartial(partial bool) {
	switch {
	case partial == s.partial:
	case partial:
		s.partialFailing.Note(errPartial)
	default:
		s.partialFailing.Note(nil)
	}

	s.partial = partial
}

// unreadableKeys holds the keys that a source skips, because it cannot read them.
type unreadableKeys struct {
	mu    sync.Mutex
	keys  map[string]error
	since time.Time
}

// set records the result of reading a key. The caller holds the instance's lock, and only this method changes u.keys, so it may
// read u.keys without u.mu.
func (u *unreadableKeys) set(key string, err error) {
	if err == nil && len(u.keys) == 0 {
		return
	}

	u.mu.Lock()
	defer u.mu.Unlock()

	if err == nil {
		delete(u.keys, key)
		return
	}

	if len(u.keys) == 0 {
		u.keys = map[string]error{}
		u.since = time.Now()
	}

	u.keys[key] = err
}

func (u *unreadableKeys) report(f *wire.Findings, source string) {
	u.mu.Lock()
	defer u.mu.Unlock()

	for key, err := range u.keys {
		f.Trouble(wire.Trouble{
			Area: wire.AreaView, Name: source, What: "the source leaves out keys that it cannot read, so its views lack them",
			Next:  "Run a build that reads them. An index reads a key again when it is written, and the source of a variable when this silo restarts",
			Cause: fmt.Sprint(key, ": ", err), Count: len(u.keys), Since: u.since,
		})

		return
	}
}

// recordSyncResult records the result of an attempt to subscribe. An operator's own failure does not count, because the
// operator's silo reports it.
func (sub *subscription) recordSyncResult(err error) {
	if errors.As(err, new(*wire.OperatorError)) {
		err = nil
	}
	sub.failing.Note(err)
}

func (s *scheduler) examine(f *wire.Findings) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, p := range s.processes {
		warning := wire.Trouble{
			Area: wire.AreaProcess,
			Name: p.name,
			What: "its runs fail, and are tried again",
			Next: "Fix its function, or what the cause names",
		}

		// The single job of a long-running process (ProcessKind.Stays) is never in p.failing: runContinuously records its
		// failures in the job.
		if j := p.jobs[""]; j != nil && p.kind.Stays {
			j.failure.Report(f, warning)
		}

		for j := range p.failing { // report only one job, because there may be millions
			warning.Count, warning.Since, warning.Cause = len(p.failing), p.failingSince, fmt.Sprint(j.failure.Err())
			if j.key != "" {
				warning.Cause = j.key + ": " + warning.Cause
			}

			f.Trouble(warning)
			break
		}
	}

	for j, start := range s.runStarts {
		if deadline := start.Add(s.host.timing.run); time.Now().After(deadline) {
			f.Trouble(wire.Trouble{
				Area: wire.AreaProcess, Name: j.process.name, What: "runs continue after their context has ended, and block their keys",
				Next: "Make its function return when its context ends. A restart of the silo ends them", Cause: j.key, Count: 1, Since: deadline,
			})
		}
	}
}
