package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A session token ensures that a caller never sees an older state than before, at any replica. After a read or a write in a
// session, the replica returns a stamp, which identifies its state of the variable. A wire.Stamp has the silo, its incarnation
// (Run), a Number that increases with each stamp, the silo's View, and the state's Hash unless the state is large.
//
// The next replica calls ensureIncludes, and serves the session only once it has the stamped state. That is the case if it has
// the same hash, if the first replica has confirmed the stamp, or after it has fetched from the first replica. To confirm stamps,
// a goroutine per peer (runConfirmations) sends the peer the stamped states. It then sends an opConfirmStamps, which states that
// the peer has the states of the stamps with numbers above request.before and up to request.after. This confirmation lets a
// session continue after the replica that issued its stamp has failed.
//
// The high bits of a Number are the store's count of fsyncs. A store that has started from an outdated copy of its directory can
// therefore detect that it has lost a stamped state (progress.hasLost).

const (
	// minConfirmInterval is the shortest delay between two rounds of confirmations. After a long round, the delay is four times that
	// round's duration.
	minConfirmInterval = 20 * time.Millisecond
	// maxUnconfirmed limits the variables that are pending for one silo. If it is exceeded, their stamps are never confirmed to
	// that silo.
	maxUnconfirmed = 1 << 16
	// maxConfirmAttempts is how many consecutive rounds may go unanswered before this silo abandons their stamps, and never
	// confirms them.
	maxConfirmAttempts = 30
	// maxConfirmedRanges limits the ranges of stamps that are remembered per silo. A new range begins when that silo restarts or
	// abandons stamps.
	maxConfirmedRanges = 16
	// maxEpochs is how many changes of the storage silos (see doc.go) a confirmed stamp outlives.
	maxEpochs = 16
)

// sessions tracks the stamps that this silo has issued, and those that other silos have confirmed. Its lock comes before
// replicator.mu.
type sessions struct {
	cfg        *Config
	lifetime   *lifetime
	table      *table
	queue      *queue
	progress   *progress
	remote     *Client
	exchange   *exchange
	replicator *replicator
	committer  *committer

	mu              sync.Mutex
	number          uint64                              // the number of the last stamp
	pendingByPeer   map[view.SiloID]*unconfirmedStamps  // what this silo has yet to confirm, by peer
	confirmedByPeer map[machine.NodeID][]confirmedRange // what each peer has confirmed, oldest first
}

// unconfirmedStamps holds the variables that were stamped since the last round for a silo began.
type unconfirmedStamps struct {
	ids     map[wire.ID]struct{}
	after   uint64 // this silo has given up confirming the stamps up to this number
	running bool
}

// confirmedRange is a range of stamps of one incarnation of another silo. This silo has their states, for the variables of which
// it was a replica.
type confirmedRange struct{ incarnation, after, upTo uint64 }

// stamp returns the stamp of a variable's state, once that state is durable. It returns no stamp if there is no session or no
// state.
func (ss *sessions) stamp(ctx context.Context, t target, d guarantees) ([]wire.Stamp, error) {
	if !d.session {
		return nil, nil
	}

	v := ss.table.get(t.id)
	if v == nil || !v.large.Load() && v.Hash() == 0 {
		return nil, ss.table.err()
	}

	if ss.isLowOnStamps() {
		ss.committer.requireSync() // the next fsync starts a new range of stamp numbers
	}

	if !ss.committer.allDurable() {
		// Wait for the disk first. The stamp replaces the session's earlier stamps, whose states this store could otherwise still
		// lose in a crash.
		if err := ss.queue.awaitDurable(ctx); err != nil {
			return nil, err
		}
	}

	return []wire.Stamp{ss.nextStamp(t, v)}, nil // issued after the wait, so that its count of fsyncs covers all that the session has seen
}

// isLowOnStamps reports whether half of the stamp numbers that are available until the next fsync are used. A stamp's number is
// the store's count of fsyncs, followed by a counter of stampBits bits.
func (ss *sessions) isLowOnStamps() bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.number > ss.progress.now().stamp().Number+1<<(stampBits-1)
}

