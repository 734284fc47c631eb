package gateway

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file makes sure that a device never shows a part of a group. Replicas apply a group variable by variable, each at its own
// time, so their novelties (the new parts of their deltas) alone would show parts. But every silo has a replica of the ledger. So
// from the cluster's first group on, the silo sends devices the ledger's deltas itself, entry by entry. This is the ledger's change
// feed. Each flush (a message with the queued changes for a device) ends with a cut (device.Cut): the position up to which the
// device was sent all groups completely.
//
// A variable's replica may be ahead of this silo's ledger. If groups change that kind of variable (a grouped kind), its novelty
// therefore waits until this silo's ledger has caught up with the leader (releaseDeferred). Such a novelty is called deferred. If
// the novelty is a part of a group, the ledger's deltas for the rest of that group are in the devices' backlogs by then.

const (
	// catchUpTimeout is how long catching up may take. Devices ask again after that.
	catchUpTimeout = 2 * time.Second
	// maxDeferredBytes bounds the bytes of the novelties that wait for the ledger. Beyond it, their variables become stale.
	maxDeferredBytes = 8 << 20
	// maxForwarded limits the size of cuts.forwarded.
	maxForwarded = 1 << 14
)

// CutsConfig is what sending whole groups requires of a silo.
type CutsConfig struct {
	// Feed is the method Feed of the silo's commit.Ledger, which calls its argument for each entry that the ledger applies. It is bound
	// to the ledger's record that lists the grouped kinds.
	Feed func(notify func(commit.Fed)) (cancel func())
	// Announce adds a kind to that record. It returns when all live silos have applied the addition.
	Announce func(ctx context.Context, kind string) error
	// CatchUp waits until the ledger has reached the leader's current position. Applied waits until it has applied the given
	// position.
	CatchUp func(context.Context) error
	Applied func(ctx context.Context, position uint64) error
}

// cuts tracks how much of the ledger is queued for the devices. A commit.Fed describes the effects of one entry: its deltas, the
// position of the last group so far (Group), and the grouped kinds (Record). Gap means that entries before it were not reported.
type cuts struct {
	ctx       context.Context
	stop      func()
	announced sync.Map // the kinds for which Announce has succeeded

	entriesMu sync.Mutex   // the ledger takes it, and must not wait for the device sessions
	entries   []commit.Fed // applied by the ledger, and not queued yet

	// Holds.mu guards the rest.
	current   device.Cut      // the cut that the next flush sends to its device
	pos       uint64          // position of the last queued entry; a new hold needs a replica that has reached it
	forwarded map[uint64]bool // hashes of the recently forwarded deltas, which replicas will send again as novelties

	deferred      []commit.Delta // novelties that wait for the ledger
	deferredBytes int
	releasing     bool
}

// subscribeToLedger subscribes to the ledger's feed. cuts.stop unsubscribes.
func (h *Holds) subscribeToLedger() {
	ctx, cancel := context.WithCancel(context.Background())
	unsubscribe := h.config.Cuts.Feed(h.ledgerApplied)
	h.cuts.ctx = ctx
	h.cuts.stop = func() {
		unsubscribe()
		cancel()
	}
}

// ledgerApplied is called by the ledger for an entry that it has applied. It must not wait for Holds.mu, so a goroutine does
// the rest.
func (h *Holds) ledgerApplied(entry commit.Fed) {
	c := &h.cuts
	c.entriesMu.Lock()
	defer c.entriesMu.Unlock()

	c.entries = append(c.entries, entry)
	if len(c.entries) == 1 {
		go h.advanceCut()
	}
}

// advanceCut queues everything that the ledger has applied. It returns the grouped kinds, and the position that replicas must
// have reached.
func (h *Holds) advanceCut() (grouped device.Kinds, pos uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.advanceCutLocked()
	return h.cuts.current.Grouped, h.cuts.pos
}

// requireCommits returns the context for fetching a variable or listing a prefix. In a cluster with groups, the silos that answer
// must have every commit up to their position of the ledger, because a device shows a group together with all earlier commits. A
// new replica lacks some of them until it has reached an earlier replica.
func requireCommits(ctx context.Context, grouped device.Kinds) context.Context {
	if grouped == "" {
		return ctx
	}

	return wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true })
}

