package host

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A store goes back in time if its silo starts from an old copy of the directory. Writes outside of blocks leave no trace in
// the ledger, so the ledger cannot tell. Therefore a store counts its fsyncs, writes the count in the same batch, and keeps
// the last count of each incarnation. An incarnation with a count is a Progress, and names one state of the store for good.
// Session tokens (as stamps) and devices carry such names. When one comes back, lost says whether the store no longer has
// that state.

// Progress names a state of a store. Run is an incarnation, and Position the count of its fsyncs.
type Progress struct{ Store, Run, Position uint64 }

const (
	// stampBits are the low bits of a stamp's number. The others are a position.
	stampBits = 24
	// firstPosition is that of a new incarnation. The stamps of earlier releases have smaller numbers.
	firstPosition = 1 << 24
	// keptIncarnations is how many incarnations a store remembers.
	keptIncarnations = 1024
)

// A key between these has an incarnation, and its value is the last position.
var incarnationsFrom, incarnationsTo = []byte{0, 'p'}, []byte{0, 'q'}

func incarnationKey(incarnation uint64) []byte {
	return binary.BigEndian.AppendUint64(slices.Clip(incarnationsFrom), incarnation)
}

// progress is how far each incarnation of this store has come. Only the goroutine that commits advances it.
type progress struct {
	cfg   *Config
	queue *queue

	earlier  []Progress // oldest first
	key      []byte     // of this incarnation
	position atomic.Uint64
	received atomic.Int64 // novelties of other replicas that are shown, and wait for the disk
}

// beginIncarnation reads the earlier incarnations into p, and adds one.
func (s *store) beginIncarnation(p *progress, incarnation uint64) error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: incarnationsFrom, UpperBound: incarnationsTo})
	if err == nil {
		for ok := it.First(); ok; ok = it.Next() {
			if key, value := it.Key()[len(incarnationsFrom):], it.Value(); len(key) == 8 && len(value) == 8 {
				p.earlier = append(p.earlier, Progress{Run: binary.BigEndian.Uint64(key), Position: binary.BigEndian.Uint64(value)})
			}
		}
		err = it.Close()
	}
	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read how far it has come", Err: err}
	}
	b := s.db.NewBatch()
	for ; len(p.earlier) > keptIncarnations; p.earlier = p.earlier[1:] {
		_ = b.Delete(incarnationKey(p.earlier[0].Run), nil)
	}
	p.key = incarnationKey(incarnation)
	p.position.Store(firstPosition - 1)
	return s.sync(p, b)
}

// sync makes a batch durable, with the next position. One goroutine calls it at a time.
func (s *store) sync(p *progress, b *pebble.Batch) error {
	var value [8]byte
	binary.BigEndian.PutUint64(value[:], p.position.Load()+1)
	_ = b.Set(p.key, value[:], nil)
	err := s.commit(b, pebble.Sync)
	if err == nil {
		p.position.Add(1)
	}
	return err
}

// Progress names what is durable here.
func (h *Host) Progress() Progress { return h.progress.now() }

// now names what is durable here.
func (pr *progress) now() Progress {
	return Progress{uint64(nodeOf(pr.cfg.Self)), pr.cfg.Incarnation, pr.position.Load()}
}

// noteReceived counts a novelty of another replica that is joined, and waits for the disk.
func (pr *progress) noteReceived() { pr.received.Add(1) }

// noteLogged notes that one of them is durable.
func (pr *progress) noteLogged() { pr.received.Add(-1) }

// shown returns a Progress that includes all that this replica has shown so far, except for changes of the ledger. Novelties
// of other replicas are shown before they are durable, so it waits for those.
func (pr *progress) shown(ctx context.Context) (_ Progress, err error) {
	if pr.received.Load() > 0 {
		// Those novelties are in the bulk list, and their batches are synced. So the marker needs no fsync of its own.
		e := &entry{done: make(chan error, 1), bulk: true, noSync: true}
		if err = pr.queue.put(e, false); err == nil {
			err = pr.queue.wait(ctx, e)
		}
	}
	return pr.now(), err
}

// withShown adds what shown returns to a reply that has a part of a state for devices.
func (pr *progress) withShown(ctx context.Context, r reply) (reply, error) {
	p, err := pr.shown(ctx)
	r.stamps = []wire.Stamp{p.stamp()}
	return r, err
}

func (p Progress) stamp() wire.Stamp {
	return wire.Stamp{Silo: p.Store, Run: p.Run, Number: p.Position << stampBits}
}

func progressOf(s wire.Stamp) Progress { return Progress{s.Silo, s.Run, s.Number >> stampBits} }

// lost says whether a stamp is of this store, and of a state that it has lost. That is so if the stamp is beyond the last
// count of its incarnation. It is also so if the store does not know that incarnation, unless it is older than all
// keptIncarnations that the store remembers.
func (pr *progress) lost(s wire.Stamp) bool {
	p, now, earlier := progressOf(s), pr.now(), pr.earlier
	switch at := slices.IndexFunc(earlier, func(old Progress) bool { return old.Run == p.Run }); {
	// The stamp is of another store, of an earlier release, or of this incarnation, which cannot have gone back.
	case p.Store != now.Store || p.Position < firstPosition || p.Run == now.Run:
		return false
	case at >= 0:
		return p.Position > earlier[at].Position
	}
	return len(earlier) < keptIncarnations || p.Run > earlier[0].Run
}

// Lost asks a store whether it has gone back to before a state. One that was removed has not, and one of an earlier release
// cannot tell.
func (h *Host) Lost(ctx context.Context, p Progress) (bool, error) {
	if p.Store == uint64(nodeOf(h.cfg.Self)) {
		return h.progress.lost(p.stamp()), nil
	}
	for _, m := range h.cfg.Views.Current().Members {
		if uint64(nodeOf(m.ID)) != p.Store || !m.Keeps() && !h.cfg.hasData(m) {
			continue
		}
		answer, err := h.remote.ask(ctx, m.ID, request{op: opLost, demands: demands{stamps: []wire.Stamp{p.stamp()}}}.append(nil))
		if err != nil && !answered(err) {
			return false, fmt.Errorf("silo %s does not say how far it has come: %w", m.Addr, err)
		}
		return answer.more, nil
	}
	return false, nil
}

// noteProgress notes how far a source had come when it made a reply.
func (in *Interests) noteProgress(r reply) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, s := range r.stamps {
		if p, had := progressOf(s), in.progress[s.Silo]; p.Run > had.Run || p.Run == had.Run && p.Position > had.Position {
			in.progress[s.Silo] = p
		}
	}
}

// Progress returns a Progress for each source of these variables. Those states include all that the sources have passed on
// of the variables so far. The exception is changes of the ledger, if the variable is on all silos.
func (in *Interests) Progress(ctx context.Context, ids iter.Seq[wire.ID]) (all []Progress, err error) {
	local := false
	add := func(p Progress) {
		if p.Store != 0 && !slices.Contains(all, p) {
			all = append(all, p)
		}
	}
	in.mu.Lock()
	for id := range ids {
		switch i := in.of.Get(id); {
		case i == nil: // it has just ended, and any source may have had it
			local = true
			for _, p := range in.progress {
				add(p)
			}
		case i.source.silo == in.host.cfg.Self:
			local = true
		default:
			add(in.progress[uint64(nodeOf(i.source.silo))])
		}
	}
	in.mu.Unlock()
	if !local {
		return all, nil
	}
	own, err := in.host.progress.shown(ctx)
	return append([]Progress{own}, all...), err
}
