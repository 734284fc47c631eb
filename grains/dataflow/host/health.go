package host

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps track of what fails in dataflow, and reports it as troubles for the silo's status (Host.Examine). It also
// tends Host.broken, the instances that have failed: Host.tick calls tendBroken, which starts them again or forgets them.

// Examine tells of the operators, sources, copies and processes that fail here. It waits for no operator.
func (h *Host) Examine(f *wire.Findings) {
	h.instancesMu.Lock()
	instances := maps.Clone(h.instances)
	broken := maps.Clone(h.broken)
	h.instancesMu.Unlock()

	for name, b := range broken {
		if s := instances[name]; (s == nil || !s.works()) && h.concerns(name, b) {
			f.Trouble(wire.Trouble{
				Area: wire.AreaView, Name: siteOf(name).node, What: "the operator has failed, so what is computed from it stands still",
				Next: "Fix its function, or remove the element that it fails on", Cause: fmt.Sprint(b.why), Since: b.since,
			})
		}
	}

	for _, s := range instances {
		s.unread.report(f, s.node.Name)
		s.lacking.Report(f, wire.Trouble{
			Area: wire.AreaView, Name: s.node.Name,
			What: "the source has begun without some variables: its views lack them, and processes that read those wait",
			Next: "Start the silos that are down, or remove them",
		})

		if since := s.busySince.Load(); since != nil && time.Since(*since) > h.timing.run {
			f.Trouble(wire.Trouble{
				Area: wire.AreaView, Name: s.node.Name, What: "the operator has not returned from one change for over a minute",
				Next: "See in a dump of the silo's goroutines whether its function hangs. If so, fix it and restart the silo", Since: *since,
			})
		}
	}

	for _, l := range h.linked() {
		l.failing.Report(f, wire.Trouble{
			Area: wire.AreaView, Name: siteOf(l.node).node, What: "this silo cannot follow it, so its readers wait or see an old state",
			Next: "See with siloctl flow where it runs, and whether that silo is reached and has the same build",
		})
	}

	h.scheduler.examine(f)
}

// works says that the instance has an output, and has not failed since.
func (s *operatorInstance) works() bool { return isClosed(s.ready) && !isClosed(s.failed) }

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// concerns says whether this silo should still report a failure: the instance is still placed here, or is a local one that
// failed lately. Only its readers start a local instance again.
func (h *Host) concerns(name string, b brokenNode) bool {
	if siteOf(name).local {
		return time.Since(b.until) < h.timing.expire
	}
	return h.placedHere(name) != 0
}

// noteBroken remembers a failure until the node works again. It is called with instancesMu held.
func (h *Host) noteBroken(name string, why error, pause time.Duration) {
	b, known := h.broken[name]
	if !known {
		b.since = time.Now()
	}

	b.until = time.Now().Add(pause)
	b.why = why
	h.broken[name] = b
}

// tendBroken forgets the failures that are over. It restarts a failed instance if no reader has done so, because otherwise
// nobody would know whether it still fails. It leaves each alone for timing.expire, or for as long as it has been failing if
// that is longer, but for timing.run at most.
// It returns the failures of the instances that did not work when it began. Host.tick does not end those as idle, so that
// one which is restarted here, without a subscriber, has the time to show whether it works.
func (h *Host) tendBroken() map[string]brokenNode {
	h.instancesMu.Lock()
	if len(h.broken) == 0 {
		h.instancesMu.Unlock()
		return nil
	}
	maps.DeleteFunc(h.broken, func(name string, _ brokenNode) bool { return h.instances[name] != nil && h.instances[name].works() })
	broken := maps.Clone(h.broken)
	h.instancesMu.Unlock()

	for name, b := range broken {
		switch rested := time.Since(b.until); {
		case rested < h.timing.expire:
		case !h.concerns(name, b):
			h.instancesMu.Lock()
			delete(h.broken, name)
			h.instancesMu.Unlock()
		case rested > min(b.until.Sub(b.since), h.timing.run):
			// as is the role in which this silo runs the instance, or 0 if that belongs elsewhere.
			if as := h.placedHere(name); as != 0 {
				_, _ = h.ownInstance(name, as) // it notes its error
			}
		}
	}

	return broken
}

var errPartial = errors.New("their replicas may be out of reach")

// setPartial notes whether the source lacks variables that are out of reach. The caller holds s.mu.
func (s *operatorInstance) setPartial(partial bool) {
	switch {
	case partial == s.partial:
	case partial:
		s.lacking.Note(errPartial)
	default:
		s.lacking.Note(nil)
	}

	s.partial = partial
}

// unreadableKeys has the keys that a source leaves out, because it cannot read them.
type unreadableKeys struct {
	mu    sync.Mutex
	keys  map[string]error
	since time.Time
}

// note records whether a key could be read. The caller holds the instance's lock, and only note changes keys, so note may
// read keys without u.mu.
func (u *unreadableKeys) note(key string, err error) {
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

// noteSync records the result of a try to subscribe. An operator's own failure does not count: the operator's silo reports
// that.
func (l *link) noteSync(err error) {
	if errors.As(err, new(*wire.OperatorError)) {
		err = nil
	}
	l.failing.Note(err)
}

func (s *scheduler) examine(f *wire.Findings) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, p := range s.processes {
		t := wire.Trouble{Area: wire.AreaProcess, Name: p.name, What: "its runs fail, and are tried again", Next: "Fix its function, or what the cause names"}

		// The one job of a process that Stays is never in p.failing: runContinuously notes its failures in the job.
		if j := p.jobs[""]; j != nil && p.kind.Stays {
			j.failure.Report(f, t)
		}

		for j := range p.failing { // one stands for all: there may be millions
			t.Count, t.Since, t.Cause = len(p.failing), p.failingSince, fmt.Sprint(j.failure.Err())
			if j.key != "" {
				t.Cause = j.key + ": " + t.Cause
			}

			f.Trouble(t)
			break
		}
	}

	for j, began := range s.began {
		if end := began.Add(s.host.timing.run); time.Now().After(end) {
			f.Trouble(wire.Trouble{
				Area: wire.AreaProcess, Name: j.p.name, What: "runs go on after their context has ended, and hold up their keys",
				Next: "Make its function return when its context ends. A restart of the silo ends them", Cause: j.key, Count: 1, Since: end,
			})
		}
	}
}
