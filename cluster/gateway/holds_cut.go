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

// Replicas apply a group variable by variable, and each at its own time. But every silo has the ledger. So from the first group of
// a cluster on, devices get the ledger's deltas from there, entry by entry, and each flush ends at a device.Cut.
//
// A replica may be ahead of the ledger here. What it sends of a grouped kind therefore waits until that has caught up. The rest of
// any group in it is queued by then.

const (
	// cutTime is how long catching up may take. Devices ask again after that.
	cutTime = 2 * time.Second
	// maxUnchecked bounds the bytes of the novelties that wait for it. Devices are told to fetch the variables of further ones.
	maxUnchecked = 8 << 20
	// maxFed is of how many deltas the silo remembers that devices have them from the ledger.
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

// cuts is how far the holders have the ledger.
type cuts struct {
	life      context.Context
	stop      func()
	announced sync.Map // kinds

	stepsMu sync.Mutex // the ledger takes it, and must not wait for the holders
	steps   []commit.Fed

	// Holds.mu guards the rest.
	at  device.Cut
	pos uint64          // of the last step. A hold that begins needs a replica that has come so far
	fed map[uint64]bool // fingerprints of the last deltas, which replicas will send again

	unchecked      []commit.Delta // novelties that wait for the ledger
	uncheckedBytes int
	checking       bool
}

// followLedger begins the feed. cuts.stop ends it.
func (h *Holds) followLedger() {
	life, cancel := context.WithCancel(context.Background())
	unfollow := h.config.Cuts.Feed(h.stepped)
	h.cuts.life, h.cuts.stop = life, func() { unfollow(); cancel() }
}

// stepped takes an entry of the ledger.
func (h *Holds) stepped(s commit.Fed) {
	c := &h.cuts
	c.stepsMu.Lock()
	defer c.stepsMu.Unlock()
	if c.steps = append(c.steps, s); len(c.steps) == 1 {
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
	c.stepsMu.Lock()
	steps := c.steps
	c.steps = nil
	c.stepsMu.Unlock()
	for _, s := range steps {
		if c.at, c.pos = (device.Cut{Position: s.Group, Grouped: device.Kinds(s.Record)}), s.Pos; s.Gap {
			h.missedSteps()
		}
		for _, d := range s.Deltas {
			h.feedOne(d)
		}
	}
}

func (h *Holds) feedOne(delta commit.Delta) {
	c, id := &h.cuts, delta.Variable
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
	for followers := range h.followers.Of(id) {
		for f := range followers {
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

// wasFed says whether all who hold a variable have a novelty from the ledger.
func (c *cuts) wasFed(id wire.ID, novelty []byte) bool {
	return len(c.fed) > 0 && c.fed[fingerprint(id, novelty)]
}

// missedSteps has all devices ask again for all that they hold.
func (h *Holds) missedSteps() {
	for one := range h.of.first.Values() {
		h.queue(one.id, nil)
	}
	for d := range h.holders {
		for _, f := range d.follows {
			f.newKeys().missed = true
		}
	}
}

// changed takes a novelty of a replica. Without one, all who hold the variable are told to fetch it.
func (h *Holds) changed(id wire.ID, novelty []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.feed()
	switch c := &h.cuts; {
	case c.wasFed(id, novelty):
	case novelty == nil || !c.at.Grouped.Has(id):
		h.queue(id, novelty)
	case c.uncheckedBytes > maxUnchecked:
		h.queue(id, nil)
	default:
		c.unchecked = append(c.unchecked, commit.Delta{Variable: id, Bytes: novelty})
		if c.uncheckedBytes += len(novelty) + 64; !c.checking {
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
		c.unchecked, c.uncheckedBytes = nil, 0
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

// announce has all silos know the kinds of a group before any of them can hear of it.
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

// completeGroups sends the rest of all groups that replicas have shown of some variables or prefixes so far. It returns those for
// which that has failed, and why.
func (d *holder) completeGroups(ids ...wire.ID) ([]wire.ID, error) {
	grouped, _ := d.holds.cutNow()
	if ids = slices.DeleteFunc(ids, func(id wire.ID) bool { return !grouped.Has(id) }); len(ids) == 0 {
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

// nextCut returns that of the backlog; nil in a cluster without groups. The caller holds the lock.
func (d *holder) nextCut() *device.Cut {
	cut := d.holds.cuts.at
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

// newKeys has a flush follow. The caller holds the lock.
func (f *follower) newKeys() *newKeys {
	d := f.holder
	if d.unnamed == nil {
		d.unnamed = map[*follower]*newKeys{}
	}
	if d.unnamed[f] == nil {
		d.unnamed[f] = &newKeys{keys: map[string]struct{}{}}
	}
	d.flushSoon()
	return d.unnamed[f]
}

func (f *follower) nameAtFlush(key string) {
	if n := f.newKeys(); len(n.keys) < device.MaxChanges {
		n.keys[key] = struct{}{}
	} else {
		n.missed = true
	}
}

// nameNew names keys before their cut is sent. If it cannot, the device has to list the prefix again before it moves to that cut.
func (f *follower) nameNew(n *newKeys) {
	d := f.holder
	if n.missed || f.name(d.guest.Session.Context(), slices.Sorted(maps.Keys(n.keys))) != nil {
		d.send(session.Changes, &device.Message{Listed: &device.Listed{Prefix: f.Prefix, Number: f.Number, Again: true}})
	}
}
