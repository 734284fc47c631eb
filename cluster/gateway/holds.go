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
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file keeps the variables of devices up to date. A device fetches a variable by sending a digest of its copy. The silo asks
// the authorization hook, asks a replica what the copy lacks, and sends the result (serveFetch). From then on the replica sends the
// silo each novelty, the new part of a delta. The silo adds the novelty to the backlog of each device that holds the variable
// (enqueue), and one goroutine per device sends the backlog (flush). A device that lags is told that the variable is stale, and
// fetches it again.
//
// No change is lost between the fetch and the novelties, because a hold starts to receive novelties before the replica compares
// (applyDecision, then Interests.Lacks, which returns what the copy lacks). The device may get a change twice, which does no harm.
// A message's class is its priority. Answers to fetches have the class session.Bulk, so a flush, which has the more urgent class
// Changes, may overtake them.
//
// An interest is the silo's subscription to a variable's novelties. A recheck (Silo.Recheck) makes the silo ask the hook again. A cut
// is the position of the ledger up to which a device was sent all groups completely. Session.Hold is unrelated to the holds of a
// device: it counts bytes against the memory quota.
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
	Variables  *variablehost.Host
	MaxMessage int
	// MayHandIn returns an error if the ledger cannot accept pushed changes of a kind now.
	MayHandIn func(kind string) error
	// MayGroup returns an error if the ledger cannot accept groups of changes now. It may be nil.
	MayGroup func() error
	// MayApply returns an error if one change has to wait. It may be nil.
	MayApply func(variable wire.ID, op []byte) error
	// Presence reports which silos have a variable that is not among Kinds. Counted reports whether the ledger has processed a
	// change of a sequence (one device's numbered changes of one variable). Without them, the changes of such a variable wait.
	Presence func(kind string) Presence
	Counted  func(commit.Owner, commit.Sequence) bool
	// Became is the method Became of the silo's commit.Ledger, which translates a device's dots to the ledger's names. It may be
	// nil.
	Became func(commit.Owner, wire.ID, crdt.Run, func(crdt.Run)) error
	// Propose appends an entry to the ledger, and returns its result.
	Propose func(ctx context.Context, entry []byte) ([]byte, error)
	// Tombstone returns what the ledger still knows about the forgotten incarnations of a device, as of a position of the
	// ledger or later.
	Tombstone func(ctx context.Context, owner commit.Owner, device, pos uint64) (commit.Tombstone, error)
	// Mark returns the history marker (history_markers.go) of the position of a push, or of the silo's replica of the ledger if pos
	// is 0. Judge compares the cluster's state with the markers that a device has seen. Without both functions, devices know a
	// cluster only by its id.
	Mark  func(pos uint64) device.Mark
	Judge func(ctx context.Context, markers *device.Past) (device.Verdict, error)
	Cuts  CutsConfig
	// Friends is nil if the silo does not serve friends.
	Friends *FriendsConfig
	// Committed is called with the ledger position at which a variable was changed, before the device is notified.
	Committed func(variable wire.ID, pos uint64)
}

// Holds is the Part that sends devices the variables that they hold, and pushes their changes to the ledger. It keeps no state of
// a variable, and no state of a disconnected device.
type Holds struct {
	config         HoldsConfig
	interests      *variablehost.Interests
	largeSemaphore chan struct{} // has one token for each large variable that is being sent
	presenceCache  presenceCache
	cuts           cuts

	mu             sync.Mutex      // also guards the device sessions; taken before the lock of interests
	byVariable     holdsByVariable // the allowed holds of all devices
	deviceSessions map[*deviceSession]struct{}
	heldPrefixes   variablehost.Prefixes[map[*heldPrefix]struct{}]
}

// deviceSession is the silo's state for one connected device. Holds.mu guards its fields, unless they say otherwise.
type deviceSession struct {
	holds   *Holds
	node    *Guest
	timer   *time.Timer // repeats the authorization periodically
	largeMu sync.Mutex  // held while the device is sent a large variable, so that it gets one at a time

	held            keymap.Map[wire.ID, *hold]
	quotaErr        error // the reason why the last requested variable is not held; nil if it is held
	detached        bool
	fetches         int                          // the number of fetches in progress
	pushing         bool                         // a push is in progress
	notAsked        wire.ID                      // the first variable that the last push had no time for; only the current push uses it
	slowChecks      map[wire.ID]*backgroundCheck // the variables for which Authorize has timed out; only the current push uses it
	postponed       postponed                    // only the current push uses it
	backlog         device.Message               // what the next flush sends
	backlogBytes    int                          // of the deltas in backlog
	flushing        bool                         // a goroutine runs flush
	flushedMarkers  []device.Mark                // the history markers of silos' variables that were sent last; only flush uses it
	recordVariables map[wire.ID][]wire.ID        // for each held record of what a process has written, the variables that it names

	// See holds_cut.go.
	grouped      device.Kinds             // the kinds that groups have changed, as last sent to the device
	pendingKeys  map[*heldPrefix]*newKeys // the keys to announce before the next cut
	flushWaiters []chan struct{}          // closed when the next flush has been sent

	prefixes map[wire.ID]*heldPrefix // the key ranges that the device holds, by prefix; see holds_prefix.go
	listing  bool                    // a goroutine runs listLoop

	pushStart     time.Time         // when the current push began; only that push uses it
	leftOut       map[wire.ID]error // why the current push accepts no more changes of a variable; only that push uses it
	validateCount uint              // counts the calls of validate, which rotates its order by it; only the current push uses it

	awaitsRevocations atomic.Bool      // the device has friends, and must be notified of the next revocation
	stoppedSequences  stoppedSequences // nil, unless the device session only represents the author of changes that a friend pushes
}

