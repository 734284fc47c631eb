package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/keymap"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file keeps the variables of devices up to date. A device fetches a variable with a digest of its copy. The silo asks
// the hook, has a replica say what the copy lacks, and sends that (serve). From then on the replica sends the silo each
// novelty, the new part of a delta. The silo adds it to the backlog of each device that holds the variable (queue), and one
// goroutine for each device sends the backlog (flush). A device that lags is told that the variable is stale, and fetches it
// again.
//
// No change is lost between the two: a hold gets novelties from before the replica compares (allow, then Interests.Lacks). The
// device may get a change twice, which does no harm. Answers to fetches have the class session.Bulk, so a flush, of the class
// Changes, may overtake them.
//
// "The lock" is Holds.mu, here and in the other holds*.go files.

const (
	// maxHeld bounds the variables that one device holds.
	maxHeld = device.MaxHeld
	// maxBacklog bounds the bytes of novelties that wait for one device. Beyond it, variables become stale.
	maxBacklog = 256 << 10
	// maxLarge is how many large variables are compared and sent at a time. Each takes its size in memory.
	maxLarge = 16
)

// HoldsConfig is what serving edge nodes requires of a silo.
type HoldsConfig struct {
	Kinds      map[string]wire.Kind
	Variables  *variables.Host
	MaxMessage int
	// MayHandIn says why the ledger cannot take changes of a kind now.
	MayHandIn func(kind string) error
	// MayGroup says why the ledger cannot take groups of changes now. It may be nil.
	MayGroup func() error
	// MayApply says why one change has to wait. It may be nil.
	MayApply func(variable wire.ID, op []byte) error
	// Presence says which silos have a variable that is not among Kinds, and Counted whether the ledger has counted a change of
	// a sequence. Without them, the changes of such a variable wait.
	Presence func(kind string) Presence
	Counted  func(commit.Owner, commit.Sequence) bool
	// Became is that of the silo's commit.Ledger. It may be nil.
	Became func(commit.Owner, wire.ID, crdt.Run, func(crdt.Run)) error
	// Propose appends an entry to the ledger, and returns its result.
	Propose func(ctx context.Context, entry []byte) ([]byte, error)
	// Tombstone returns that of a device, as of a position of the ledger or later.
	Tombstone func(ctx context.Context, owner commit.Owner, device, pos uint64) (commit.Tombstone, error)
	// Mark returns the mark of the position of a hand-in, or of the silo's replica of the ledger if pos is 0. Judge says how the
	// cluster stands to the marks of a cluster. Without both, devices know a cluster only by its id.
	Mark  func(pos uint64) device.Mark
	Judge func(ctx context.Context, past *device.Past) (device.Verdict, error)
	Cuts  CutsConfig
	// Friends is nil if the silo serves none.
	Friends *FriendsConfig
	// Committed is told at which position of the ledger a variable was changed, before the device is.
	Committed func(variable wire.ID, pos uint64)
}

// Holds is the Part that sends devices the variables that they hold, and hands their changes in. It keeps no state of a
// variable, and nothing of a device that is away.
type Holds struct {
	config        HoldsConfig
	interests     *variables.Interests
	large         chan struct{} // a token for each large variable that is being sent
	presenceCache presenceCache
	cuts          cuts

	mu           sync.Mutex      // guards the holders too; taken before the lock of interests
	of           holdsByVariable // the allowed holds of all devices
	holders      map[*holder]struct{}
	heldPrefixes variables.Prefixes[map[*heldPrefix]struct{}]
}

// holder is the silo's state for one connected device. Holds.mu guards its fields, unless they say otherwise.
type holder struct {
	holds *Holds
	guest *Guest
	timer *time.Timer // asks for authorization again
	large sync.Mutex  // held while the device is sent a large variable, so that it gets one at a time

	held      keymap.Map[wire.ID, *hold]
	over      error // why the last variable that was asked for is not held; nil if it is
	detached  bool
	fetches   int                          // under way
	handing   bool                         // a hand-in is under way
	notAsked  wire.ID                      // the first variable that the last hand-in had no time for; only the hand-in under way uses it
	slow      map[wire.ID]*backgroundCheck // the variables for which Authorize has run out of time; only the hand-in uses it
	postponed postponed                    // only the hand-in uses it
	backlog   device.Message               // what the next flush sends
	bytes     int                          // of the deltas in backlog
	flushing  bool                         // a goroutine runs flush
	flushed   []device.Mark                // the marks of silos' variables that were sent last; only flush uses it
	records   map[wire.ID][]wire.ID        // the variables that the records of processes name

	// See holds_cut.go.
	grouped    device.Kinds             // the grouped kinds that the device was told last
	unnamed    map[*heldPrefix]*newKeys // the keys to name before the next cut
	awaitFlush []chan struct{}          // closed when the next flush has been sent

	follows map[wire.ID]*heldPrefix // the ranges that the device holds, by prefix; see holds_prefix.go
	listing bool                    // a goroutine runs listRounds

	began    time.Time         // when the hand-in under way began; only it uses this
	leftOut  map[wire.ID]error // why the hand-in under way takes no more changes of a variable; only it uses this
	admitted uint              // counts the calls of admit; only the hand-in uses it

	awaitsBulletin   atomic.Bool      // the device has friends, and is to hear of the next revocation
	stoppedSequences stoppedSequences // nil, unless the holder only stands for the author of what a friend hands in
}