// nextStamp stamps the current state of v, and records that this silo has to confirm it to the other replicas.
func (ss *sessions) nextStamp(t target, v *variable) wire.Stamp {
	ss.mu.Lock()
	defer ss.mu.Unlock()

	ss.number = max(ss.number+1, ss.progress.now().stamp().Number)
	s := wire.Stamp{Silo: uint64(nodeOf(ss.cfg.Self)), Run: ss.cfg.Incarnation, Number: ss.number, View: t.placement.view.Number}
	if !v.large.Load() { // some types hash all their elements
		s.Hash = v.Hash() // under the lock, so that a later stamp has a later state
	}

	for _, m := range t.replicas() {
		if m.ID == ss.cfg.Self {
			continue
		}

		u := ss.pendingByPeer[m.ID]
		if u == nil {
			ss.forgetDeparted()
			// Earlier stamps are left out, because they may have been abandoned before the store was forgotten.
			u = &unconfirmedStamps{ids: map[wire.ID]struct{}{}, after: ss.number - 1}
			ss.pendingByPeer[m.ID] = u
		}

		u.ids[t.id] = struct{}{}
		if len(u.ids) > maxUnconfirmed {
			u.ids = map[wire.ID]struct{}{}
			u.after = ss.number
		}

		if !u.running {
			u.running = true
			ss.replicator.spawn(func() { ss.runConfirmations(m.ID, u) })
		}
	}

	return s
}

// runConfirmations confirms stamps to a silo, round by round, until nothing is left or the host closes.
func (ss *sessions) runConfirmations(silo view.SiloID, u *unconfirmedStamps) {
	for delay, failures := minConfirmInterval, 0; ; {
		if !backoff.Sleep(ss.lifetime.ctx, delay) {
			return
		}

		ss.mu.Lock()
		ids := u.ids
		r := request{op: opConfirmStamps, incarnation: ss.cfg.Incarnation, before: u.after, after: ss.number}
		u.ids = map[wire.ID]struct{}{}
		u.running = len(ids) > 0
		ss.mu.Unlock()

		if len(ids) == 0 {
			return
		}

		start := time.Now()
		err := ss.confirmStamps(silo, ids, r)
		if err == nil {
			delay = max(minConfirmInterval, 4*time.Since(start))
			failures = 0
			continue
		}

		ss.cfg.Logger.Debug("variable: cannot confirm session tokens", "to", string(silo), "error", err)
		ss.mu.Lock()
		delay = handoverRetryDelay
		failures = failures + 1
		if failures < maxConfirmAttempts && !isErrorReply(err) {
			maps.Copy(u.ids, ids)
		} else { // the silo may no longer be a replica of one of the variables
			u.after = max(u.after, r.after)
		}
		ss.mu.Unlock()
	}
}

// confirmStamps runs one round. It sends a silo the changes to the variables that it lacks, and then the opConfirmStamps request r.
func (ss *sessions) confirmStamps(silo view.SiloID, ids map[wire.ID]struct{}, r request) error {
	ctx, cancel := context.WithTimeout(ss.lifetime.ctx, replicateTimeout)
	defer cancel()

	keys := map[string][]string{}
	for id := range ids {
		keys[id.Kind()] = append(keys[id.Kind()], id.Key())
	}

	for kind, all := range keys {
		for batch := range slices.Chunk(all, maxPerRequest) {
			if err := ss.exchange.syncTo(ctx, silo, kind, batch); err != nil {
				return err
			}
		}
	}

	_, err := ss.remote.ask(ctx, silo, r.append(nil))
	return err
}

// onConfirmStamps handles opConfirmStamps.
func (ss *sessions) onConfirmStamps(from view.SiloID, r request) {
	ss.mu.Lock()
	defer ss.mu.Unlock()

	all := ss.confirmedByPeer[nodeOf(from)]
	if i := slices.IndexFunc(all, func(v confirmedRange) bool { return v.incarnation == r.incarnation && v.after == r.before }); i >= 0 {
		all[i].upTo = max(all[i].upTo, r.after)
		return
	}

	ss.forgetDeparted()
	ss.confirmedByPeer[nodeOf(from)] = appendBounded(all, confirmedRange{r.incarnation, r.before, r.after}, maxConfirmedRanges)
}

// appendBounded returns a copy of a list with e appended, and drops the oldest elements beyond limit.
func appendBounded[E any](all []E, e E, limit int) []E {
	return append(slices.Clone(all[max(0, len(all)+1-limit):]), e)
}