// NewHolds returns the Holds part. Close stops it.
func NewHolds(c HoldsConfig) *Holds {
	h := &Holds{config: c, largeSemaphore: make(chan struct{}, maxLarge), deviceSessions: map[*deviceSession]struct{}{}}

	// The second function is called when novelties of a variable may have been missed.
	h.interests = c.Variables.Interests(h.onNovelty, func(id wire.ID) { h.onNovelty(id, nil) })
	h.interests.OnPrefixes(h.onKeyChanged, h.onKeysMissed)
	h.subscribeToLedger()

	return h
}

// Close stops the part.
func (h *Holds) Close() {
	h.cuts.stop()
	h.interests.Close()
}

// Attach implements Part.
func (h *Holds) Attach(g *Guest) (detach func()) {
	d := &deviceSession{holds: h, node: g}
	g.Session.HandleNotify(session.ServiceSync, d.handleMessage)
	g.Session.Handle(session.ServicePast, h.serveMarkers)

	if h.config.Friends != nil {
		g.Session.Handle(session.ServiceFriends, d.serveFriends)
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	h.deviceSessions[d] = struct{}{}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()

		delete(h.deviceSessions, d)
		if d.timer != nil {
			d.timer.Stop()
		}

		for _, hld := range slices.Collect(d.held.Values()) {
			d.release(hld.id)
		}

		for prefix := range d.prefixes {
			d.releasePrefix(prefix)
		}

		d.detached = true
	}
}

var errOverLimit = errors.New("the device asks for more at a time than the protocol allows")

// handleMessage handles a message from the device, on the session's reader goroutine. Fetches and pushes get goroutines of their
// own. An error ends the session.
func (d *deviceSession) handleMessage(b []byte) error {
	m, err := device.DecodeOfDevice(b)
	if err == nil {
		err = d.checkPeerMarkers(m.Past) // the next message waits for it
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
		d.relist(id) // a change, or the key's name, may have crossed the release in transit
		d.release(id)
	}

	for _, f := range m.Follows {
		if err := d.holdPrefix(f); err != nil {
			return err
		}
	}

	if f := m.Fetch; f != nil {
		d.fetches++
		if d.fetches > device.MaxFetches {
			return errOverLimit
		}

		release, err := d.node.Session.Hold(len(b))
		if err != nil {
			return err
		}

		for i := range f.Wants {
			f.Wants[i].Variable = d.requestHold(f.Wants[i].Variable, f.Number)
		}

		go d.runRecovering(func() {
			defer release()
			d.serveFetch(f)
		})
	}

	if d.timer == nil && (m.Fetch != nil || len(d.prefixes) > 0) {
		d.timer = time.AfterFunc(d.node.Every, d.reauthorize)
	}

	if m.AskTime {
		d.backlog.Now = time.Now().UnixNano()
		d.flushSoon()
	}

	if push := m.HandIn; push != nil {
		if d.pushing {
			return errOverLimit
		}

		release, err := d.node.Session.Hold(len(b))
		if err != nil {
			return err
		}

		d.pushing = true
		go d.runRecovering(func() {
			defer release()
			d.servePush(push, m.AskTombstone)
		})
	}

	return nil
}

// requestHold creates or renews the hold of a variable that a fetch asks for, unless the device holds too many. It returns an
// equal id that shares its strings with those that the silo already keeps, to save memory. The caller holds the lock.
func (d *deviceSession) requestHold(id wire.ID, fetch uint64) wire.ID {
	hld := d.held.Get(id)
	if hld == nil {
		if d.held.Len() >= maxHeld || variablehost.CheckID(id) != nil {
			return id
		}

		d.quotaErr = d.node.sessionQuota.acquire(quota.Held)
		if d.quotaErr != nil {
			return id
		}

		if other := d.holds.byVariable.first.Get(id); other != nil {
			id = other.id
		} else if k := d.holds.config.Kinds[id.Kind()]; k.Name() == id.Kind() {
			id = wire.NewID(k.Name(), id.Key())
		}

		hld = &hold{id: id, deviceSession: d}
		d.held.Put(hld)
	}

	hld.fetch = fetch
	hld.stale = false
	return hld.id
}

