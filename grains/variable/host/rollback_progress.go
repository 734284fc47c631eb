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

// A store is rolled back if its silo starts from an outdated copy of the directory. Writes outside of transactions leave no trace
// in the ledger, so the ledger cannot detect that. A store therefore counts its fsyncs, writes the count in the same batch, and
// keeps the last count of each incarnation. An incarnation and a count of fsyncs form a
// Progress, which permanently identifies one state of the store. Devices and the entries of session tokens (stamps) carry such identifiers.
// When one is presented again, hasLost reports whether the store no longer has that state.

// Progress identifies a state of a store. Run is an incarnation, and Position the count of its fsyncs.
type Progress struct{ Store, Run, Position uint64 }

const (
	// stampBits is the number of low bits of a stamp's number that count the stamps issued between two fsyncs. The remaining bits
	// hold the count of fsyncs.
	stampBits = 24
	// firstSyncCount is the count of fsyncs with which a new incarnation starts. The stamps of earlier releases have smaller numbers.
	firstSyncCount = 1 << 24
	// maxIncarnations is how many incarnations a store remembers.
	maxIncarnations = 1024
)

// Each key in this range holds an incarnation, and its value is that incarnation's last count of fsyncs.
var incarnationsFrom, incarnationsTo = []byte{0, 'p'}, []byte{0, 'q'}

func incarnationKey(incarnation uint64) []byte {
	return binary.BigEndian.AppendUint64(slices.Clip(incarnationsFrom), incarnation)
}

// progress tracks the count of fsyncs of each incarnation of this store. Only the committer advances it.
type progress struct {
	cfg   *Config
	queue *queue

	earlier   []Progress // oldest first
	key       []byte     // the store key of this incarnation
	syncCount atomic.Uint64
	received  atomic.Int64 // the number of changes from other replicas that are visible, but not durable yet
}

// beginIncarnation reads the earlier incarnations into p, and adds a new one.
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
		return &StoreError{Dir: s.dir, What: "cannot read the positions of its earlier incarnations", Err: err}
	}

	b := s.db.NewBatch()
	for ; len(p.earlier) > maxIncarnations; p.earlier = p.earlier[1:] {
		_ = b.Delete(incarnationKey(p.earlier[0].Run), nil)
	}

	p.key = incarnationKey(incarnation)
	p.syncCount.Store(firstSyncCount - 1)
	return s.sync(p, b)
}

// sync commits a batch durably, together with the next count of fsyncs. Only one goroutine calls it at a time.
func (s *store) sync(p *progress, b *pebble.Batch) error {
	var value [8]byte
	binary.BigEndian.PutUint64(value[:], p.syncCount.Load()+1)
	_ = b.Set(p.key, value[:], nil)
	err := s.commit(b, pebble.Sync)
	if err == nil {
		p.syncCount.Add(1)
	}

	return err
}

// Progress identifies the state that is durable here.
func (h *Host) Progress() Progress { return h.progress.now() }

// now identifies the state that is durable here.
func (pr *progress) now() Progress {
	return Progress{uint64(nodeOf(pr.cfg.Self)), pr.cfg.Incarnation, pr.syncCount.Load()}
}

// noteReceived counts a change from another replica that is joined, but not durable yet.
func (pr *progress) noteReceived() { pr.received.Add(1) }

// noteLogged records that such a change has become durable.
func (pr *progress) noteLogged() { pr.received.Add(-1) }

// awaitVisible returns a Progress that includes everything that has been visible at this replica so far, except for changes of
// the ledger. Changes from other replicas are visible before they are durable, so it waits for them.
func (pr *progress) awaitVisible(ctx context.Context) (_ Progress, err error) {
	if pr.received.Load() > 0 {
		// Those changes are in the queue's bulk list, and their batches are synced. So this empty entry, a barrier, needs no fsync of
		// its own.
		e := &entry{done: make(chan error, 1), bulk: true, noSync: true}
		err = pr.queue.put(e, false)
		if err == nil {
			err = pr.queue.wait(ctx, e)
		}
	}

	return pr.now(), err
}

// withProgress adds the result of awaitVisible to a reply that carries part of a state for devices.
func (pr *progress) withProgress(ctx context.Context, r reply) (reply, error) {
	p, err := pr.awaitVisible(ctx)
	r.stamps = []wire.Stamp{p.stamp()}
	return r, err
}

func (p Progress) stamp() wire.Stamp {
	return wire.Stamp{Silo: p.Store, Run: p.Run, Number: p.Position << stampBits}
}

func progressOf(s wire.Stamp) Progress { return Progress{s.Silo, s.Run, s.Number >> stampBits} }

// hasLost reports whether a stamp refers to a state of this store that the store has lost. That is the case if the stamp is
// beyond the last count of its incarnation. It is also the case if the store does not know that incarnation, unless the
// incarnation is older than all of the maxIncarnations incarnations that the store remembers.
func (pr *progress) hasLost(s wire.Stamp) bool {
	p := progressOf(s)
	now := pr.now()
	earlier := pr.earlier
	switch index := slices.IndexFunc(earlier, func(old Progress) bool { return old.Run == p.Run }); {
	// The stamp is from another store, from an earlier release, or from this incarnation, which cannot have been rolled back.
	case p.Store != now.Store || p.Position < firstSyncCount || p.Run == now.Run:
		return false
	case index >= 0:
		return p.Position > earlier[index].Position
	}

	return len(earlier) < maxIncarnations || p.Run > earlier[0].Run
}

// Lost asks a store whether it was rolled back to before the state p. The result is false for a store that was removed, and for a
// store of an earlier release, which cannot tell.
func (h *Host) Lost(ctx context.Context, p Progress) (bool, error) {
	if p.Store == uint64(nodeOf(h.cfg.Self)) {
		return h.progress.hasLost(p.stamp()), nil
	}

	for _, m := range h.cfg.Views.Current().Members {
		// Keeps reports whether the view places variables on the member.
		if uint64(nodeOf(m.ID)) != p.Store || !m.Keeps() && !h.cfg.hasData(m) {
			continue
		}

		answer, err := h.remote.ask(ctx, m.ID, request{op: opLost, guarantees: guarantees{stamps: []wire.Stamp{p.stamp()}}}.append(nil))
		if err != nil && !isErrorReply(err) {
			return false, fmt.Errorf("silo %s does not report its progress: %w", m.Addr, err)
		}

		return answer.more, nil
	}

	return false, nil
}

// noteProgress records the Progress that a source (the replica that serves an interest: see interest.go) has reported in a reply.
func (in *Interests) noteProgress(r reply) {
	in.mu.Lock()
	defer in.mu.Unlock()

	for _, s := range r.stamps {
		if p, known := progressOf(s), in.progress[s.Silo]; p.Run > known.Run || p.Run == known.Run && p.Position > known.Position {
			in.progress[s.Silo] = p
		}
	}
}

// Progress returns a Progress for each source of these variables. Those states include all changes to the variables that the
// sources have sent so far. The exception is changes of the ledger, if the variable is on all silos.
func (in *Interests) Progress(ctx context.Context, ids iter.Seq[wire.ID]) (all []Progress, err error) {
	local := false
	add := func(p Progress) {
		if p.Store != 0 && !slices.Contains(all, p) {
			all = append(all, p)
		}
	}

	in.mu.Lock()
	for id := range ids {
		switch i := in.byID.Get(id); {
		case i == nil: // the interest has just ended, and may have had any source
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

	own, err := in.host.progress.awaitVisible(ctx)
	return append([]Progress{own}, all...), err
}
