package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file implements the lifecycle of a simulated node. The test adds, crashes, restarts and pauses it through Sim. Each start
// calls the node's Boot with a new Env, through which that incarnation sends, sets timers and writes to its Disk. Timers and
// completed writes carry the incarnation, so Sim.run drops them after a crash.

// Handler is one incarnation of a node.
type Handler[M any] interface {
	// Receive handles a message that arrived. The sender may keep a reference to m, and m may arrive again: it must not be
	// changed.
	Receive(from machine.NodeID, m M)
}

// HandlerFunc is a Handler that is a function.
type HandlerFunc[M any] func(from machine.NodeID, m M)

// Receive calls f.
func (f HandlerFunc[M]) Receive(from machine.NodeID, m M) { f(from, m) }

// Boot starts a node: it reads the records that env.Disk still holds, sets timers, and returns the handler for messages. It must
// not access anything that the node's previous incarnation had in memory.
type Boot[M any] func(env *Env[M]) Handler[M]

type node[M any] struct {
	id          machine.NodeID
	boot        Boot[M]
	handler     Handler[M]
	incarnation machine.Incarnation
	up, paused  bool
	deferred    []event[M] // the events that became due while the node was paused
	disk        *Disk
	diskNumber  int // how many disks the node has had
	skew        time.Duration
}

// Env is the environment of one incarnation of a node. After the incarnation has ended, its methods may still be called, but have
// no effect.
type Env[M any] struct {
	sim         *Sim[M]
	node        *node[M]
	incarnation machine.Incarnation
}

// ID is the node's id.
func (e *Env[M]) ID() machine.NodeID { return e.node.id }

// Incarnation identifies this start of the node; each restart has a greater one.
func (e *Env[M]) Incarnation() machine.Incarnation { return e.incarnation }

// DiskNumber counts the disks that the node has had, from 1: it changes exactly when a crash lost the disk. A protocol that
// generates replica ids (actors) uses (ID, DiskNumber) as the store id.
func (e *Env[M]) DiskNumber() int { return e.node.diskNumber }

// Now is the node's own clock.
func (e *Env[M]) Now() time.Duration { return e.sim.now + e.node.skew }

// Rand is the source of all randomness.
func (e *Env[M]) Rand() *rand.Rand { return e.sim.randOf(e.node.id) }

// Disk returns the node's storage, which survives a crash.
func (e *Env[M]) Disk() *Disk { return e.node.disk }

// Live reports whether this incarnation is still running.
func (e *Env[M]) Live() bool { return e.node.up && e.node.incarnation == e.incarnation }

// Send sends m, which must not be modified afterwards. It panics if the destination node is unknown.
func (e *Env[M]) Send(to machine.NodeID, m M) {
	if e.Live() {
		e.sim.send(e.node.id, to, m)
	}
}

// After calls f after d, unless the incarnation has ended by then.
func (e *Env[M]) After(d time.Duration, f func()) {
	e.sim.schedule(event[M]{at: e.sim.now + max(d, 0), node: e.node, incarnation: e.incarnation, fn: f})
}

// Every calls f after d and then again every d, until the incarnation ends.
func (e *Env[M]) Every(d time.Duration, f func()) {
	if d <= 0 {
		panic("sim: Every needs a positive period")
	}

	e.After(d, func() {
		f()
		e.Every(d, f)
	})
}

// Append appends a record to the disk and calls done when it is durable; done may be nil. Records become durable in the order in
// which they were appended. A crash before done is called may either lose the record or keep it, and in both cases done is never
// called. The record must not be modified afterwards.
func (e *Env[M]) Append(record any, done func()) {
	if !e.Live() {
		return
	}

	s := e.sim
	d := e.node.disk
	d.pending = append(d.pending, pendingAppend{record, done})

	// An append completes after its own delay, but not before an earlier one.
	d.busyUntil = max(d.busyUntil, s.now) // an append need not wait for the previous one to start, because syncs are grouped
	d.busyUntil = max(d.busyUntil, s.now+randomBetween(e.Rand(), s.cfg.MinSync, s.cfg.MaxSync))
	s.schedule(event[M]{at: d.busyUntil, node: e.node, incarnation: e.incarnation, fn: func() {
		if d != e.node.disk || len(d.pending) == 0 {
			return
		}

		first := d.pending[0] // each completion takes the oldest append, so that a pause does not reorder them
		d.pending = d.pending[1:]
		d.records = append(d.records, first.record)

		if first.done != nil {
			first.done()
		}
	}})
}

