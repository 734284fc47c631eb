package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file detects a data directory that is an outdated copy. The ledger and each store identify their changes by counters. A
// store that is rolled back reuses those identifiers, and a replica that has the first change drops the second. Each batch
// therefore also stores a dependency vector (the type Seen), which records the progress of the ledger and of every store whose
// changes are here. Hosts add their Seen to their messages, because changes also arrive indirectly, through other replicas. A Seen
// refers only to durable states, so a power failure causes no false alarm.
//
// A Seen grows with the number of stores, so only messages that can carry a delta include all of it. Comparisons include the
// entries of their sender and their receiver (withSeenOfBothEnds), so two silos detect that one of them runs on an outdated copy
// even if all their hashes are equal. Acknowledgements have no Seen.
//
// mergeSeen compares a message's Seen with this host's, and stops the host in three cases:
//
//   - Lacks: the sender knows a later write of this store than this store does.
//   - Repeats: the sender knows a write of this store that was missing when a later incarnation of this store started.
//   - Outdated: this host has a write of some store that was missing when a later incarnation of that store started.
//
// The ledger's part of a Seen is only passed along here. Seen.Era is the ledger's restore epoch, a period in which the ledger has
// not been rolled back. A restore epoch and a position therefore permanently identify one state.

// Seen is a dependency vector. It records the states of the ledger and of the stores on which the variables of one store depend.
//
//pb:options append=Append decode=DecodeSeen
type Seen struct {
	// Era and Position are the restore epoch and the position of the last ledger entry that has changed a variable.
	Era      uint64      `pb:"1,fixed"`
	Position uint64      `pb:"2"`
	Writes   []LastWrite `pb:"3"`
}

// LastWrite is the Progress of a store after its last write outside of transactions.
type LastWrite struct {
	Store    uint64 `pb:"1,fixed"`
	Run      uint64 `pb:"2,fixed"`
	Position uint64 `pb:"3"`
	// RunBefore and PositionBefore identify the store's last write before the incarnation Run, as that incarnation found it at
	// its start.
	RunBefore      uint64 `pb:"4,fixed"`
	PositionBefore uint64 `pb:"5"`
}

// after reports whether w is later than another write of the same store.
func (w LastWrite) after(other LastWrite) bool {
	return cmp.Or(cmp.Compare(w.Run, other.Run), cmp.Compare(w.Position, other.Position)) > 0
}

// skips reports whether w's incarnation started without an earlier write of its store. If so, w may have reused that write's
// dots.
func (w LastWrite) skips(earlier LastWrite) bool {
	return earlier.Run < w.Run && earlier.after(LastWrite{Run: w.RunBefore, Position: w.PositionBefore})
}

func (s Seen) of(store uint64) LastWrite {
	if i := slices.IndexFunc(s.Writes, func(w LastWrite) bool { return w.Store == store }); i >= 0 {
		return s.Writes[i]
	}
	return LastWrite{Store: store}
}

// Lacks reports whether the store id, whose Seen is s, has lost one of its own writes that other knows, and has not written
// since.
func (s Seen) Lacks(id view.SiloID, other Seen) bool {
	store := uint64(nodeOf(id))
	return other.of(store).after(s.of(store))
}

// Repeats reports whether the store id, whose Seen is s, has lost one of its own writes that other knows, and has written since.
func (s Seen) Repeats(id view.SiloID, other Seen) bool {
	store := uint64(nodeOf(id))
	return s.of(store).skips(other.of(store))
}

// Outdated reports whether s includes a write which its store has lost, as a later write of that store in other proves.
func (s Seen) Outdated(other Seen) bool {
	return slices.ContainsFunc(s.Writes, func(w LastWrite) bool { return other.of(w.Store).skips(w) })
}

var seenKey = []byte{0, 's'}

const (
	// seenField is the number of the field that holds a Seen, in every kind of message between hosts. Earlier releases skip it.
	seenField = 100
	// seenResendInterval is how often the complete Seen is sent to a silo, because messages may be lost.
	seenResendInterval = time.Second
)

// dependencies keeps the Seen of a host, and compares it with those of other silos. It does not change before the directory is
// verified (Host.Trust).
type dependencies struct {
	cfg      *Config
	progress *progress
	fail     func(error) // Host.fail

	trusted chan struct{} // closed by Trust
	stored  uint64        // the version on disk; owned by the committer

	mu       sync.Mutex
	now      Seen
	version  uint64            // grows with each change
	versions map[uint64]uint64 // the version of the last change, by store
}

// seen reads the Seen that is stored.
func (s *store) seen() (all Seen, _ error) {
	b, closer, err := s.db.Get(seenKey)
	if err == nil {
		defer closer.Close()
		all, err = DecodeSeen(b)
	}

	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		return all, &StoreError{Dir: s.dir, What: "cannot read the dependencies of its variables", Err: err}
	}

	return all, nil
}

