package trial

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/crdt"
)

// surroundings is what a node needs of the simulator or of its process. All calls into a node are made one at a time.
type surroundings interface {
	now() time.Duration
	after(d time.Duration, f func())
	Self() overlay.Peer
	Send(to overlay.Peer, payload []byte) error
	Stats() overlay.Stats
}

// node is one participant of a run, whatever its scenario.
type node interface {
	handle(overlay.Event)
	// over says whether the node has seen that all are complete.
	over() bool
	// start begins the updates.
	start()
	// read returns the figures. Only the final reading has the hash.
	read(final bool) reading
}

// reading is what a node says about itself. Times count from start.
type reading struct {
	Made, Seen      int // changes: its own, and all that it has
	SeenAtComplete  int // when it marked itself complete
	Over            bool
	OverAt          time.Duration // when it saw that all are complete
	LastUpdate      time.Duration
	LastNews        time.Duration
	Entries         int // that it has sent
	SyncBytes       int
	Messages, Bytes int
	Above, Below    int
	Hash            uint64
	Fault           string
}

func newNode(s Setting, index int, wines *Wines, around surroundings) node {
	r := rand.New(rand.NewPCG(s.Seed, uint64(index)))
	// Replica ids are random 63-bit numbers, as costly on the wire as those of stores.
	w := &writer{Setting: s, index: index, actor: crdt.Actor(r.Uint64()>>1 + 1), rand: r, wines: wines}
	switch s.Scenario {
	case "counter":
		return newReplica(&counter, w, around)
	case "set":
		return newReplica(&set, w, around)
	case "ads":
		return newReplica(&ads, w, around)
	default:
		return newReplica(&wine, w, around)
	}
}

// shared is all that nodes synchronise.
type shared[L crdt.Lattice[L]] = *crdt.Pair[L, *roll]

// replica is the node of one scenario.
type replica[L crdt.Lattice[L]] struct {
	scenario *scenario[L]
	w        *writer
	around   surroundings
	state    shared[L]
	machine  *deltasync.Machine[shared[L]]
	update   func(L) L
	started  time.Duration
	figures  reading
}

func newReplica[L crdt.Lattice[L]](sc *scenario[L], w *writer, around surroundings) node {
	r := &replica[L]{scenario: sc, w: w, around: around, state: crdt.NewPair(sc.empty(), &roll{}), update: sc.updates(w)}
	r.machine = deltasync.New(deltasync.Config[shared[L]]{
		Self: around.Self().ID, Incarnation: 1, State: r.state,
		Coder: func() deltasync.Coder[shared[L]] { return sharedCoder[L]{sc.coder()} },
		Mode:  deltasync.Mode(slices.Index(Syncs, w.Sync)),
	})
	var tick func()
	tick = func() {
		around.after(w.Period.Duration(), tick)
		r.step(deltasync.Tick{})
	}
	around.after(r.phase(w.Period), tick)
	return r
}

// phase keeps nodes from acting in step.
func (r *replica[L]) phase(of Seconds) time.Duration {
	return time.Duration(r.w.rand.Int64N(int64(of.Duration())))
}

func (r *replica[L]) elapsed() time.Duration { return r.around.now() - r.started }

func (r *replica[L]) start() {
	r.started = r.around.now()
	left := r.w.updates()
	var next func()
	next = func() {
		before := r.scenario.changes(r.state.First())
		if delta := r.state.ChangeFirst(r.update); !delta.IsEmpty() {
			r.figures.Made += r.scenario.changes(r.state.First()) - before
			r.figures.LastUpdate = r.elapsed()
			r.step(deltasync.Changed[shared[L]]{Delta: delta})
		}
		if left--; left > 0 {
			r.around.after(r.w.Interval.Duration(), next)
			return
		}
		r.mark(finished)
		r.callRoll()
	}
	r.around.after(r.phase(r.w.Interval), next)
}

func (r *replica[L]) over() bool { return r.figures.Over }

func (r *replica[L]) handle(e overlay.Event) {
	switch e := e.(type) {
	case overlay.Up:
		r.step(deltasync.Up{Peer: e.Peer.ID})
	case overlay.Down:
		r.step(deltasync.Down{Peer: e.Peer.ID})
	case overlay.Received:
		r.step(deltasync.Received{From: e.From.ID, Frame: e.Payload})
	}
}

func (r *replica[L]) step(in deltasync.Input) {
	for _, e := range r.machine.Step(r.around.now(), in, nil) {
		switch e := e.(type) {
		case deltasync.Send:
			r.figures.Entries += e.Entries
			r.figures.SyncBytes += len(e.Frame)
			_ = r.around.Send(overlay.Peer{ID: e.To}, e.Frame) // a link that has just ended loses it
		case deltasync.Joined[shared[L]]:
			if !e.Novelty.First().IsEmpty() {
				r.figures.LastNews = r.elapsed()
			}
			if !e.Novelty.Second().IsEmpty() {
				r.callRoll()
			}
		case deltasync.Failed:
			r.figures.Fault = e.Err.Error()
		}
	}
}

// mark says whether the mark is new.
func (r *replica[L]) mark(s stage) bool {
	delta := r.state.ChangeSecond(func(marks *roll) *roll { return marks.mark(r.w.index, s) })
	r.step(deltasync.Changed[shared[L]]{Delta: delta})
	return !delta.IsEmpty()
}

// callRoll draws the conclusions from the marks that the node has.
func (r *replica[L]) callRoll() {
	if r.state.Second().count(finished) == r.w.Nodes && r.mark(complete) {
		r.figures.SeenAtComplete = r.scenario.changes(r.state.First())
	}
	if !r.figures.Over && r.state.Second().count(complete) == r.w.Nodes {
		r.figures.Over, r.figures.OverAt = true, r.elapsed()
	}
}

func (r *replica[L]) read(final bool) reading {
	f := r.figures
	f.Seen, f.Above, f.Below = r.scenario.changes(r.state.First()), r.w.above, r.w.below
	sent := r.around.Stats()
	f.Messages, f.Bytes = sent.Packets, sent.Bytes
	if final {
		f.Hash = r.state.First().Hash()
	}
	return f
}

// sharedCoder writes the length of the marks, the marks, and the batch of the scenario. Marks are no entries.
type sharedCoder[L crdt.Lattice[L]] struct{ data deltasync.Coder[L] }

func (c sharedCoder[L]) Append(b []byte, deltas []shared[L]) ([]byte, int) {
	data, joined := make([]L, len(deltas)), &roll{}
	for i, d := range deltas {
		data[i] = d.First()
		joined.Join(d.Second())
	}
	marks := joined.Append(nil)
	return c.data.Append(append(binary.AppendUvarint(b, uint64(len(marks))), marks...), data)
}

func (c sharedCoder[L]) Decode(b []byte) (shared[L], error) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n > uint64(len(b)-size) {
		return nil, errors.New("the marks of a batch are cut short")
	}
	marks, err := decodeRoll(b[size:][:n])
	if err != nil {
		return nil, err
	}
	data, err := c.data.Decode(b[size:][n:])
	if err != nil {
		return nil, err
	}
	return crdt.NewPair(data, marks), nil
}
