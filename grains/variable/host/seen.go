package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ledger and each store name their changes by counters. One that goes back in time uses those names again, and a replica
// that has the first change drops the second. So a store notes how far the sources of its variables had come, in the batches
// that write the variables. Hosts add these notes to their messages, because changes also arrive by way of other replicas.
// Only durable states are named, so a power cut loses nothing that a note names.

// Seen says on which states of the ledger and of the stores the variables of one store depend.
//
//pb:options append=Append decode=DecodeSeen
type Seen struct {
	// Era and Position are those of the last entry of the ledger that has changed a variable.
	Era      uint64      `pb:"1,fixed"`
	Position uint64      `pb:"2"`
	Writes   []LastWrite `pb:"3"`
}

// LastWrite is the Progress of a store after its last write outside of blocks.
type LastWrite struct {
	Store    uint64 `pb:"1,fixed"`
	Run      uint64 `pb:"2,fixed"`
	Position uint64 `pb:"3"`
	// These two are the LastWrite with which that run has begun.
	RunBefore      uint64 `pb:"4,fixed"`
	PositionBefore uint64 `pb:"5"`
}

// after says whether w is later than another of its store.
func (w LastWrite) after(other LastWrite) bool {
	return cmp.Or(cmp.Compare(w.Run, other.Run), cmp.Compare(w.Position, other.Position)) > 0
}

// passesOver says that w's run began without an earlier write of its store. So w may have that write's name.
func (w LastWrite) passesOver(earlier LastWrite) bool {
	return earlier.Run < w.Run && earlier.after(LastWrite{Run: w.RunBefore, Position: w.PositionBefore})
}

func (s Seen) of(store uint64) LastWrite {
	if i := slices.IndexFunc(s.Writes, func(w LastWrite) bool { return w.Store == store }); i >= 0 {
		return s.Writes[i]
	}
	return LastWrite{Store: store}
}

// Lacks says that s, which is of the store id, lacks a write of that store which other has, and has made none since.
func (s Seen) Lacks(id view.SiloID, other Seen) bool {
	store := uint64(nodeOf(id))
	return other.of(store).after(s.of(store))
}

// Repeats says that s, which is of the store id, has written after it had lost a write which other has.
func (s Seen) Repeats(id view.SiloID, other Seen) bool {
	store := uint64(nodeOf(id))
	return s.of(store).passesOver(other.of(store))
}

// Outdated says that s has a write whose store has lost it, and that other has a later write of that store.
func (s Seen) Outdated(other Seen) bool {
	return slices.ContainsFunc(s.Writes, func(w LastWrite) bool { return other.of(w.Store).passesOver(w) })
}

var seenKey = []byte{0, 's'}

const (
	// seenField has a Seen in each kind of message between hosts. Earlier releases skip it.
	seenField = 100
	// retellTime is how often a silo is told all of a Seen, because messages may be lost.
	retellTime = time.Second
)

// notes is the Seen of a host. It does not change before the host is trusted.
type notes struct {
	trusted chan struct{} // closed by Trust
	stored  uint64        // the version on disk; of the goroutine that commits

	mu       sync.Mutex
	now      Seen
	version  uint64            // grows with each change
	versions map[uint64]uint64 // of the last change, by store
}

// seen reads the Seen that is stored.
func (s *store) seen() (all Seen, _ error) {
	b, closer, err := s.db.Get(seenKey)
	if err == nil {
		defer closer.Close()
		all, err = DecodeSeen(b)
	}
	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		return all, &StoreError{Dir: s.dir, What: "cannot read on what its variables depend", Err: err}
	}
	return all, nil
}

// take keeps a write unless a later one of its store is known. The caller holds mu.
func (n *notes) take(w LastWrite) {
	if !w.after(n.now.of(w.Store)) {
		return
	}
	n.now.Writes = append(slices.DeleteFunc(n.now.Writes, func(old LastWrite) bool { return old.Store == w.Store }), w)
	n.version++
	n.versions[w.Store] = n.version
}

// takeEntry is take for the ledger.
func (n *notes) takeEntry(era, position uint64) {
	if position > n.now.Position {
		n.now.Era, n.now.Position = era, position
		n.version++
	}
}

// Seen returns on what the variables here depend.
func (h *Host) Seen() Seen {
	h.notes.mu.Lock()
	defer h.notes.mu.Unlock()
	s := h.notes.now
	s.Writes = slices.Clone(s.Writes)
	return s
}

// Trust lets a host with Config.OnTrial exchange variables with other silos. Call it once.
func (h *Host) Trust() {
	h.notes.mu.Lock()
	defer h.notes.mu.Unlock()
	h.notes.now.Writes = slices.DeleteFunc(h.notes.now.Writes, func(w LastWrite) bool { return !h.remembers(w.Store) })
	close(h.notes.trusted)
}

// IsTrusted is false until a host with Config.OnTrial is told to Trust.
func (h *Host) IsTrusted() bool {
	select {
	case <-h.notes.trusted:
		return true
	default:
		return false
	}
}

