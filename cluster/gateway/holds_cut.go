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

// This file makes sure that a device never shows a part of a group. Replicas apply a group variable by variable, each at its
// own time, so their novelties alone would show parts. But every silo has a replica of the ledger. So from the cluster's
// first group on, the silo feeds devices the ledger's deltas itself, entry by entry. Each flush ends with a cut
// (device.Cut): the position up to which the device was sent all groups whole.
//
// A variable's replica may be ahead of this silo's ledger. If groups change that kind of variable, its novelty therefore
// waits until the ledger has caught up (check). The rest of any group in the novelty is queued by then.

const (
	// cutTime is how long catching up may take. Devices ask again after that.
	cutTime = 2 * time.Second
	// maxUnchecked bounds the bytes of the novelties that wait for the ledger. Beyond it, their variables become stale.
	maxUnchecked = 8 << 20
	// maxFed bounds cuts.fed.
	maxFed = 1 << 14
)

// CutsConfig is what sending whole groups requires of a silo.
type CutsConfig struct {
	// Feed is that of the silo's commit.Ledger, for the record that has the grouped kinds.
	Feed func(tell func(commit.Fed)) (cancel func())
	// Announce adds a kind to that record. It returns when all living silos have applied that.
	Announce func(ctx context.Context, kind string) error
	// CatchUp waits until the ledger is as the leader's is now, and Applied until it has a position.
	CatchUp func(context.Context) error
	Applied func(ctx context.Context, position uint64) error
}

// cuts says how much of the ledger is queued for the devices. A commit.Fed is what one entry has done: its deltas, the
// position of the last group so far (Group), and the grouped kinds (Record). Gap says that entries before it were not told.
type cuts struct {
	life      context.Context
	stop      func()
	announced sync.Map // the kinds for which Announce has succeeded

	entriesMu sync.Mutex   // the ledger takes it, and must not wait for the holders
	entries   []commit.Fed // applied by the ledger, and not queued yet

	// Holds.mu guards the rest.
	at  device.Cut      // what the next flush tells its device
	pos uint64          // of the last entry that is queued. A new hold needs a replica that has come so far
	fed map[uint64]bool // fingerprints of the last deltas, which replicas will send again

	unchecked      []commit.Delta // novelties that wait for the ledger
	uncheckedBytes int
	checking       bool
}

// followLedger begins the feed. cuts.stop ends it.
func (h *Holds) followLedger() {
	life, cancel := context.WithCancel(context.Background())
	unfollow := h.config.Cuts.Feed(h.ledgerApplied)
	h.cuts.life = life
	h.cuts.stop = func() {
		unfollow()
		cancel()
	}
}

// ledgerApplied is called by the ledger for an entry that it has applied. It must not wait for Holds.mu, so a goroutine does
// the rest.
func (h *Holds) ledgerApplied(s commit.Fed) {
	c := &h.cuts
	c.entriesMu.Lock()
	defer c.entriesMu.Unlock()

	c.entries = append(c.entries, s)
	if len(c.entries) == 1 {
		go h.cutNow()
	}
}

// cutNow queues all that the ledger has applied. It returns the grouped kinds, and the position that replicas must have.
func (h *Holds) cutNow() (grouped device.Kinds, pos uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.feed()
	return h.cuts.at.Grouped, h.cuts.pos
}

// feed is cutNow for a caller that holds the lock.
func (h *Holds) feed() {
	c := &h.cuts
	c.entriesMu.Lock()
	entries := c.entries
	c.entries = nil
	c.entriesMu.Unlock()

	for _, s := range entries {
		c.at = (device.Cut{Position: s.Group, Grouped: device.Kinds(s.Record)})
		c.pos = s.Pos
		if s.Gap {
			h.missedEntries()
		}

		for _, d := range s.Deltas {
			h.feedOne(d)
		}
	}
}

// feedOne queues a delta of the ledger for the devices that hold its variable. Devices that hold only its prefix get the
// key's name. The caller holds the lock.
func (h *Holds) feedOne(delta commit.Delta) {
	c := &h.cuts
	id := delta.Variable
	if len(delta.Bytes) == 0 { // it is deleted, which its replica tells
		return
	}

	if h.of.first.Get(id) != nil {
		if c.fed == nil || len(c.fed) >= maxFed {
			c.fed = map[uint64]bool{}
		}
		c.fed[fingerprint(id, delta.Bytes)] = true
		h.queue(id, delta.Bytes)
	}

	for heldPrefixes := range h.heldPrefixes.Of(id) {
		for f := range heldPrefixes {
			if !f.holder.allowed(id) {
				f.nameAtFlush(id.Key())
			}
		}
	}
}

var fingerprints = maphash.MakeSeed()

func fingerprint(id wire.ID, delta []byte) uint64 {
	return maphash.Comparable(fingerprints, id) ^ maphash.Bytes(fingerprints, delta)
}

// wasFed says whether the same delta was queued from the ledger already, so that a replica's copy of it can be dropped.
func (c *cuts) wasFed(id wire.ID, novelty []byte) bool {
	return len(c.fed) > 0 && c.fed[fingerprint(id, novelty)]
}

// missedEntries has all devices ask again for all that they hold, after a gap in the ledger's feed. The caller holds the
// lock.
func (h *Holds) missedEntries() {
	for one := range h.of.first.Values() {
		h.queue(one.id, nil)
	}

	for d := range h.holders {
		for _, f := range d.follows {
			f.newKeys().missed = true
		}
	}
}

