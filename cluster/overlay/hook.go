package overlay

import (
	"bytes"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file injects faults: hooks and partitions. The machine passes each message that it sends or receives through filter. A
// delayed message waits in faults.delayed until a tick calls releaseDelayed.

// Direction tells a hook whether a message is outgoing or incoming.
type Direction uint8

// The directions.
const (
	Outgoing Direction = iota
	Incoming
)

// Hook decides what happens to a message to or from a peer. It runs inside Step, so it must not call its node, and must not
// change or keep the slices of the message. Hooks run in the order in which they were added. Each hook sees the message as
// rewritten by the previous hooks, and their delays and duplicates add up.
type Hook func(d Direction, peer machine.NodeID, m Message) Fault

// Fault is what a hook does to a message. The zero value lets it pass.
type Fault struct {
	Drop       bool
	Delay      time.Duration
	Duplicates int      // further copies, at most 16
	Rewrite    *Message // replaces the message; dropped if it cannot be encoded
}

const (
	maxDuplicates   = 16
	maxDelayedBytes = 16 << 20 // the limit for all delayed messages; further ones are dropped
	delayedOverhead = 96
)

type namedHook struct {
	name string
	hook Hook
}

// delayedMessage is a delayed message, encoded as a packet of its own.
type delayedMessage struct {
	until     time.Duration
	direction Direction
	peer      Peer
	packet    []byte
}

type faults struct {
	hooks        []namedHook
	partitioned  []machine.NodeID // the nodes of the partition, sorted
	delayed      []delayedMessage // sorted by time
	delayedBytes int
}

func (f *faults) setHook(name string, h Hook) {
	i := slices.IndexFunc(f.hooks, func(n namedHook) bool { return n.name == name })
	switch {
	case i >= 0 && h == nil:
		f.hooks = slices.Delete(f.hooks, i, i+1)
	case i >= 0:
		f.hooks[i].hook = h
	case h != nil:
		f.hooks = append(f.hooks, namedHook{name, h})
	}
}

func (f *faults) isPartitioned(id machine.NodeID) bool {
	_, found := slices.BinarySearch(f.partitioned, id)
	return found
}

// filter applies the partition and the hooks to a message of the given incarnation, and returns how many copies pass now.
func (m *Machine) filter(d Direction, peer Peer, incarnation machine.Incarnation, msg *Message) (copies int) {
	f := &m.faults
	if f.isPartitioned(peer.ID) {
		return 0
	}

	copies = 1
	var delay time.Duration
	for _, h := range f.hooks {
		fault := h.hook(d, peer.ID, *msg)
		if fault.Drop {
			return 0
		}

		if fault.Rewrite != nil {
			_, rewritten, err := Decode(Encode(incarnation, *fault.Rewrite))
			if err != nil {
				return 0
			}
			*msg = rewritten[0]
		}

		delay += max(fault.Delay, 0)
		copies += min(max(fault.Duplicates, 0), maxDuplicates)
	}

	if delay == 0 {
		return copies
	}

	h := delayedMessage{m.now + delay, d, peer, Encode(incarnation, *msg)}
	for range copies {
		if size := len(h.packet) + delayedOverhead; f.delayedBytes+size <= maxDelayedBytes {
			f.delayedBytes += size
			f.delayed = slices.Insert(f.delayed, sort.Search(len(f.delayed), func(i int) bool { return f.delayed[i].until > h.until }), h)
		}
	}

	return 0
}

// releaseDelayed passes on the delayed messages that are due.
func (m *Machine) releaseDelayed() {
	f := &m.faults
	for len(f.delayed) > 0 && f.delayed[0].until <= m.now {
		h := f.delayed[0]
		f.delayed[0], f.delayed = delayedMessage{}, f.delayed[1:]
		f.delayedBytes -= len(h.packet) + delayedOverhead

		incarnation, messages, err := Decode(bytes.Clone(h.packet))
		switch {
		case err != nil || f.isPartitioned(h.peer.ID):
		case h.direction == Outgoing:
			m.enqueue(h.peer, &messages[0])
		default:
			m.handle(h.peer, incarnation, &messages[0])
		}
	}
}