// NewHolds returns the part. Close ends it.
func NewHolds(c HoldsConfig) *Holds {
	h := &Holds{config: c, large: make(chan struct{}, maxLarge), holders: map[*holder]struct{}{}}

	// The second function is called when novelties of a variable may have been missed.
	h.interests = c.Variables.Interests(h.changed, func(id wire.ID) { h.changed(id, nil) })
	h.interests.OnPrefixes(h.named, h.missed)
	h.followLedger()

	return h
}

// Close ends the part.
func (h *Holds) Close() {
	h.cuts.stop()
	h.interests.Close()
}

// Attach implements Part.
func (h *Holds) Attach(g *Guest) (detach func()) {
	d := &holder{holds: h, guest: g}
	g.Session.HandleNotify(session.ServiceSync, d.handleMessage)
	g.Session.Handle(session.ServicePast, h.servePast)

	if h.config.Friends != nil {
		g.Session.Handle(session.ServiceFriends, d.serveFriends)
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	h.holders[d] = struct{}{}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()

		delete(h.holders, d)
		if d.timer != nil {
			d.timer.Stop()
		}

		for _, one := range slices.Collect(d.held.Values()) {
			d.release(one.id)
		}

		for prefix := range d.follows {
			d.unfollow(prefix)
		}

		d.detached = true
	}
}

var errOverLimit = errors.New("the device asks for more at a time than the protocol allows")

// handleMessage takes a message of the device, on the session's reader. Fetches and hand-ins get goroutines of their own. An
// error ends the session.
func (d *holder) handleMessage(b []byte) error {
	m, err := device.DecodeOfDevice(b)
	if err == nil {
		err = d.judgeAgain(m.Past) // the next message waits for it
	}

	if err != nil {
		return err
	}

	d.holds.mu.Lock()
	defer d.holds.mu.Unlock()

	if d.detached {
		return session.ErrClosed
	}

	for _, id := range m.Release {
		d.relist(id) // a change, or the key's name, may have passed the release
		d.release(id)
	}

	for _, f := range m.Follows {
		if err := d.follow(f); err != nil {
			return err
		}
	}

	if f := m.Fetch; f != nil {
		d.fetches++
		if d.fetches > device.MaxFetches {
			return errOverLimit
		}

		release, err := d.guest.Session.Hold(len(b))
		if err != nil {
			return err
		}

		for i := range f.Wants {
			f.Wants[i].Variable = d.want(f.Wants[i].Variable, f.Number)
		}

		go d.guarded(func() {
			defer release()
			d.serve(f)
		})
	}

	if d.timer == nil && (m.Fetch != nil || len(d.follows) > 0) {
		d.timer = time.AfterFunc(d.guest.Every, d.askAgain)
	}

	if m.AskTime {
		d.backlog.Now = time.Now().UnixNano()
		d.flushSoon()
	}

	if h := m.HandIn; h != nil {
		if d.handing {
			return errOverLimit
		}

		release, err := d.guest.Session.Hold(len(b))
		if err != nil {
			return err
		}

		d.handing = true
		go d.guarded(func() {
			defer release()
			d.handIn(h, m.AskTombstone)
		})
	}

	return nil
}

// want makes or renews the hold of a variable that a fetch asks for, unless the device holds too many. It returns an equal
// id that shares its strings with those that the silo keeps already, to save memory. The caller holds the lock.
func (d *holder) want(id wire.ID, fetch uint64) wire.ID {
	one := d.held.Get(id)
	if one == nil {
		if d.held.Len() >= maxHeld || variables.CheckID(id) != nil {
			return id
		}

		d.over = d.guest.sessionQuota.take(quota.Held)
		if d.over != nil {
			return id
		}

		if other := d.holds.of.first.Get(id); other != nil {
			id = other.id
		} else if k := d.holds.config.Kinds[id.Kind()]; k.Name() == id.Kind() {
			id = wire.NewID(k.Name(), id.Key())
		}

		one = &hold{id: id, holder: d}
		d.held.Put(one)
	}

	one.fetch = fetch
	one.stale = false
	return one.id
}