// remembers says whether a store is this one, or the membership still lists it.
func (h *Host) remembers(store uint64) bool {
	v := h.cfg.Views.Current()
	return v == nil || store == uint64(nodeOf(h.cfg.Self)) || slices.ContainsFunc(v.Members, func(m view.Member) bool { return uint64(nodeOf(m.ID)) == store })
}

// SeeEntry notes an entry of the ledger, before its changes are given to ApplyAt.
func (h *Host) SeeEntry(era, position uint64) {
	if h.IsTrusted() {
		h.notes.mu.Lock()
		defer h.notes.mu.Unlock()
		h.notes.takeEntry(era, position)
	}
}

// note adds the Seen to a batch, unless that is stored. A batch with writes of this store must be synced next, and then
// durable must be called.
func (h *Host) note(b *pebble.Batch, writes bool) (durable func()) {
	n := &h.notes
	n.mu.Lock()
	defer n.mu.Unlock()
	if !writes {
		if n.stored != n.version {
			n.stored = n.version
			_ = b.Set(seenKey, n.now.Append(nil), nil) // a batch in memory cannot fail
		}
		return func() {}
	}
	at := h.Progress()
	own := n.now.of(at.Store)
	if own.Run != at.Run {
		own.RunBefore, own.PositionBefore = own.Run, own.Position
	}
	own.Run, own.Position = at.Run, at.Position+1
	next := n.now
	next.Writes = append(slices.DeleteFunc(slices.Clone(next.Writes), func(w LastWrite) bool { return w.Store == at.Store }), own)
	_ = b.Set(seenKey, next.Append(nil), nil)
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.take(own)
	}
}

// withSeen returns a message with what the Seen has gained after a version, and the present version. Version 0 stands for all.
func (h *Host) withSeen(message []byte, after uint64) (_ []byte, version uint64) {
	n := &h.notes
	n.mu.Lock()
	news := Seen{Era: n.now.Era, Position: n.now.Position}
	for _, w := range n.now.Writes {
		if after == 0 || n.versions[w.Store] > after {
			news.Writes = append(news.Writes, w)
		}
	}
	version = n.version
	n.mu.Unlock()
	if after != 0 && after == version {
		return message, version
	}
	return wire.AppendElement(slices.Clip(message), seenField, news, func(b []byte, s Seen) []byte { return s.Append(b) }), version
}

// errOnTrial refuses the requests of others while a silo starts.
var errOnTrial = fmt.Errorf("the silo has yet to compare its directory with those of the others: %w", wire.ErrNotExecuted)

// takeSeen takes the Seen of a message, and says whether it has one. After an error the rest of the message must not be taken.
func (h *Host) takeSeen(from view.SiloID, message []byte) (told bool, _ error) {
	if !h.IsTrusted() {
		return false, errOnTrial
	}
	var theirs Seen
	_ = wire.EachField(message, func(f wire.Field) (err error) { // the message's own decoder says what is wrong with it
		if f.Number == seenField && from != "" {
			theirs, err = wire.DecodeMessage(f, DecodeSeen)
			told = err == nil
		}
		return err
	})
	if !told {
		return false, nil
	}
	n := &h.notes
	n.mu.Lock()
	older := n.now.Lacks(h.cfg.Self, theirs) || n.now.Repeats(h.cfg.Self, theirs)
	misfits := older || n.now.Outdated(theirs)
	if !misfits {
		n.takeEntry(theirs.Era, theirs.Position)
		for _, w := range theirs.Writes {
			if n.versions[w.Store] != 0 || h.remembers(w.Store) {
				n.take(w)
			}
		}
	}
	n.mu.Unlock()
	if misfits && h.cfg.Misfit != nil { // the silos did not reach each other when they started
		h.fail(h.cfg.Misfit(from, older))
		return false, errFailed
	}
	return true, nil
}

// noting is a Transport whose requests and their replies have a Seen, if they can carry the changes of a replica.
type noting struct {
	Transport
	host *Host
}

func (t noting) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	if isForCaller(payload) {
		return t.Transport.Request(ctx, to, payload)
	}
	select {
	case <-t.host.notes.trusted:
	case <-ctx.Done():
		return nil, errOnTrial
	}
	payload, _ = t.host.withSeen(payload, 0)
	reply, err := t.Transport.Request(ctx, to, payload)
	if err == nil {
		_, err = t.host.takeSeen(to, reply)
	}
	return reply, err
}

// isForCaller says that a request is one which clients make too. Neither side stores what the other's replica has.
func isForCaller(request []byte) bool {
	op := firstOp(request)
	return op == opMutate || op == opPrepare || op == opRead || op == opTail
}

// firstOp returns the operation of a request that a host or a Client has encoded.
func firstOp(request []byte) uint64 {
	var first wire.Field
	_, _ = first.Read(request, 0)
	op, _ := plainOp(first)
	return op
}
