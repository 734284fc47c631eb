package gateway

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device may hold a range: all keys of a family that begin with a prefix. The silo sends only the names of keys, and the
// device fetches each like any variable (holds.go). The silo first lists all keys of the prefix. After that it names each
// key that changes, if the device may read it and does not hold it yet. Whenever names may have been missed, it lists the
// prefix anew. One goroutine for each device does this work (listRounds). "The lock" is Holds.mu.

const (
	// maxNamed is how many changed keys wait for one prefix of one device. After that the prefix is listed anew.
	maxNamed = 256
	// listPause is the least time between two rounds for one device. A key that it may not read costs a hook in each round in which
	// it has changed.
	listPause = 20 * time.Millisecond
	// A list that has failed is tried again after leastRetry, and less often up to mostRetry.
	leastRetry, mostRetry = time.Second, 16 * time.Second
)

// heldPrefix is a prefix that a device holds. The silo names the keys that the device may read and has not asked for. It
// keeps no list of them. Follow is the device's request: the Prefix, and a Number that each answer repeats. Holds.mu guards
// the fields that change.
type heldPrefix struct {
	device.Follow
	holder *holder

	allowed bool                // it is in Holds.heldPrefixes, and counts as a reader
	stale   bool                // it is to be listed
	named   map[string]struct{} // changed keys that the device has not been told yet
	retry   *time.Timer
	pause   time.Duration
}

// follow begins to hold a prefix, or ends that if asked.Number is 0. The caller holds the lock.
func (d *holder) follow(asked device.Follow) error {
	d.unfollow(asked.Prefix)
	if asked.Number == 0 {
		return nil
	}
	if len(d.follows) >= device.MaxPrefixes || len(asked.Prefix.Key()) > device.MaxPrefix {
		return errOverLimit
	}

	if d.follows == nil {
		d.follows = map[wire.ID]*heldPrefix{}
	}

	d.follows[asked.Prefix] = &heldPrefix{Follow: asked, holder: d}
	d.follows[asked.Prefix].relist()
	return nil
}

// unfollow ends the hold of a prefix. The caller holds the lock.
func (d *holder) unfollow(prefix wire.ID) {
	if f := d.follows[prefix]; f != nil {
		f.suspend()
		if f.retry != nil {
			f.retry.Stop()
		}
		delete(d.follows, prefix)
	}
}

func (f *heldPrefix) ended() bool { return f.holder.follows[f.Prefix] != f }

// resume adds f to Holds.heldPrefixes, so that it hears of changed keys. That counts against Quota.Readers.
func (f *heldPrefix) resume() error {
	h := f.holder.holds
	h.mu.Lock()
	defer h.mu.Unlock()

	switch {
	case f.ended():
		return session.ErrClosed
	case f.allowed:
		return nil
	}

	if err := f.holder.guest.sessionQuota.take(quota.Readers); err != nil {
		return err
	}

	if h.heldPrefixes.Get(f.Prefix) == nil {
		h.heldPrefixes.Put(f.Prefix, map[*heldPrefix]struct{}{})
	}

	f.allowed, h.heldPrefixes.Get(f.Prefix)[f] = true, struct{}{}
	return nil
}

// suspend undoes resume. The caller holds the lock.
func (f *heldPrefix) suspend() {
	h := f.holder.holds
	if f.allowed {
		f.holder.guest.sessionQuota.give(quota.Readers)
	}

	f.allowed = false
	f.named = nil
	delete(h.heldPrefixes.Get(f.Prefix), f)

	if len(h.heldPrefixes.Get(f.Prefix)) == 0 {
		h.heldPrefixes.Delete(f.Prefix)
		h.interests.DropPrefix(f.Prefix)
	}
}

// named is called when a replica reports that a variable under a held prefix has changed.
func (h *Holds) named(id wire.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for heldPrefixes := range h.heldPrefixes.Of(id) {
		for f := range heldPrefixes {
			switch {
			case f.stale || f.holder.allowed(id): // The coming list has the key, or the device gets its deltas already.
			case len(f.named) >= maxNamed:
				f.relist()
			default:
				if f.named == nil {
					f.named = map[string]struct{}{}
				}
				f.named[id.Key()] = struct{}{}
				f.holder.listSoon()
			}
		}
	}
}

// missed is called when reports of replicas may have been lost. It has all prefixes listed anew.
func (h *Holds) missed() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for d := range h.holders {
		d.relistAll()
	}
}

// The callers of the next four hold the lock.

func (f *heldPrefix) relist() {
	f.stale = true
	f.named = nil
	f.holder.listSoon()
}

func (d *holder) relistAll() {
	for _, f := range d.follows {
		f.relist()
	}
}

// relist has the prefixes of a variable listed anew.
func (d *holder) relist(id wire.ID) {
	for prefix, f := range d.follows {
		if device.Under(id, prefix) {
			f.relist()
		}
	}
}

func (d *holder) listSoon() {
	if !d.listing {
		d.listing = true
		go d.guarded(d.listRounds)
	}
}