// addWrite records a write, unless a later write of its store is known. The caller holds mu.
func (d *dependencies) addWrite(w LastWrite) {
	if !w.after(d.now.of(w.Store)) {
		return
	}

	d.now.Writes = append(slices.DeleteFunc(d.now.Writes, func(old LastWrite) bool { return old.Store == w.Store }), w)
	d.version++
	d.versions[w.Store] = d.version
}

// addEntry is like addWrite, for an entry of the ledger.
func (d *dependencies) addEntry(restoreEpoch, position uint64) {
	if position > d.now.Position {
		d.now.Era = restoreEpoch
		d.now.Position = position
		d.version++
	}
}

// Seen returns the states on which the local variables depend.
func (h *Host) Seen() Seen { return h.dependencies.current() }

// current returns a copy of the Seen.
func (d *dependencies) current() Seen {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.now
	s.Writes = slices.Clone(s.Writes)
	return s
}

// Trust lets a host with Config.OnTrial exchange variables with other silos. Call it once.
func (h *Host) Trust() { h.dependencies.trust() }

// trust marks the directory as verified, and forgets the stores that the membership no longer lists.
func (d *dependencies) trust() {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.forgetDeparted()
	close(d.trusted)
}

// onView forgets the stores that the membership no longer lists. A view that does not list this incarnation may come from the
// replay of the log, and lack stores that have joined since.
func (d *dependencies) onView(v *view.Table) {
	_, current := v.Has(view.Run{ID: d.cfg.Self, Incarnation: d.cfg.Incarnation})
	if !current || !d.isTrusted() {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.forgetDeparted()
}

// forgetDeparted drops the writes of the stores that the membership no longer lists. The caller holds mu.
func (d *dependencies) forgetDeparted() {
	remembered := d.cfg.rememberedNodes()
	d.now.Writes = slices.DeleteFunc(d.now.Writes, func(w LastWrite) bool { return !remembered(machine.NodeID(w.Store)) })
	maps.DeleteFunc(d.versions, func(store, _ uint64) bool { return !remembered(machine.NodeID(store)) })
}

// IsTrusted reports whether the directory is verified. With Config.OnTrial, it is false until Trust is called.
func (h *Host) IsTrusted() bool { return h.dependencies.isTrusted() }

func (d *dependencies) isTrusted() bool {
	select {
	case <-d.trusted:
		return true
	default:
		return false
	}
}

// remembers reports whether a store is this one, or the membership still lists it.
func (d *dependencies) remembers(store uint64) bool {
	v := d.cfg.Views.Current()
	return v == nil || store == uint64(nodeOf(d.cfg.Self)) || slices.ContainsFunc(v.Members, func(m view.Member) bool { return uint64(nodeOf(m.ID)) == store })
}

// SeeEntry records the restore epoch and the position of a ledger entry, before its changes are passed to ApplyAt.
func (h *Host) SeeEntry(restoreEpoch, position uint64) {
	h.dependencies.recordEntry(restoreEpoch, position)
}

func (d *dependencies) recordEntry(restoreEpoch, position uint64) {
	if d.isTrusted() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.addEntry(restoreEpoch, position)
	}
}

// writeSeen adds the Seen to a batch, unless the store already has it. hasOwnWrites is set if the batch has writes that
// originated at this store. Such a batch must be the next one to be synced, and the caller must then call onDurable.
func writeSeen(b *pebble.Batch, d *dependencies, hasOwnWrites bool) (onDurable func()) {
	record, onDurable := d.record(hasOwnWrites)
	if record != nil {
		_ = b.Set(seenKey, record, nil) // a batch in memory cannot fail
	}
	return onDurable
}

// record encodes the Seen for writeSeen. The record is nil if the store has it already.
func (d *dependencies) record(hasOwnWrites bool) (record []byte, onDurable func()) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if !hasOwnWrites {
		if d.stored != d.version {
			d.stored = d.version
			record = d.now.Append(nil)
		}
		return record, func() {}
	}

	currentProgress := d.progress.now()

	// The record has the count of fsyncs that includes the batch's own. d.now, which is sent to other silos, gets that count only
	// afterwards. The first write of an incarnation also records the last write that the incarnation has found in the store.
	own := d.now.of(currentProgress.Store)
	if own.Run != currentProgress.Run {
		own.RunBefore, own.PositionBefore = own.Run, own.Position
	}

	own.Run = currentProgress.Run
	own.Position = currentProgress.Position + 1
	next := d.now
	next.Writes = append(slices.DeleteFunc(slices.Clone(next.Writes), func(w LastWrite) bool { return w.Store == currentProgress.Store }), own)

	return next.Append(nil), func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.addWrite(own)
	}
}