// advanceCutLocked is advanceCut for a caller that holds the lock.
func (h *Holds) advanceCutLocked() {
	c := &h.cuts
	c.entriesMu.Lock()
	entries := c.entries
	c.entries = nil
	c.entriesMu.Unlock()

	for _, entry := range entries {
		c.current = (device.Cut{Position: entry.Group, Grouped: device.Kinds(entry.Record)})
		c.pos = entry.Pos
		if entry.Gap {
			h.handleFeedGap()
		}

		for _, d := range entry.Deltas {
			h.forwardDelta(d)
		}
	}
}

// forwardDelta queues a delta of the ledger for the devices that hold its variable. Devices that hold only its prefix get the
// key's name. The caller holds the lock.
func (h *Holds) forwardDelta(delta commit.Delta) {
	c := &h.cuts
	id := delta.Variable
	if len(delta.Bytes) == 0 { // the variable is deleted, which its replica reports
		return
	}

	if h.byVariable.first.Get(id) != nil {
		if c.forwarded == nil || len(c.forwarded) >= maxForwarded {
			c.forwarded = map[uint64]bool{}
		}
		c.forwarded[fingerprint(id, delta.Bytes)] = true
		h.enqueue(id, delta.Bytes)
	}

	for heldPrefixes := range h.heldPrefixes.Of(id) {
		for f := range heldPrefixes {
			if !f.deviceSession.allowed(id) {
				f.announceAtFlush(id.Key())
			}
		}
	}
}

var fingerprintSeed = maphash.MakeSeed()

func fingerprint(id wire.ID, delta []byte) uint64 {
	return maphash.Comparable(fingerprintSeed, id) ^ maphash.Bytes(fingerprintSeed, delta)
}

// wasForwarded reports whether the same delta was queued from the ledger already, so that a replica's copy of it can be dropped.
func (c *cuts) wasForwarded(id wire.ID, novelty []byte) bool {
	return len(c.forwarded) > 0 && c.forwarded[fingerprint(id, novelty)]
}

// handleFeedGap makes all devices fetch everything that they hold again, after a gap in the ledger's feed. The caller holds the
// lock.
func (h *Holds) handleFeedGap() {
	for hld := range h.byVariable.first.Values() {
		h.enqueue(hld.id, nil)
	}

	for d := range h.deviceSessions {
		for _, f := range d.prefixes {
			f.newKeys().missed = true
		}
	}
}

// onNovelty handles a novelty from a replica. If the novelty is nil, all devices that hold the variable are told to fetch it.
func (h *Holds) onNovelty(id wire.ID, novelty []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.advanceCutLocked()

	// A novelty is dropped if the same delta was forwarded from the ledger. It is queued at once unless its kind is grouped, in
	// which case it waits for releaseDeferred.
	switch c := &h.cuts; {
	case c.wasForwarded(id, novelty):
	case novelty == nil || !c.current.Grouped.Has(id):
		h.enqueue(id, novelty)
	case c.deferredBytes > maxDeferredBytes:
		h.enqueue(id, nil)
	default:
		c.deferred = append(c.deferred, commit.Delta{Variable: id, Bytes: novelty})
		c.deferredBytes += len(novelty) + 64
		if !c.releasing {
			c.releasing = true
			go h.releaseDeferred()
		}
	}
}

// releaseDeferred queues the deferred novelties after the ledger has caught up with them.
func (h *Holds) releaseDeferred() {
	c := &h.cuts
	h.mu.Lock()
	defer h.mu.Unlock()

	for len(c.deferred) > 0 {
		batch := c.deferred
		c.deferred = nil
		c.deferredBytes = 0
		h.mu.Unlock()

		err := h.catchUp(c.ctx)
		h.mu.Lock()
		for _, d := range batch {
			switch {
			case c.wasForwarded(d.Variable, d.Bytes):
			case err != nil:
				h.enqueue(d.Variable, nil)
			default:
				h.enqueue(d.Variable, d.Bytes)
			}
		}
	}

	c.releasing = false
}

// catchUp waits for the ledger, and queues everything that any replica can have applied by now.
func (h *Holds) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()

	if err := h.config.Cuts.CatchUp(ctx); err != nil {
		return fmt.Errorf("groups change it, so sending it requires a majority of the silos: %s", wire.WithoutFate(err.Error()))
	}

	h.advanceCut()
	return nil
}

