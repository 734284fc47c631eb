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

// A device may hold a range: all keys of a family that begin with a prefix. The silo sends only the names of keys, and the device
// fetches each like any variable (holds.go). The silo first lists all keys of the prefix. After that it announces (sends the name
// of) each key that changes, if the device may read it and does not hold it yet. Whenever names may have been missed, it lists
// the prefix again. One goroutine per device does this work in passes, each of which serves all prefixes that have something to
// send (listLoop). "The lock" is Holds.mu.

const (
	// maxChangedKeys is how many changed keys may wait for one prefix of one device. Beyond that, the prefix is listed again.
	maxChangedKeys = 256
	// listInterval is the minimum time between two passes for one device. A key that the device may not read costs a call of the
	// authorization hook in each pass in which the key has changed.
	listInterval = 20 * time.Millisecond
	// A failed listing is retried with exponential backoff, from minRetryDelay to maxRetryDelay.
	minRetryDelay, maxRetryDelay = time.Second, 16 * time.Second
)

// heldPrefix is a prefix that a device holds. The silo announces the keys that the device may read and has not asked for. It
// keeps no list of them. Follow is the device's request: the Prefix, and a Number that each answer repeats. Holds.mu guards the
// fields that change.
type heldPrefix struct {
	device.Follow
	deviceSession *deviceSession

	allowed     bool                // it is in Holds.heldPrefixes, and counts against Quota.Readers
	stale       bool                // it must be listed again
	changedKeys map[string]struct{} // changed keys that have not been announced to the device yet
	retry       *time.Timer
	retryDelay  time.Duration
}

// holdPrefix starts holding a prefix, or stops holding it if request.Number is 0. The caller holds the lock.
func (d *deviceSession) holdPrefix(request device.Follow) error {
	d.releasePrefix(request.Prefix)
	if request.Number == 0 {
		return nil
	}
	if len(d.prefixes) >= device.MaxPrefixes || len(request.Prefix.Key()) > device.MaxPrefix {
		return errOverLimit
	}

	if d.prefixes == nil {
		d.prefixes = map[wire.ID]*heldPrefix{}
	}

	d.prefixes[request.Prefix] = &heldPrefix{Follow: request, deviceSession: d}
	d.prefixes[request.Prefix].relist()
	return nil
}

// releasePrefix ends the hold of a prefix. The caller holds the lock.
func (d *deviceSession) releasePrefix(prefix wire.ID) {
	if f := d.prefixes[prefix]; f != nil {
		f.suspend()
		if f.retry != nil {
			f.retry.Stop()
		}
		delete(d.prefixes, prefix)
	}
}

func (f *heldPrefix) ended() bool { return f.deviceSession.prefixes[f.Prefix] != f }

// resume adds f to Holds.heldPrefixes, so that it is notified of changed keys. That counts against Quota.Readers.
func (f *heldPrefix) resume() error {
	h := f.deviceSession.holds
	h.mu.Lock()
	defer h.mu.Unlock()

	switch {
	case f.ended():
		return session.ErrClosed
	case f.allowed:
		return nil
	}

	if err := f.deviceSession.node.sessionQuota.acquire(quota.Readers); err != nil {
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
	h := f.deviceSession.holds
	if f.allowed {
		f.deviceSession.node.sessionQuota.release(quota.Readers)
	}

	f.allowed = false
	f.changedKeys = nil
	delete(h.heldPrefixes.Get(f.Prefix), f)

	if len(h.heldPrefixes.Get(f.Prefix)) == 0 {
		h.heldPrefixes.Delete(f.Prefix)
		h.interests.DropPrefix(f.Prefix)
	}
}

// onKeyChanged is called when a replica reports that a variable under a held prefix has changed.
func (h *Holds) onKeyChanged(id wire.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for heldPrefixes := range h.heldPrefixes.Of(id) {
		for f := range heldPrefixes {
			switch {
			case f.stale || f.deviceSession.allowed(id): // The upcoming list will contain the key, or the device already receives its deltas.
			case len(f.changedKeys) >= maxChangedKeys:
				f.relist()
			default:
				if f.changedKeys == nil {
					f.changedKeys = map[string]struct{}{}
				}
				f.changedKeys[id.Key()] = struct{}{}
				f.deviceSession.listSoon()
			}
		}
	}
}

// onKeysMissed is called when reports of replicas may have been lost. It schedules all prefixes to be listed again.
func (h *Holds) onKeysMissed() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for d := range h.deviceSessions {
		d.relistAll()
	}
}

// The caller of each of the next four methods holds the lock.

func (f *heldPrefix) relist() {
	f.stale = true
	f.changedKeys = nil
	f.deviceSession.listSoon()
}

func (d *deviceSession) relistAll() {
	for _, f := range d.prefixes {
		f.relist()
	}
}

// relist schedules the prefixes that cover a variable to be listed again.
func (d *deviceSession) relist(id wire.ID) {
	for prefix, f := range d.prefixes {
		if device.Under(id, prefix) {
			f.relist()
		}
	}
}

func (d *deviceSession) listSoon() {
	if !d.listing {
		d.listing = true
		go d.runRecovering(d.listLoop)
	}
}

// listLoop serves the prefixes of a device until none has anything new to send.
func (d *deviceSession) listLoop() {
	ctx := d.node.Session.Context()
	for ctx.Err() == nil {
		d.holds.mu.Lock()
		due := slices.DeleteFunc(slices.Collect(maps.Values(d.prefixes)), func(f *heldPrefix) bool { return !f.stale && len(f.changedKeys) == 0 })
		d.listing = len(due) > 0
		d.holds.mu.Unlock()

		if len(due) == 0 {
			return
		}

		for _, f := range due {
			f.serve(ctx)
		}

		backoff.Sleep(ctx, listInterval)
	}
}