// Notef writes a line into the trace.
func (e *Env[M]) Notef(format string, args ...any) {
	e.sim.trace.add(traceEntry[M]{at: e.sim.now, action: "note", to: e.node.id, text: fmt.Sprintf(format, args...)})
}

// Disk is an append-only sequence of records.
type Disk struct {
	records   []any
	pending   []pendingAppend
	busyUntil time.Duration
}

// pendingAppend is a record that is not durable yet.
type pendingAppend struct {
	record any
	done   func()
}

// Records returns the durable records, in order. The caller must not modify the result.
func (d *Disk) Records() []any { return d.records }

// Replace atomically and durably replaces the disk's content with records, as a snapshot does. Appends that are in progress are
// added after these records.
func (d *Disk) Replace(records ...any) { d.records = records }

// AddNode adds a node and boots it. It panics when the id is taken or zero.
func (s *Sim[M]) AddNode(id machine.NodeID, boot Boot[M]) {
	if id == 0 || s.nodes[id] != nil {
		panic(fmt.Sprintf("sim: node id %v is zero or taken", id))
	}

	s.nodes[id] = &node[M]{id: id, boot: boot, disk: &Disk{}, diskNumber: 1}
	s.order = append(s.order, id)
	s.Restart(id)
}

// Up reports whether the node is running. A paused node counts as running.
func (s *Sim[M]) Up(id machine.NodeID) bool { return s.node(id).up }

// Incarnation is the node's current or last incarnation.
func (s *Sim[M]) Incarnation(id machine.NodeID) machine.Incarnation { return s.node(id).incarnation }

// Disk returns the disk of a node, even if the node is down.
func (s *Sim[M]) Disk(id machine.NodeID) *Disk { return s.node(id).disk }

// Crash ends the node's incarnation and keeps its disk. A random prefix of the appends in progress survives.
func (s *Sim[M]) Crash(id machine.NodeID) {
	n := s.node(id)
	if !n.up {
		return
	}

	n.up = false
	n.paused = false
	n.deferred = nil
	n.handler = nil
	survivorCount := s.randOf(id).IntN(len(n.disk.pending) + 1)
	records := n.disk.records
	for _, p := range n.disk.pending[:survivorCount] {
		records = append(records, p.record)
	}

	// The new Disk has no pending appends. Their completions belong to the old incarnation, and are dropped.
	n.disk = &Disk{records: records}
	s.trace.add(traceEntry[M]{at: s.now, action: "crash", to: id})
}

// Wipe ends the node's incarnation and loses its disk.
func (s *Sim[M]) Wipe(id machine.NodeID) {
	s.Crash(id)
	n := s.node(id)
	n.disk = &Disk{}
	n.diskNumber++
	s.trace.add(traceEntry[M]{at: s.now, action: "wipe", to: id})
}

// Restart boots a node that is down, as a new incarnation with its current disk. It does nothing if the node is up.
func (s *Sim[M]) Restart(id machine.NodeID) {
	n := s.node(id)
	if n.up {
		return
	}

	n.incarnation++
	n.up = true
	s.trace.add(traceEntry[M]{at: s.now, action: "start", to: id, text: n.incarnation.String()})
	n.handler = n.boot(&Env[M]{sim: s, node: n, incarnation: n.incarnation})
}

// Pause stops a node without its noticing: messages, timers and completed writes wait until Resume.
func (s *Sim[M]) Pause(id machine.NodeID) {
	if n := s.node(id); n.up && !n.paused {
		n.paused = true
		s.trace.add(traceEntry[M]{at: s.now, action: "pause", to: id})
	}
}

// Resume lets a paused node continue. The events that have waited run in their original order.
func (s *Sim[M]) Resume(id machine.NodeID) {
	n := s.node(id)
	if !n.paused {
		return
	}

	n.paused = false
	s.trace.add(traceEntry[M]{at: s.now, action: "resume", to: id})

	for _, e := range n.deferred {
		e.at = s.now
		s.events.push(e)
	}

	n.deferred = nil
}

// SkewClock sets by how much the node's clock differs from the simulation's.
func (s *Sim[M]) SkewClock(id machine.NodeID, skew time.Duration) { s.node(id).skew = skew }

func (s *Sim[M]) node(id machine.NodeID) *node[M] {
	n := s.nodes[id]
	if n == nil {
		panic(fmt.Sprintf("sim: no node %v", id))
	}
	return n
}