// changed takes a novelty from a replica. If the novelty is nil, all devices that hold the variable are told to fetch it.
func (h *Holds) changed(id wire.ID, novelty []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.feed()

	// A novelty is dropped if the ledger has fed the same delta. It is queued at once unless its kind is grouped. Then it
	// waits for check.
	switch c := &h.cuts; {
	case c.wasFed(id, novelty):
	case novelty == nil || !c.at.Grouped.Has(id):
		h.queue(id, novelty)
	case c.uncheckedBytes > maxUnchecked:
		h.queue(id, nil)
	default:
		c.unchecked = append(c.unchecked, commit.Delta{Variable: id, Bytes: novelty})
		c.uncheckedBytes += len(novelty) + 64
		if !c.checking {
			c.checking = true
			go h.check()
		}
	}
}

// check queues the unchecked novelties after the ledger has caught up with them.
func (h *Holds) check() {
	c := &h.cuts
	h.mu.Lock()
	defer h.mu.Unlock()

	for len(c.unchecked) > 0 {
		batch := c.unchecked
		c.unchecked = nil
		c.uncheckedBytes = 0
		h.mu.Unlock()

		err := h.catchUp(c.life)
		h.mu.Lock()
		for _, d := range batch {
			switch {
			case c.wasFed(d.Variable, d.Bytes):
			case err != nil:
				h.queue(d.Variable, nil)
			default:
				h.queue(d.Variable, d.Bytes)
			}
		}
	}

	c.checking = false
}

// catchUp queues all that any replica can have applied by now.
func (h *Holds) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cutTime)
	defer cancel()

	if err := h.config.Cuts.CatchUp(ctx); err != nil {
		return fmt.Errorf("groups change it, so sending it requires a majority of the silos: %s", wire.WithoutFate(err.Error()))
	}

	h.cutNow()
	return nil
}

// announce has all silos note the kinds of a group as grouped, before the group goes to the ledger.
func (h *Holds) announce(ctx context.Context, group []commit.Change) error {
	ctx, cancel := context.WithTimeout(ctx, handInTime)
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

// sendCut returns when the device was sent all that is queued, with a cut. No later message of a fetch or a hand-in overtakes that.
func (d *holder) sendCut() {
	sent := make(chan struct{})
	d.holds.mu.Lock()
	d.holds.feed()
	d.awaitFlush = append(d.awaitFlush, sent)
	d.flushSoon()
	d.holds.mu.Unlock()

	select {
	case <-sent:
	case <-d.guest.Session.Context().Done():
	}
}

// completeGroups is called after replicas have answered about some variables or prefixes. An answer may have had a part of a
// group. So it waits for the ledger, and sends the device the rest with a cut. It returns the ids for which that has failed,
// and why.
func (d *holder) completeGroups(ids ...wire.ID) ([]wire.ID, error) {
	grouped, _ := d.holds.cutNow()
	ids = slices.DeleteFunc(ids, func(id wire.ID) bool { return !grouped.Has(id) })
	if len(ids) == 0 {
		return nil, nil
	}
	if err := d.holds.catchUp(d.guest.Session.Context()); err != nil {
		return ids, err
	}

	d.sendCut()
	return nil, nil
}

// completeAnswer is completeGroups for the deltas in the answer to a hand-in.
func (d *holder) completeAnswer(handed *commit.Handed) error {
	grouped, _ := d.holds.cutNow()
	if !slices.ContainsFunc(handed.Deltas, func(one commit.Delta) bool { return grouped.Has(one.Variable) }) {
		return nil
	}

	ctx, cancel := context.WithTimeout(d.guest.Session.Context(), handInTime)
	defer cancel()

	if err := d.holds.config.Cuts.Applied(ctx, handed.Pos); err != nil {
		return fmt.Errorf("the silo's replica of the ledger lags: %w", err)
	}

	d.sendCut()
	return nil
}

// nextCut returns the cut that ends the backlog; nil in a cluster without groups. It leaves out the grouped kinds if the
// device knows them. The caller holds the lock.
func (d *holder) nextCut() *device.Cut {
	cut := d.holds.cuts.at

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

// newKeys are those under one prefix that the ledger has changed since the last flush, and that the device does not get yet.
type newKeys struct {
	keys   map[string]struct{}
	missed bool // there may be more
}

// newKeys returns the prefix's entry in holder.unnamed, and schedules a flush. The caller holds the lock.
func (f *heldPrefix) newKeys() *newKeys {
	d := f.holder
	if d.unnamed == nil {
		d.unnamed = map[*heldPrefix]*newKeys{}
	}
	if d.unnamed[f] == nil {
		d.unnamed[f] = &newKeys{keys: map[string]struct{}{}}
	}

	d.flushSoon()
	return d.unnamed[f]
}

func (f *heldPrefix) nameAtFlush(key string) {
	if n := f.newKeys(); len(n.keys) < device.MaxChanges {
		n.keys[key] = struct{}{}
	} else {
		n.missed = true
	}
}

// nameNew names keys before their cut is sent. If it cannot, the device has to list the prefix again before it moves to that cut.
func (f *heldPrefix) nameNew(n *newKeys) {
	d := f.holder
	if n.missed || f.name(d.guest.Session.Context(), slices.Sorted(maps.Keys(n.keys))) != nil {
		d.send(session.Changes, &device.Message{Listed: &device.Listed{Prefix: f.Prefix, Number: f.Number, Again: true}})
	}
}