// listRounds serves the prefixes of a device until none has news.
func (d *holder) listRounds() {
	ctx := d.guest.Session.Context()
	for ctx.Err() == nil {
		d.holds.mu.Lock()
		due := slices.DeleteFunc(slices.Collect(maps.Values(d.follows)), func(f *heldPrefix) bool { return !f.stale && len(f.named) == 0 })
		d.listing = len(due) > 0
		d.holds.mu.Unlock()

		if len(due) == 0 {
			return
		}

		for _, f := range due {
			f.serve(ctx)
		}

		backoff.Sleep(ctx, listPause)
	}
}

// serve does one round for a prefix. It names all keys if the prefix is stale, and otherwise those that have changed.
func (f *heldPrefix) serve(ctx context.Context) {
	d := f.holder
	h := f.holder.holds
	h.mu.Lock()
	whole, keys := f.stale, slices.Sorted(maps.Keys(f.named))
	f.stale = false
	f.named = nil
	h.mu.Unlock()

	var err error
	if whole {
		keys, err = f.list(ctx)
	}

	unlisted := err != nil
	if !unlisted {
		err = f.name(ctx, keys)
	}

	// Only a whole list has an end, which tells the device that it knows all keys, or why not. A failed round of either sort
	// leads to a new list, unless the prefix is denied.
	end := &device.Listed{Prefix: f.Prefix, Number: f.Number, Ends: true}
	if err != nil {
		end.Reason, end.Denied = reasonOf(err), refuses(err)
		end.TooMany = unlisted && !end.Denied && errors.Is(err, wire.ErrTooLarge)
	}

	if whole {
		d.send(session.Changes, &device.Message{Listed: end})
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	if unlisted || f.ended() { // the list may have begun an interest after the end
		f.suspend()
	}

	if err == nil && whole {
		f.pause = 0
	} else if err != nil && !end.Denied && !f.ended() {
		f.retryLater()
	}
}

// retryLater has the prefix listed anew after a pause. The caller holds the lock.
func (f *heldPrefix) retryLater() {
	if f.retry != nil {
		return
	}

	f.pause = max(leastRetry, backoff.Next(f.pause, mostRetry))
	f.retry = time.AfterFunc(f.pause, func() {
		f.holder.holds.mu.Lock()
		defer f.holder.holds.mu.Unlock()
		f.retry = nil
		f.relist()
	})
}

// list returns the keys of the prefix, if the device may hold it. The right to read each key is not enough: an application may rely
// on keys that cannot be guessed.
func (f *heldPrefix) list(ctx context.Context) ([]string, error) {
	d, kind := f.holder, f.Prefix.Kind()
	k := d.holds.config.Kinds[kind].Variable()
	switch {
	case k == nil:
		return nil, d.holds.unknownKind(kind)
	case !k.Family || kind == record.Name:
		return nil, wire.Denied(f.Prefix, errors.New("it is no family of the application"))
	}

	asking, cancel := context.WithTimeout(ctx, hookTime)
	defer cancel()

	if err := undecided(asking, d.guest.MayRead(asking, wire.Reading{Variable: f.Prefix, Keys: true})); err != nil {
		return nil, err
	}
	if err := f.resume(); err != nil {
		return nil, err
	}

	// The ledger's deltas up to fed may have passed before resume. So only silos that have applied them may answer. For a
	// type that keeps its removals, the list has the emptied keys too.
	_, fed := d.holds.cutNow()
	keys, err := d.holds.interests.KeysUnder(ctx, f.Prefix, maxHeld, fed, device.KeepsRemovals(k.Lattice.New()))
	if err == nil {
		_, err = d.completeGroups(f.Prefix) // a group may have emptied a key
	}

	found := len(keys)
	if errors.Is(err, wire.ErrTooLarge) {
		found = maxHeld
	}

	d.guest.sessionQuota.worked(ctx, ticketWork+found*chunkWork)
	return keys, err
}

// name sends the device each of the keys that it may read and does not hold yet. It returns an error if a hook has not
// decided.
func (f *heldPrefix) name(ctx context.Context, keys []string) (unsure error) {
	d := f.holder
	for part := range slices.Chunk(keys, device.MaxListed) {
		var ids []wire.ID
		d.holds.mu.Lock()
		for _, key := range part {
			if id := wire.NewID(f.Prefix.Kind(), key); !d.allowed(id) && !f.ended() {
				ids = append(ids, id)
			}
		}
		d.holds.mu.Unlock()

		verdicts := slices.Repeat([]error{errNotAsked}, len(ids))
		d.askEach(ids, func(i int, err error) { verdicts[i] = err })
		d.guest.sessionQuota.worked(ctx, len(ids)*chunkWork)

		listed := &device.Listed{Prefix: f.Prefix, Number: f.Number}
		for i, err := range verdicts {
			if err == nil {
				listed.Keys = append(listed.Keys, ids[i].Key())
			} else if !refuses(err) {
				unsure = errUndecidedKey
			}
		}

		if len(listed.Keys) > 0 {
			d.send(session.Changes, &device.Message{Listed: listed})
		}
	}

	return unsure
}

// errUndecidedKey stands for the hook's error, which would name the key.
var errUndecidedKey = errors.New("authorization has not decided about one of its keys")

// worked counts work that no request has paid for, and waits for the principal's next turn.
func (s *sessionQuota) worked(ctx context.Context, work int) {
	if s != nil && work > 0 {
		s.await(ctx, s.account.Work(int64(work), time.Now()))
	}
}
