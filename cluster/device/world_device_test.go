package device

import (
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The devices of a world, with their disks and their connections.

type simDevice struct {
	*Machine
	name    string
	skew    int64
	blind   bool // it holds nothing
	disk    map[string][]byte
	relaxed [][]Record // written, and not durable
	drafts  []draft
	session *simSession

	received bool      // of a peer, since it was last in sync with a silo
	watcher  wire.Tail // keeps copy equal to what the device shows
	copy     wire.Object

	answered, settled ids // whose answers it has heard, and has heard before its last sync
}

type draft struct {
	Record
	id    int
	rest  []Record // of a group
	group ids
}

// simWire is one direction of a connection between peers.
type simWire struct {
	id       PeerID
	from, to *simDevice
	queue    [][]byte
}

func (w *world) add(d *simDevice) {
	d.name, w.devices = string(rune('A'+len(w.devices))), append(w.devices, d)
}

func (w *world) skew() int64 {
	if w.mutated.restores {
		return 0 // a store cannot tell that a write was from the future when a peer or a copy pushed it
	}
	return int64(pick(w.r, []time.Duration{0, 0, time.Second, -time.Hour, time.Hour, -9000 * 24 * time.Hour, 9000 * 24 * time.Hour}))
}

func (w *world) open(d *simDevice) {
	kind := func(name string) wire.Kind { return wire.NewVariable(name, wire.VariableKind{Lattice: w.lattice}) }
	d.Machine = New(Config{
		Kinds: map[string]wire.Kind{w.id.Kind(): kind(w.id.Kind()), "single": kind("single")},
		Now:   func() int64 { return w.now + d.skew }, Steady: func() int64 { return w.now },
		Random: w.r.Uint64, Keep: 1 << 62, MaxPending: 1 << 20, Peers: w.peers, faults: w.mutated.faults,
		MaxAcknowledged: map[bool]int{false: 1 << 20, true: 400}[w.mutated.keepsLittle],
		Trees:           !w.mutated.noTrees && !(w.mutated.mesh == 4 && d.name == "D" && w.copies),
	})

	for _, key := range slices.Sorted(maps.Keys(d.disk)) {
		ok(d.Load(key, d.disk[key]))
	}

	d.Start()
	w.act(d)
}

// act does what a device's machine asks for.
func (w *world) act(d *simDevice) {
	effects := d.Take()
	if len(effects.Records) > 0 {
		d.relaxed = append(d.relaxed, effects.Records)
	}

	for _, s := range effects.Sends {
		if h := s.Message.HandIn; h != nil {
			for _, c := range h.Changes {
				id, _ := untrace(c.Op)
				w.require(d.settled&id == 0 || w.peers, "%s pushes %b again, whose answer it has had", d.name, id)
			}
		}

		if d == w.oldPeer {
			s.Message.Can = 0
		}

		b := s.Message.Append(nil)
		if s.To == Silo {
			d.session.up = append(d.session.up, b)
		}

		for _, l := range w.wires {
			if l.from == d && l.id == s.To {
				w.require(s.Message.Group == nil || l.to != w.oldPeer, "%s sends a group to an earlier build", d.name)
				l.queue = append(l.queue, b)
			}
		}
	}
}

func write(disk map[string][]byte, batches ...[]Record) {
	for _, r := range slices.Concat(batches...) {
		disk[r.Key] = r.Value
		if r.Value == nil {
			delete(disk, r.Key)
		}
	}
}

// sync makes all records of a device durable, and tells it.
func (w *world) sync(d *simDevice) {
	write(d.disk, d.relaxed...)
	for _, c := range d.drafts {
		write(d.disk, []Record{c.Record}, c.rest)
		w.acknowledged |= 1<<c.id | c.group
	}

	d.Stored(len(d.drafts))
	d.relaxed = nil
	d.drafts = nil
	d.settled = d.answered
	w.act(d)
}

// survivor is what a crash leaves of a device's disk.
func (w *world) survivor(d *simDevice) map[string][]byte {
	disk := maps.Clone(d.disk)
	kept := w.r.IntN(len(d.relaxed) + 1)
	write(disk, d.relaxed[:kept]...)

	if kept == len(d.relaxed) && w.r.IntN(2) == 0 {
		for _, c := range d.drafts {
			write(disk, []Record{c.Record}, c.rest)
		}
	}

	return disk
}

func (w *world) restart(d *simDevice) {
	w.disconnect(d)
	for _, other := range w.devices {
		w.disconnectPair(d, other)
	}

	d.disk = w.survivor(d)
	d.relaxed = nil
	d.drafts = nil
	d.answered = d.settled
	d.received = d.received || w.peers // what it has heard may be on its disk again
	w.open(d)
}

func (w *world) connect(d *simDevice) {
	if d.session != nil {
		return
	}

	s := &simSession{device: d, replica: pick(w.r, w.replicas[:]), mark: w.mark, old: w.oldSilo}
	if err := w.sendHello(d, pick(w.r, []int{400, 1 << 20})+map[bool]int{true: 600}[w.mutated.groups]); err != nil {
		w.require(w.lostEpoch != 0, "%s: %v", d.name, err)
		w.act(d)
		if w.r.IntN(3) > 0 {
			w.resubmit(d)
		}

		return
	}

	s.fed = len(w.steps)
	if s.fed > 0 {
		s.step = w.steps[s.fed-1]
	}

	d.session, w.sessions = s, append(w.sessions, s)
	w.act(d)
}

// disconnect ends a session. A push that has reached the silo may still reach the ledger.
func (w *world) disconnect(d *simDevice) {
	if s := d.session; s != nil {
		s.ended = true
		s.up = nil
		s.fetches = nil
		s.held = nil
		d.session = nil
		d.Disconnect()
		w.act(d)
	}
}

func (w *world) connectPair(a, b *simDevice) {
	if a == b || slices.ContainsFunc(w.wires, func(l *simWire) bool { return l.from == a && l.to == b }) {
		return
	}

	w.met++
	w.wires = append(w.wires, &simWire{id: w.met, from: a, to: b}, &simWire{id: w.met, from: b, to: a})

	for _, d := range []*simDevice{a, b} {
		d.Meet(w.met)
		w.act(d)
	}
}

func (w *world) disconnectPair(a, b *simDevice) {
	w.wires = slices.DeleteFunc(w.wires, func(l *simWire) bool {
		between := l.from == a && l.to == b || l.from == b && l.to == a
		if between {
			l.from.Part(l.id)
		}
		return between
	})
}