// announce makes all silos record the kinds of a group as grouped, before the group goes to the ledger.
func (h *Holds) announce(ctx context.Context, group []commit.Change) error {
	ctx, cancel := context.WithTimeout(ctx, pushTimeout)
	defer cancel()

	for _, c := range group {
		kind := c.Variable.Kind()
		if _, known := h.cuts.announced.Load(kind); known || !c.Grouped() {
			continue
		}
		if err := h.config.Cuts.Announce(ctx, kind); err != nil {
			return fmt.Errorf("not all silos know yet that groups change %s: %s", kind, wire.WithoutFate(err.Error()))
		}

		h.cuts.announced.Store(kind, nil)
	}

	return nil
}

// sendCut returns when everything that is queued has been sent to the device, with a cut. No later message of a fetch or a push
// overtakes that flush.
func (d *deviceSession) sendCut() {
	sent := make(chan struct{})
	d.holds.mu.Lock()
	d.holds.advanceCutLocked()
	d.flushWaiters = append(d.flushWaiters, sent)
	d.flushSoon()
	d.holds.mu.Unlock()

	select {
	case <-sent:
	case <-d.node.Session.Context().Done():
	}
}

// completeGroups is called after replicas have answered requests about the given variables or prefixes. An answer may have
// contained a part of a group, so completeGroups waits for the ledger, and sends the device the rest with a cut. It returns the
// ids for which this failed, and the error.
func (d *deviceSession) completeGroups(ids ...wire.ID) ([]wire.ID, error) {
	grouped, _ := d.holds.advanceCut()
	ids = slices.DeleteFunc(ids, func(id wire.ID) bool { return !grouped.Has(id) })
	if len(ids) == 0 {
		return nil, nil
	}
	if err := d.holds.catchUp(d.node.Session.Context()); err != nil {
		return ids, err
	}

	d.sendCut()
	return nil, nil
}

// completeAnswer is completeGroups for the deltas in the answer to a push.
func (d *deviceSession) completeAnswer(result *commit.Handed) error {
	grouped, _ := d.holds.advanceCut()
	if !slices.ContainsFunc(result.Deltas, func(delta commit.Delta) bool { return grouped.Has(delta.Variable) }) {
		return nil
	}

	ctx, cancel := context.WithTimeout(d.node.Session.Context(), pushTimeout)
	defer cancel()

	if err := d.holds.config.Cuts.Applied(ctx, result.Pos); err != nil {
		return fmt.Errorf("the silo's replica of the ledger lags: %w", err)
	}

	d.sendCut()
	return nil
}

// nextCut returns the cut that ends the backlog; nil in a cluster without groups. It leaves out the grouped kinds if the
// device knows them. The caller holds the lock.
func (d *deviceSession) nextCut() *device.Cut {
	cut := d.holds.cuts.current

	// No grouped kinds means no groups. In a cut that is sent, no kinds means "the same as before".
	switch cut.Grouped {
	case "":
		return nil
	case d.grouped:
		cut.Grouped = ""
	default:
		d.grouped = cut.Grouped
	}

	return &cut
}

// newKeys holds the keys under one prefix that the ledger has changed since the last flush, and that the device does not receive
// yet.
type newKeys struct {
	keys   map[string]struct{}
	missed bool // more keys may have changed
}

// newKeys returns the prefix's entry in deviceSession.pendingKeys, and schedules a flush. The caller holds the lock.
func (f *heldPrefix) newKeys() *newKeys {
	d := f.deviceSession
	if d.pendingKeys == nil {
		d.pendingKeys = map[*heldPrefix]*newKeys{}
	}
	if d.pendingKeys[f] == nil {
		d.pendingKeys[f] = &newKeys{keys: map[string]struct{}{}}
	}

	d.flushSoon()
	return d.pendingKeys[f]
}

func (f *heldPrefix) announceAtFlush(key string) {
	if n := f.newKeys(); len(n.keys) < device.MaxChanges {
		n.keys[key] = struct{}{}
	} else {
		n.missed = true
	}
}

// announceNewKeys sends the device the names of new keys before their cut is sent. If that fails, the device has to list the
// prefix again before it advances to that cut.
func (f *heldPrefix) announceNewKeys(n *newKeys) {
	d := f.deviceSession
	if n.missed || f.announceKeys(d.node.Session.Context(), slices.Sorted(maps.Keys(n.keys))) != nil {
		d.send(session.Changes, &device.Message{Listed: &device.Listed{Prefix: f.Prefix, Number: f.Number, Again: true}})
	}
}