// allowed says whether the device holds a variable, and the hook has allowed that. The caller holds the lock.
func (d *holder) allowed(id wire.ID) bool {
	one := d.held.Get(id)
	return one != nil && one.allowed
}

// guarded ends the session, and not the silo, if a hook or a type of the application panics.
func (d *holder) guarded(f func()) {
	defer func() {
		if p := recover(); p != nil {
			d.guest.Session.Close(errors.New(d.guest.errors.Text(fmt.Sprint("the silo has panicked while it served this device: ", p))))
		}
	}()

	f()
}

// release ends a hold. The caller holds the lock.
func (d *holder) release(id wire.ID) {
	h := d.holds
	if d.allowed(id) {
		h.of.remove(d.held.Get(id))
	}
	if d.held.Get(id) != nil {
		d.guest.sessionQuota.give(quota.Held)
	}

	d.held.Delete(id)
	delete(d.records, id)
	h.dropUnheld(id)
}

// dropUnheld ends the silo's interest in a variable if no device holds it. The caller holds the lock.
func (h *Holds) dropUnheld(id wire.ID) {
	if h.of.first.Get(id) == nil {
		h.interests.Drop(id)
	}
}

// encodings has the buffers in which messages are encoded. A session keeps a copy of the exact size.
var encodings = sync.Pool{New: func() any { return new([]byte) }}

func (d *holder) send(class session.Class, m *device.Message) {
	s := d.guest.Session
	if err := d.mark(class, m); err != nil {
		s.Close(errors.New(d.guest.errors.Text(err.Error())))
		return
	}

	d.conceal(m)
	b := encodings.Get().(*[]byte)
	*b = m.Append((*b)[:0])
	_ = s.Notify(s.Context(), session.ServiceSync, class, *b) // it fails only when the session has ended

	if cap(*b) <= maxBacklog {
		encodings.Put(b)
	}
}

// serve answers a fetch. Small deltas share a message.
func (d *holder) serve(f *device.Fetch) {
	answer := &device.Message{}
	bytes := 0
	done := &device.Fetched{Number: f.Number}
	ids := make([]wire.ID, len(f.Wants))
	verdicts := make([]error, len(f.Wants))
	for i, w := range f.Wants {
		ids[i], verdicts[i] = w.Variable, errNotAsked
	}

	asked := make([]time.Time, len(ids))
	d.askEach(ids, func(i int, err error) {
		verdicts[i] = err
		asked[i] = time.Now()
	})

	var sent []wire.ID
	for i, w := range f.Wants {
		if verdicts[i] == nil && time.Since(asked[i]) > hookTime { // slow hooks or large variables have come in between
			verdicts[i] = d.mayHold(d.guest.Session.Context(), w.Variable)
		}

		var summary variables.Summary
		err := d.serveOne(f, w, verdicts[i], &summary, func(piece []byte) {
			answer.Deltas = append(answer.Deltas, commit.Delta{Variable: w.Variable, Bytes: piece})
			bytes += len(piece)
			if bytes >= session.MaxFrame {
				d.send(session.Bulk, answer)
				answer.Deltas = nil
				bytes = 0
			}
		})
		if err != nil {
			done.Problems = append(done.Problems, device.Problem{Variable: w.Variable, Denied: refuses(err), Reason: reasonOf(err)})
		} else {
			sent = append(sent, w.Variable)
			if summary.Checksum != 0 {
				done.Summaries = append(done.Summaries, device.Summary{Variable: w.Variable, Hash: summary.Hash, Checksum: summary.Checksum})
			}
		}
	}

	failed, err := d.completeGroups(sent...)
	for _, id := range failed {
		done.Problems = append(done.Problems, device.Problem{Variable: id, Reason: err.Error()})
	}

	d.holds.mu.Lock()
	d.fetches--
	d.holds.mu.Unlock()

	answer.Fetched = done
	d.send(session.Bulk, answer)
}