// allowed reports whether the device holds a variable, and the hook has allowed that. The caller holds the lock.
func (d *deviceSession) allowed(id wire.ID) bool {
	hld := d.held.Get(id)
	return hld != nil && hld.allowed
}

// runRecovering runs f. If a hook or a type of the application panics, it closes the session instead of crashing the silo.
func (d *deviceSession) runRecovering(f func()) {
	defer func() {
		if p := recover(); p != nil {
			d.node.Session.Close(errors.New(d.node.errors.Text(fmt.Sprint("the silo has panicked while it served this device: ", p))))
		}
	}()

	f()
}

// release ends a hold. The caller holds the lock.
func (d *deviceSession) release(id wire.ID) {
	h := d.holds
	if d.allowed(id) {
		h.byVariable.remove(d.held.Get(id))
	}
	if d.held.Get(id) != nil {
		d.node.sessionQuota.release(quota.Held)
	}

	d.held.Delete(id)
	delete(d.recordVariables, id)
	h.dropUnheld(id)
}

// dropUnheld ends the silo's interest in a variable if no device holds it. The caller holds the lock.
func (h *Holds) dropUnheld(id wire.ID) {
	if h.byVariable.first.Get(id) == nil {
		h.interests.Drop(id)
	}
}

// encodeBuffers pools the buffers in which messages are encoded. A session keeps a copy of the exact size.
var encodeBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (d *deviceSession) send(class session.Class, m *device.Message) {
	s := d.node.Session
	if err := d.addMarkers(class, m); err != nil {
		s.Close(errors.New(d.node.errors.Text(err.Error())))
		return
	}

	d.redact(m)
	b := encodeBuffers.Get().(*[]byte)
	*b = m.Append((*b)[:0])
	_ = s.Notify(s.Context(), session.ServiceSync, class, *b) // it fails only when the session has ended

	if cap(*b) <= maxBacklog {
		encodeBuffers.Put(b)
	}
}