// withSeen appends to a message the changes to the Seen since the version after, and returns it with the current version. If
// after is 0, it appends the complete Seen.
func (d *dependencies) withSeen(message []byte, after uint64) (_ []byte, version uint64) {
	d.mu.Lock()
	update := Seen{Era: d.now.Era, Position: d.now.Position}
	for _, w := range d.now.Writes {
		if after == 0 || d.versions[w.Store] > after {
			update.Writes = append(update.Writes, w)
		}
	}
	version = d.version
	d.mu.Unlock()

	if after != 0 && after == version {
		return message, version
	}

	return appendSeen(message, update), version
}

// withSeenOfBothEnds appends to a message the entries of the Seen for this store and for the receiver's store.
func (d *dependencies) withSeenOfBothEnds(message []byte, dest view.SiloID) []byte {
	sender := uint64(nodeOf(d.cfg.Self))
	receiver := uint64(nodeOf(dest))

	d.mu.Lock()
	pair := Seen{Era: d.now.Era, Position: d.now.Position}
	for _, w := range d.now.Writes {
		if w.Store == sender || w.Store == receiver {
			pair.Writes = append(pair.Writes, w)
		}
	}
	d.mu.Unlock()

	return appendSeen(message, pair)
}

// withSeenFor returns a request or a reply with as much of the Seen as its operation needs.
func (d *dependencies) withSeenFor(op uint64, message []byte, dest view.SiloID) []byte {
	if carriesNoDelta(op) {
		return d.withSeenOfBothEnds(message, dest)
	}

	message, _ = d.withSeen(message, 0)
	return message
}

func appendSeen(message []byte, seen Seen) []byte {
	return wire.AppendElement(slices.Clip(message), seenField, seen, func(b []byte, s Seen) []byte { return s.Append(b) })
}

// carriesNoDelta reports whether neither the requests of an operation nor its replies carry a delta.
func carriesNoDelta(op uint64) bool {
	switch op {
	case opKeys, opHashes, opAllHashes, opReplicaHashes, opFollowing, opDigest, opCompareHash, opDiffer, opConfirmStamps, opAudit, opLost, opApplied:
		return true
	default:
		return false
	}
}

// errUnverified refuses the requests of other silos until the directory has been verified at startup.
var errUnverified = fmt.Errorf("the silo has yet to compare its directory with those of the others: %w", wire.ErrNotExecuted)

// mergeSeen merges the Seen of a message into this host's, and reports whether the message has one. If the two prove that a
// directory is an outdated copy, it stops the host. After an error the caller must drop the message.
func (d *dependencies) mergeSeen(from view.SiloID, message []byte) (hasSeen bool, _ error) {
	if !d.isTrusted() {
		return false, errUnverified
	}

	var peerSeen Seen
	_ = wire.EachField(message, func(f wire.Field) (err error) { // the message's own decoder reports any errors
		if f.Number == seenField && from != "" {
			peerSeen, err = wire.DecodeMessage(f, DecodeSeen)
			hasSeen = err == nil
		}
		return err
	})

	if !hasSeen {
		return false, nil
	}

	d.mu.Lock()
	older := d.now.Lacks(d.cfg.Self, peerSeen) || d.now.Repeats(d.cfg.Self, peerSeen)
	conflicts := older || d.now.Outdated(peerSeen)
	if !conflicts {
		d.addEntry(peerSeen.Era, peerSeen.Position)
		for _, w := range peerSeen.Writes {
			// Do not re-add a store that was dropped because the membership no longer lists it.
			if d.versions[w.Store] != 0 || d.remembers(w.Store) {
				d.addWrite(w)
			}
		}
	}
	d.mu.Unlock()

	// Misfit builds the error that reports the outdated directory.
	if conflicts && d.cfg.Misfit != nil { // this was not detected at startup, because the silos could not reach each other then
		d.fail(d.cfg.Misfit(from, older))
		return false, errFailed
	}

	return true, nil
}

// seenTransport is a Transport that adds a Seen to the requests that can carry the changes of a replica, and merges the Seen of
// their replies.
type seenTransport struct {
	Transport
	dependencies *dependencies
}

func (t seenTransport) Request(ctx context.Context, dest view.SiloID, payload []byte) ([]byte, error) {
	if isApplicationRequest(payload) {
		return t.Transport.Request(ctx, dest, payload)
	}

	select {
	case <-t.dependencies.trusted:
	case <-ctx.Done():
		return nil, errUnverified
	}

	payload = t.dependencies.withSeenFor(peekOp(payload), payload, dest)
	reply, err := t.Transport.Request(ctx, dest, payload)
	if err == nil {
		_, err = t.dependencies.mergeSeen(dest, reply)
	}

	return reply, err
}

// isApplicationRequest reports whether a request is an application's read or write, which clients send too. Such a request moves
// no state between replicas, and so needs no Seen.
func isApplicationRequest(request []byte) bool {
	op := peekOp(request)
	return op == opMutate || op == opPrepare || op == opRead || op == opPollChanges
}

// peekOp returns the operation of a request that a host or a Client has encoded.
func peekOp(request []byte) uint64 {
	var first wire.Field
	_, _ = first.Read(request, 0)
	op, _ := plainOp(first)
	return op
}
