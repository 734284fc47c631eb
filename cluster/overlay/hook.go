package overlay

import (
	"bytes"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file injects faults: hooks and partitions. The machine passes each message that it sends or receives through filter.
// A delayed message waits in faults.held until a tick calls release.

// Direction says whether a hook sees a message that leaves or one that arrives.
type Direction uint8

// The directions.
const (
	Outgoing Direction = iota
	Incoming
)

// Hook decides what becomes of a message to or from a peer. It runs inside Step, so it must not call its
// node, and must not change or keep the slices of the message. Hooks run in the order in which they
// were added. Each sees what the one before has rewritten, and their delays and duplicates add up.
type Hook func(d Direction, peer machine.NodeID, m Message) Fault

// Fault is what a hook does to a message. The zero value lets it pass.
type Fault struct {
	Drop       bool
	Delay      time.Duration
	Duplicates int      // further copies, at most 16
	Rewrite    *Message // takes the place of the message; dropped if the wire cannot carry it
}

const (
	maxDuplicates = 16
	maxHeldBytes  = 16 << 20 // of delayed messages; more are dropped
	heldOverhead  = 96
)

type namedHook struct {
	name string
	hook Hook
}

// held is a delayed message, as a packet of its own.
type held struct {
	until     time.Duration
	direction Direction
	peer      Peer
	packet    []byte
}

type faults struct {
	hooks     []namedHook
	cut       []machine.NodeID // the nodes of the partition, sorted
	held      []held           // by time
	heldBytes int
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

func (f *faults) isCut(id machine.NodeID) bool {
	_, is := slices.BinarySearch(f.cut, id)
	return is
}

// filter applies the partition and the hooks to a message of the given incarnation, and returns how many copies pass now.
func (m *Machine) filter(d Direction, peer Peer, incarnation machine.Incarnation, msg *Message) (copies int) {
	f := &m.faults
	if f.isCut(peer.ID) {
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

	h := held{m.now + delay, d, peer, Encode(incarnation, *msg)}
	for range copies {
		if size := len(h.packet) + heldOverhead; f.heldBytes+size <= maxHeldBytes {
			f.heldBytes += size
			f.held = slices.Insert(f.held, sort.Search(len(f.held), func(i int) bool { return f.held[i].until > h.until }), h)
		}
	}

	return 0
}

// release lets the delayed messages go on whose time has come.
func (m *Machine) release() {
	f := &m.faults
	for len(f.held) > 0 && f.held[0].until <= m.now {
		h := f.held[0]
		f.held[0], f.held = held{}, f.held[1:]
		f.heldBytes -= len(h.packet) + heldOverhead

		incarnation, messages, err := Decode(bytes.Clone(h.packet))
		switch {
		case err != nil || f.isCut(h.peer.ID):
		case h.direction == Outgoing:
			m.enqueue(h.peer, &messages[0])
		default:
			m.handle(h.peer, incarnation, &messages[0])
		}
	}
}