// serveFetch answers a fetch. Small deltas share a message.
func (d *deviceSession) serveFetch(f *device.Fetch) {
	answer := &device.Message{}
	bytes := 0
	done := &device.Fetched{Number: f.Number}
	ids := make([]wire.ID, len(f.Wants))
	decisions := make([]error, len(f.Wants))
	for i, w := range f.Wants {
		ids[i], decisions[i] = w.Variable, errNotAsked
	}

	askedAt := make([]time.Time, len(ids))
	d.authorizeEach(ids, func(i int, err error) {
		decisions[i] = err
		askedAt[i] = time.Now()
	})

	var sent []wire.ID
	for i, w := range f.Wants {
		if decisions[i] == nil && time.Since(askedAt[i]) > hookTimeout { // slow hooks or large variables have delayed this variable since it was authorized
			decisions[i] = d.mayHold(d.node.Session.Context(), w.Variable)
		}

		var summary variablehost.Summary
		err := d.serveVariable(f, w, decisions[i], &summary, func(chunk []byte) {
			answer.Deltas = append(answer.Deltas, commit.Delta{Variable: w.Variable, Bytes: chunk})
			bytes += len(chunk)
			if bytes >= session.MaxFrame {
				d.send(session.Bulk, answer)
				answer.Deltas = nil
				bytes = 0
			}
		})
		if err != nil {
			done.Problems = append(done.Problems, device.Problem{Variable: w.Variable, Denied: isRefusal(err), Reason: reasonOf(err)})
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

// serveVariable calls send with the chunks of one variable that the device lacks. The decision is the hook's result for the
// variable.
func (d *deviceSession) serveVariable(f *device.Fetch, w device.Want, decision error, summary *variablehost.Summary, send func(chunk []byte)) error {
	ctx := d.node.Session.Context()
	h := d.holds
	id := w.Variable
	err := d.applyDecision(id, f.Number, decision)

	// A recheck has happened since the hook was asked, so ask again.
	for err == errRechecked {
		err = d.applyDecision(id, f.Number, d.mayHold(ctx, id))
	}

	if err != nil {
		return err
	}

	defer func() { // it may have been released meanwhile
		h.mu.Lock()
		defer h.mu.Unlock()
		h.dropUnheld(id)
	}()

	// The silo also forwards the ledger's deltas to devices itself (holds_cut.go), so far up to the position forwardedPos. This hold
	// may have missed them, so the replica must have applied them.
	grouped, forwardedPos := h.advanceCut()
	fetchCtx := requireCommits(ctx, grouped)
	c := variablehost.Comparison{Variable: id, Hash: w.Hash, Digest: w.Digest, After: max(f.After, forwardedPos)}
	if w.Summarise {
		c.Summary = summary
	}

	chunks, err := h.interests.Lacks(fetchCtx, c)
	// A large variable waits for d.largeMu, and for a token from the principal's semaphore and one from the silo's. Then the
	// replica is asked again.
	if errors.Is(err, variablehost.ErrLarge) {
		d.largeMu.Lock()
		defer d.largeMu.Unlock()
		defer d.node.sessionQuota.acquireLargeSemaphore(ctx)()

		select {
		case h.largeSemaphore <- struct{}{}:
			defer func() { <-h.largeSemaphore }()
		case <-ctx.Done():
			return ctx.Err()
		}

		c.Large = true
		chunks, err = h.interests.Lacks(fetchCtx, c)
		defer d.requireProgress()()
	} else if err == nil { // Small variables count as memory. Holds.largeSemaphore limits the large ones.
		size := 0
		for _, chunk := range chunks {
			size += len(chunk)
		}

		release, err := d.node.Session.Hold(size)
		if err != nil {
			return err // The device asks again.
		}
		defer release()
	}

	if errors.Is(err, wire.ErrDeleted) {
		return d.applyDecision(id, f.Number, errDeleted)
	}

	for _, chunk := range chunks {
		err = d.maySee(ctx, id, chunk)
		if err != nil {
			return d.applyDecision(id, f.Number, err)
		}
		send(chunk)
	}

	return err
}

// applyDecision records the authorization decision on a hold, and returns an error if the variable must not be sent. A non-nil
// decision ends the hold. After a recheck, it returns errRechecked once, because the decision may be older than the recheck.
func (d *deviceSession) applyDecision(id wire.ID, fetch uint64, decision error) error {
	h := d.holds
	h.mu.Lock()
	defer h.mu.Unlock()

	switch hld := d.held.Get(id); {
	case hld == nil && d.quotaErr != nil:
		return d.quotaErr
	case hld == nil || hld.fetch != fetch:
		// The device was at its limit of holds, or it has released the variable or fetched it again since.
		return fmt.Errorf("a device may hold %d variables. Release some", maxHeld)
	case decision != nil:
		d.release(id)
	case hld.needsRecheck:
		hld.needsRecheck = false
		return errRechecked
	case !hld.allowed:
		hld.allowed = true
		h.byVariable.add(hld)
	}

	return decision
}

// enqueue adds a novelty to the backlog of each device that holds the variable. With a nil novelty, or a full backlog, the
// device is told to fetch the variable instead. The caller holds the lock.
func (h *Holds) enqueue(id wire.ID, novelty []byte) {
	for hld := h.byVariable.first.Get(id); hld != nil; hld = hld.next {
		d := hld.deviceSession
		switch {
		case hld.stale:
			continue
		case novelty == nil || d.backlogBytes > maxBacklog:
			hld.stale = true
			d.backlog.Stale = append(d.backlog.Stale, id)
		default:
			d.backlog.Deltas = append(d.backlog.Deltas, commit.Delta{Variable: id, Bytes: novelty})
			d.backlogBytes += len(novelty) + len(id.Key()) + 64
		}

		d.flushSoon()
	}
}

// flushSoon starts a flush of the backlog, unless one is running. The caller holds the lock.
func (d *deviceSession) flushSoon() {
	if !d.flushing {
		d.flushing = true
		go d.runRecovering(d.flush)
	}
}

// flush sends the backlog until it is empty. Each message carries the cut of the moment at which its deltas were taken.
func (d *deviceSession) flush() {
	for {
		d.holds.mu.Lock()
		m := d.backlog
		pendingKeys := d.pendingKeys
		waiters := d.flushWaiters
		d.backlog = device.Message{}
		d.backlogBytes = 0
		d.pendingKeys = nil
		d.flushWaiters = nil
		d.flushing = len(m.Deltas)+len(m.Stale)+len(m.Revoked)+len(pendingKeys)+len(waiters) > 0 || m.Confirmed || m.Now != 0
		if !d.flushing {
			d.holds.mu.Unlock()
			return
		}

		m.Cut = d.nextCut()
		d.holds.mu.Unlock()

		// The device must receive the new keys of its ranges before it gets the cut that covers them.
		for f, keys := range pendingKeys {
			f.announceNewKeys(keys)
		}

		m.Deltas = slices.DeleteFunc(m.Deltas, func(delta commit.Delta) bool {
			large := len(delta.Bytes) > d.holds.config.MaxMessage // a fetch transfers it in chunks
			if large || d.maySee(d.node.Session.Context(), delta.Variable, delta.Bytes) != nil {
				m.Stale = append(m.Stale, delta.Variable)
				return true
			}

			return false
		})

		d.send(session.Changes, &m)
		for _, sent := range waiters {
			close(sent)
		}
	}
}