// serve does one pass for a prefix. It announces all keys if the prefix is stale, and otherwise the keys that have changed.
func (f *heldPrefix) serve(ctx context.Context) {
	d := f.deviceSession
	h := f.deviceSession.holds
	h.mu.Lock()
	fullList, keys := f.stale, slices.Sorted(maps.Keys(f.changedKeys))
	f.stale = false
	f.changedKeys = nil
	h.mu.Unlock()

	var err error
	if fullList {
		keys, err = f.list(ctx)
	}

	listFailed := err != nil
	if !listFailed {
		err = f.announceKeys(ctx, keys)
	}

	// Only a full list ends with a final message, which tells the device that it knows all keys, or why it does not. After any
	// failed pass all keys are listed again, unless the prefix is denied.
	end := &device.Listed{Prefix: f.Prefix, Number: f.Number, Ends: true}
	if err != nil {
		end.Reason, end.Denied = reasonOf(err), isRefusal(err)
		end.TooMany = listFailed && !end.Denied && errors.Is(err, wire.ErrTooLarge)
	}

	if fullList {
		d.send(session.Changes, &device.Message{Listed: end})
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	if listFailed || f.ended() { // the listing may have subscribed to the prefix at the replicas after the hold ended
		f.suspend()
	}

	if err == nil && fullList {
		f.retryDelay = 0
	} else if err != nil && !end.Denied && !f.ended() {
		f.retryLater()
	}
}

// retryLater schedules the prefix to be listed again after a backoff delay. The caller holds the lock.
func (f *heldPrefix) retryLater() {
	if f.retry != nil {
		return
	}

	f.retryDelay = max(minRetryDelay, backoff.Next(f.retryDelay, maxRetryDelay))
	f.retry = time.AfterFunc(f.retryDelay, func() {
		f.deviceSession.holds.mu.Lock()
		defer f.deviceSession.holds.mu.Unlock()
		f.retry = nil
		f.relist()
	})
}

// list returns the keys of the prefix, if the device may hold it. Permission to read each key is not enough: an application may
// rely on keys that cannot be guessed.
func (f *heldPrefix) list(ctx context.Context) ([]string, error) {
	d, kind := f.deviceSession, f.Prefix.Kind()
	k := d.holds.config.Kinds[kind].Variable()
	switch {
	case k == nil:
		return nil, d.holds.unknownKind(kind)
	case !k.Family || kind == record.Name:
		return nil, wire.Denied(f.Prefix, errors.New("it is not a family of the application"))
	}

	hookCtx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()

	if err := undecidedIfTimedOut(hookCtx, d.node.MayRead(hookCtx, wire.Reading{Variable: f.Prefix, Keys: true})); err != nil {
		return nil, err
	}
	if err := f.resume(); err != nil {
		return nil, err
	}

	// The silo has forwarded the ledger's deltas up to the position forwardedPos (holds_cut.go), perhaps before resume. So only silos
	// that have applied them may answer. For a type whose state remembers removals, such as RWSet, the list has the emptied keys
	// too.
	grouped, forwardedPos := d.holds.advanceCut()
	listCtx := requireCommits(ctx, grouped)
	keys, err := d.holds.interests.KeysUnder(listCtx, f.Prefix, maxHeld, forwardedPos, device.KeepsRemovals(k.Lattice.New()))
	if err == nil {
		_, err = d.completeGroups(f.Prefix) // a group may have emptied a key
	}

	found := len(keys)
	if errors.Is(err, wire.ErrTooLarge) {
		found = maxHeld
	}

	d.node.sessionQuota.chargeAndWait(ctx, ticketWork+found*chunkWork)
	return keys, err
}

// announceKeys sends the device each of the keys that it may read and does not hold yet. It returns an error if a hook could not
// decide.
func (f *heldPrefix) announceKeys(ctx context.Context, keys []string) (undecidedErr error) {
	d := f.deviceSession
	for part := range slices.Chunk(keys, device.MaxListed) {
		var ids []wire.ID
		d.holds.mu.Lock()
		for _, key := range part {
			if id := wire.NewID(f.Prefix.Kind(), key); !d.allowed(id) && !f.ended() {
				ids = append(ids, id)
			}
		}
		d.holds.mu.Unlock()

		decisions := slices.Repeat([]error{errNotAsked}, len(ids))
		d.authorizeEach(ids, func(i int, err error) { decisions[i] = err })
		d.node.sessionQuota.chargeAndWait(ctx, len(ids)*chunkWork)

		listed := &device.Listed{Prefix: f.Prefix, Number: f.Number}
		for i, err := range decisions {
			if err == nil {
				listed.Keys = append(listed.Keys, ids[i].Key())
			} else if !isRefusal(err) {
				undecidedErr = errUndecidedKey
			}
		}

		if len(listed.Keys) > 0 {
			d.send(session.Changes, &device.Message{Listed: listed})
		}
	}

	return undecidedErr
}

// errUndecidedKey replaces the hook's error, which would reveal the key.
var errUndecidedKey = errors.New("authorization has not decided about one of its keys")

// chargeAndWait charges the principal for work that is not charged as part of a request, and waits for as long as throttling
// requires. Work is measured in bytes: see quota_session.go.
func (s *sessionQuota) chargeAndWait(ctx context.Context, work int) {
	if s != nil && work > 0 {
		s.await(ctx, s.account.Work(int64(work), time.Now()))
	}
}