// isConfirmed reports whether the issuer of a stamp has confirmed it to this silo.
func (ss *sessions) isConfirmed(s wire.Stamp) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return slices.ContainsFunc(ss.confirmedByPeer[machine.NodeID(s.Silo)], func(v confirmedRange) bool {
		return v.incarnation == s.Run && v.after < s.Number && s.Number <= v.upTo
	})
}

// ranConcurrently reports whether the incarnation that issued a stamp has ever confirmed stamps to this incarnation, which proves
// that both ran at the same time.
func (ss *sessions) ranConcurrently(s wire.Stamp) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return slices.ContainsFunc(ss.confirmedByPeer[machine.NodeID(s.Silo)], func(v confirmedRange) bool { return v.incarnation == s.Run })
}

// epoch is a sequence of consecutive views with the same storage silos. It holds the number of the first view, and the last view.
type epoch struct {
	first uint64
	last  *view.Table
}

// wasReplica reports whether this silo is known to have been a replica in the view of that number.
func (t target) wasReplica(number uint64) bool {
	wasReplicaIn := func(e epoch) bool {
		return e.first <= number && number <= e.last.Number && isReplica(e.last, t.kind, t.id, t.placement.self)
	}
	return wasReplicaIn(epoch{t.placement.since, t.placement.view}) || slices.ContainsFunc(t.placement.epochs, wasReplicaIn)
}

// ensureIncludes ensures that the local state includes the state that a stamp identifies, and fetches from the stamp's silo if
// necessary. The error is wire.ErrBehind if that fails, and wire.ErrSessionLost if the stamped state is permanently lost.
func (ss *sessions) ensureIncludes(ctx context.Context, t target, s wire.Stamp) error {
	if ss.table.deleted.has(t.id) { // a deletion is later than every state
		return nil
	}

	// The stamp is from before the cluster was restored from a backup.
	if ss.cfg.FirstView != nil && s.View < ss.cfg.FirstView() {
		return fmt.Errorf("variable %v: %w", t.id, wire.ErrSessionLost)
	}
	if s.Silo == uint64(nodeOf(ss.cfg.Self)) {
		return ss.progress.checkOwn(t, s)
	}

	// A silo confirms stamps only for the variables of which the peer was a replica when it issued the stamp.
	if t.wasReplica(s.View) && ss.isConfirmed(s) {
		return nil
	}

	// A store that was rolled back assigns its lost dots to other elements, and equal hashes then prove nothing. Equal hashes do
	// suffice for a stamp without a count of fsyncs, and if the stamp's incarnation has confirmed stamps to this one. Otherwise the
	// stamp's silo is asked whether it has lost the state. If it does not answer quickly, the equal hash is accepted.
	equal := s.Hash != 0 && ss.table.hasHash(t.id, s.Hash)
	if equal && (progressOf(s).Position < firstSyncCount || ss.ranConcurrently(s)) {
		return nil
	}

	if equal {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
	}

	err := wire.ErrBehind
	for _, m := range t.placement.view.Members {
		if uint64(nodeOf(m.ID)) == s.Silo && m.Alive() {
			_, err = ss.exchange.pullFrom(ctx, t, m.ID, wire.One, ss.table.hash(t.id), s)
		}
	}

	if errors.Is(err, wire.ErrSessionLost) {
		return fmt.Errorf("variable %v: %w", t.id, wire.ErrSessionLost)
	}
	if err != nil && !equal {
		return fmt.Errorf("variable %v: %w: %w", t.id, wire.ErrNotExecuted, wire.ErrBehind)
	}

	return nil
}

// checkOwn refuses a stamp whose state this store has lost in a rollback.
func (pr *progress) checkOwn(t target, s wire.Stamp) error {
	if pr.hasLost(s) {
		return fmt.Errorf("variable %v: %w", t.id, wire.ErrSessionLost)
	}
	return nil
}

// hideHashes removes the hashes from the stamps of a write, if writers may lack permission to read. A hash would let the writer
// confirm a guess of the state.
func (c *Config) hideHashes(stamps []wire.Stamp) {
	for i := range stamps {
		if c.BlindWriters {
			stamps[i].Hash = 0
		}
	}
}