// serveOne calls send with the pieces that the device lacks of one variable. Verdict is what the hook has said of the
// variable.
func (d *holder) serveOne(f *device.Fetch, w device.Want, verdict error, summary *variables.Summary, send func(piece []byte)) error {
	ctx := d.guest.Session.Context()
	h := d.holds
	id := w.Variable
	err := d.allow(id, f.Number, verdict)

	// A recheck has come since the hook was asked, so ask again.
	for err == errDoubted {
		err = d.allow(id, f.Number, d.mayHold(ctx, id))
	}

	if err != nil {
		return err
	}

	defer func() { // it may have been released meanwhile
		h.mu.Lock()
		defer h.mu.Unlock()
		h.dropUnheld(id)
	}()

	// The ledger's deltas up to fed may have passed before this hold began. So the replica must have applied them.
	_, fed := h.cutNow()
	c := variables.Comparison{Variable: id, Hash: w.Hash, Digest: w.Digest, After: max(f.After, fed)}
	if w.Summarise {
		c.Summary = summary
	}

	pieces, err := h.interests.Lacks(ctx, c)
	// A large variable waits for its turn at the device, at the principal and at the silo. Then the replica is asked again.
	if errors.Is(err, variables.ErrLarge) {
		d.large.Lock()
		defer d.large.Unlock()
		defer d.guest.sessionQuota.large(ctx)()

		select {
		case h.large <- struct{}{}:
			defer func() { <-h.large }()
		case <-ctx.Done():
			return ctx.Err()
		}

		c.Large = true
		pieces, err = h.interests.Lacks(ctx, c)
		defer d.demandProgress()()
	} else if err == nil { // Small ones count as memory. The tokens of Holds.large bound the large ones.
		size := 0
		for _, piece := range pieces {
			size += len(piece)
		}

		release, err := d.guest.Session.Hold(size)
		if err != nil {
			return err // The device asks again.
		}
		defer release()
	}

	if errors.Is(err, wire.ErrDeleted) {
		return d.allow(id, f.Number, errDeleted)
	}

	for _, piece := range pieces {
		err = d.maySee(ctx, id, piece)
		if err != nil {
			return d.allow(id, f.Number, err)
		}
		send(piece)
	}

	return err
}

// allow records what authorization has said of a hold, and returns why the variable is not sent. An error as the verdict
// ends the hold. It returns errDoubted once after a recheck: the verdict may be older than that.
func (d *holder) allow(id wire.ID, fetch uint64, verdict error) error {
	h := d.holds
	h.mu.Lock()
	defer h.mu.Unlock()

	switch one := d.held.Get(id); {
	case one == nil && d.over != nil:
		return d.over
	// There was no room for the hold, or the device has released the variable or fetched it again since.
	case one == nil || one.fetch != fetch:
		return fmt.Errorf("a device may hold %d variables. Release some", maxHeld)
	case verdict != nil:
		d.release(id)
	case one.doubted:
		one.doubted = false
		return errDoubted
	case !one.allowed:
		one.allowed = true
		h.of.add(one)
	}

	return verdict
}

// queue adds a novelty to the backlog of each device that holds the variable. With a nil novelty, or a full backlog, the
// device is told to fetch the variable instead. The caller holds the lock.
func (h *Holds) queue(id wire.ID, novelty []byte) {
	for one := h.of.first.Get(id); one != nil; one = one.next {
		d := one.holder
		switch {
		case one.stale:
			continue
		case novelty == nil || d.bytes > maxBacklog:
			one.stale = true
			d.backlog.Stale = append(d.backlog.Stale, id)
		default:
			d.backlog.Deltas = append(d.backlog.Deltas, commit.Delta{Variable: id, Bytes: novelty})
			d.bytes += len(novelty) + len(id.Key()) + 64
		}

		d.flushSoon()
	}
}

// flushSoon has the backlog sent. The caller holds the lock.
func (d *holder) flushSoon() {
	if !d.flushing {
		d.flushing = true
		go d.guarded(d.flush)
	}
}

// flush sends the backlog until it is empty. Each message has the cut of the moment at which its deltas were taken.
func (d *holder) flush() {
	for {
		d.holds.mu.Lock()
		m := d.backlog
		unnamed := d.unnamed
		waiting := d.awaitFlush
		d.backlog = device.Message{}
		d.bytes = 0
		d.unnamed = nil
		d.awaitFlush = nil
		d.flushing = len(m.Deltas)+len(m.Stale)+len(m.Revoked)+len(unnamed)+len(waiting) > 0 || m.Confirmed || m.Now != 0
		if !d.flushing {
			d.holds.mu.Unlock()
			return
		}

		m.Cut = d.nextCut()
		d.holds.mu.Unlock()

		// The device must hear of the new keys of its ranges before it gets the cut that covers them.
		for f, keys := range unnamed {
			f.nameNew(keys)
		}

		m.Deltas = slices.DeleteFunc(m.Deltas, func(one commit.Delta) bool {
			large := len(one.Bytes) > d.holds.config.MaxMessage // a fetch brings it in pieces
			if large || d.maySee(d.guest.Session.Context(), one.Variable, one.Bytes) != nil {
				m.Stale = append(m.Stale, one.Variable)
				return true
			}

			return false
		})

		d.send(session.Changes, &m)
		for _, sent := range waiting {
			close(sent)
		}
	}
}
