package host

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The nearest replica coordinates a read or a write whose level is above One. Before either, fetchForLevel fetches from enough
// other replicas the changes that this replica lacks. After a write, replicate sends this replica's state to them, and waits until
// enough of them have logged it. Any two majorities share a replica, so a read at Majority sees every write that has succeeded at
// Majority. guarantees.go calls both functions on the request's goroutine. exchange.go does the transfers: pullFrom fetches from one
// silo, and syncTo sends to one silo.
//
// Majorities intersect only while the replicas stay the same. All silos of a quorum must therefore be in the coordinator's epoch (a
// sequence of views with the same storage silos: see doc.go), and the coordinator starts again if that epoch ends. It also pulls from
// the replicas of earlier epochs, as far as its history requires (level_history.go). That finds their writes, and ensures that no
// majority still believes an earlier epoch to be current.

const (
	// pullTimeout bounds the wait for other replicas before a read or a write.
	pullTimeout = 2 * time.Second
	// replicateTimeout bounds the wait for other replicas after a write.
	replicateTimeout = 10 * time.Second
)

// errOtherEpoch means that the two silos of a request may not agree on the replicas.
var errOtherEpoch = fmt.Errorf("the replicas are changing: %w", wire.ErrNotExecuted)

// viewRange holds the numbers of the first and the last view of the coordinator's epoch, as far as the coordinator knows. They
// are sent in request.before and request.after, where earlier releases ignore them. The zero value imposes no condition.
type viewRange struct{ first, last uint64 }

func (v viewRange) encode(r request) []byte {
	r.before = v.first
	r.after = v.last
	return r.append(nil)
}

// checkEpoch refuses a request that is made for a level, unless the coordinator's epoch shares a view with the current epoch
// here.
func (p *placement) checkEpoch(r request) error {
	isForLevel := r.op == opCompareHash || r.op == opSendDelta || r.op == opDiffer
	if isForLevel && !p.sharesEpoch(r) {
		return errOtherEpoch
	}

	return nil
}

// sharesEpoch reports whether the viewRange of a request is zero, or shares a view with the current epoch here.
func (p *placement) sharesEpoch(r request) bool {
	e := p.history.current()
	return r.after == 0 || r.after >= e.first && r.before <= e.last.Number
}

// checkStarted fails while the membership log is replayed, and the view is from an earlier epoch than the stored history.
func (p *placement) checkStarted() error {
	if p.view == nil || p.view.Number < p.history.current().first {
		return fmt.Errorf("silo %s is starting, and does not know the replicas yet", p.self)
	}
	return nil
}

// checkNotReplaced fails if other silos may have replaced all replicas of a variable without any of the replicas knowing. Writes
// at One continue at the new replicas, so the level All would miss them. Writes at Majority are not affected, because they wait
// for the earlier replicas. The check is needed even if every silo in the view is a replica, because the replacements may have
// joined in a later view.
func (x *exchange) checkNotReplaced() error {
	if x.cfg.Leased == nil || x.cfg.Leased() {
		return nil
	}
	return fmt.Errorf("silo %s cannot reach a majority of the silos, which may have replaced the replicas. Try again when it can", x.cfg.Self)
}

// quorumCall is the coordinator's interaction with one other silo. It must send its requests through x.
type quorumCall func(ctx context.Context, x *exchange, silo view.SiloID) error

// callInEpoch retries a call while the other silo is in another epoch, or is still catching up. It stops when e has ended here.
func (x *exchange) callInEpoch(ctx context.Context, e epoch, m view.Member, call quorumCall) error {
	for delay := firstRetryDelay; ; delay = backoff.Next(delay, maxRetryDelay) {
		placement := x.placement.Load()
		inEpoch := *x
		if !placement.inEpoch(e) {
			return errOtherEpoch
		}

		inEpoch.epoch = viewRange{e.first, placement.view.Number}
		err := call(ctx, &inEpoch, m.ID)
		if err == nil {
			return nil
		}
		if !isErrorReply(err) {
			return fmt.Errorf("%s does not answer", m.Addr)
		}

		temporary := errors.Is(err, errOtherEpoch) || errors.As(err, new(*NotCounted))
		if !temporary || !backoff.Sleep(ctx, delay) {
			return fmt.Errorf("%s: %w", m.Addr, err)
		}
	}
}

// callUntil calls the given silos concurrently. It returns the silos that have succeeded as soon as they are enough. It returns
// an error as soon as too many have failed, or the epoch has ended. This silo counts as a success without a call.
func (x *exchange) callUntil(ctx context.Context, t target, silos []view.Member, enough func([]view.SiloID) bool, call quorumCall) ([]view.SiloID, error) {
	ctx, cancel := context.WithCancel(ctx) // cancels the remaining calls
	defer cancel()

	type result struct {
		silo view.SiloID
		err  error
	}

	results := make(chan result, len(silos)) // room for one result per silo, so that no sender blocks
	current := t.placement.history.current()
	var succeeded, possible []view.SiloID
	for _, m := range silos {
		possible = append(possible, m.ID)
		switch {
		case m.ID == x.cfg.Self:
			results <- result{m.ID, nil}
		case !m.Alive():
			results <- result{m.ID, fmt.Errorf("%s is down", m.Addr)}
		default:
			go func() { results <- result{m.ID, x.callInEpoch(ctx, current, m, call)} }()
		}
	}

	var failures []string
	for !enough(succeeded) {
		if !enough(possible) {
			return nil, errors.New(strings.Join(failures, "; "))
		}

		switch r := <-results; {
		case !x.placement.Load().inEpoch(current):
			return nil, errOtherEpoch
		case r.err == nil:
			succeeded = append(succeeded, r.silo)
		default:
			failures = append(failures, r.err.Error())
			possible = slices.DeleteFunc(possible, func(silo view.SiloID) bool { return silo == r.silo })
		}
	}

	return succeeded, nil
}

// quorum calls the current replicas until as many have succeeded as the level requires.
func (x *exchange) quorum(ctx context.Context, t target, level wire.Level, call quorumCall) ([]view.SiloID, error) {
	all := t.replicas()
	required := level.Of(len(all))
	silos, err := x.callUntil(ctx, t, all, func(silos []view.SiloID) bool { return len(silos) >= required }, call)
	if err != nil {
		return nil, fmt.Errorf("the level requires %d of %d replicas (%w)", required, len(all), err)
	}

	return silos, nil
}

// fetchForLevel pulls from as many replicas as the level requires. It returns the replicas whose states were equal to the local
// state, or none if the local state has changed meanwhile.
func (x *exchange) fetchForLevel(ctx context.Context, t target, level wire.Level) ([]view.SiloID, error) {
	if level == wire.One {
		return nil, nil
	}

	for {
		equal, err := x.fetchInEpoch(ctx, t, level)
		if err == nil {
			return equal, nil
		}
		if !errors.Is(err, errOtherEpoch) {
			return nil, fmt.Errorf("variable %v: %v: %w", t.id, err, wire.ErrNotExecuted)
		}

		t.placement = x.placement.Load()
	}
}

// fetchInEpoch is one attempt of fetchForLevel. It fails with errOtherEpoch if the target's epoch has ended.
func (x *exchange) fetchInEpoch(ctx context.Context, t target, level wire.Level) ([]view.SiloID, error) {
	if err := t.placement.checkStarted(); err != nil {
		return nil, err
	}

	if level == wire.All {
		if err := x.checkNotReplaced(); err != nil {
			return nil, err
		}
	}

	var mu sync.Mutex
	var equal []view.SiloID
	hash := x.table.hash(t.id)
	pulledFrom, err := x.quorum(ctx, t, level, func(ctx context.Context, x *exchange, silo view.SiloID) error {
		same, err := x.pullFrom(ctx, t, silo, level, hash)
		mu.Lock()
		defer mu.Unlock()

		if same {
			equal = append(equal, silo)
		}

		return err
	})
	if err == nil {
		err = x.fetchEarlierWrites(ctx, t, pulledFrom, func(silos []view.SiloID, completeBefore uint64) bool {
			return t.hasEarlierWrites(level, silos, completeBefore)
		})
	}

	if err != nil || x.table.hash(t.id) != hash {
		return nil, err
	}

	mu.Lock()
	defer mu.Unlock()

	return slices.Clone(equal), nil
}

// earlierCheck reports whether this silo has the earlier writes that a caller needs, once it has pulled from the given silos.
// Those silos include this one, and completeBefore is the highest view number that target.completeBefore returns at any of them.
type earlierCheck func(consulted []view.SiloID, completeBefore uint64) bool

// fetchEarlierWrites pulls from more silos if those in pulledFrom may lack a write of an earlier epoch.
func (x *exchange) fetchEarlierWrites(ctx context.Context, t target, pulledFrom []view.SiloID, hasWrites earlierCheck) error {
	if t.canIgnoreEarlierEpochs() {
		return nil
	}
	if err := t.placement.checkStarted(); err != nil {
		return err
	}

	stores := x.cfg.storesWithData(t.placement.view)
	isSufficient := func(silos []view.SiloID, completeBefore uint64) bool {
		isNotPulled := func(m view.Member) bool { return !slices.Contains(silos, m.ID) }
		return !slices.ContainsFunc(stores, isNotPulled) || hasWrites(silos, completeBefore)
	}
	if isSufficient(append(pulledFrom, x.cfg.Self), 0) {
		return nil
	}

	// callUntil also asks whether the silos that have not answered yet could be enough, so a silo is assumed to have the highest
	// possible value of target.completeBefore until it answers.
	var completeBeforeBySilo sync.Map // of view.SiloID to uint64
	completeBeforeBySilo.Store(x.cfg.Self, uint64(0))

	enough := func(silos []view.SiloID) bool {
		var highest uint64
		for _, silo := range silos {
			completeBefore, answered := completeBeforeBySilo.Load(silo)
			if !answered {
				return isSufficient(silos, math.MaxUint64)
			}
			highest = max(highest, completeBefore.(uint64))
		}

		return isSufficient(silos, highest)
	}

	_, err := x.callUntil(ctx, t, stores, enough, func(ctx context.Context, x *exchange, silo view.SiloID) error {
		answer, err := x.pullWithReply(ctx, t, silo, wire.One, x.table.hash(t.id))
		if isErrorReply(err) && errors.Is(err, wire.ErrNoSuchKind) { // its build does not have the variable
			answer = reply{}
			err = nil
		}

		if err == nil {
			completeBeforeBySilo.Store(silo, answer.version)
		}

		return err
	})
	if err != nil {
		return fmt.Errorf("the earlier replicas are needed too (%w): start the silos that are down, or remove them", err)
	}

	return nil
}

// serveCompareHash answers opCompareHash, after waiting for the ledger position in the request. reply.more is set if the local hash
// differs from the requester's. Above the level One, only a replica that has caught up answers, because the requester counts it
// towards a quorum. serveCompareHash refuses a session's stamp (session.go) that identifies a state which this store has lost.
func (h *Host) serveCompareHash(ctx context.Context, t target, r request) (reply, error) {
	if !h.position.await(ctx, r.applied) {
		return reply{}, fmt.Errorf("silo %s has not applied the ledger up to %d yet: %w", h.cfg.Self, r.applied, wire.ErrNotExecuted)
	}
	if err := h.fence.checkToken(r.grant); err != nil {
		return reply{}, err
	}

	if r.level != wire.One {
		if err := h.placer.checkServes(t); err != nil {
			return reply{}, err
		}
	}

	for _, s := range r.stamps {
		if err := h.progress.checkOwn(t, s); err != nil {
			return reply{}, err
		}
	}

	answer := reply{more: !h.table.hasHash(t.id, r.hash)}
	if t.placement.view != nil {
		answer.view, answer.version = t.placement.view.Number, t.completeBefore()
	}

	return answer, nil
}

// replicate returns once enough replicas for the level have logged the local state. Replicas that were equal before the write need
// only its delta.
func (x *exchange) replicate(ctx context.Context, t target, level wire.Level, delta []byte, equal []view.SiloID) error {
	if level == wire.One || x.cfg.hooks.ignoreGuarantees.On() {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, replicateTimeout)
	defer cancel()

	id := t.id
	send := func(ctx context.Context, x *exchange, silo view.SiloID) error {
		if len(delta) == 0 || !slices.Contains(equal, silo) {
			return x.syncTo(ctx, silo, id.Kind(), []string{id.Key()})
		}
		_, err := x.remote.ask(ctx, silo, x.epoch.encode(request{op: opSendDelta, kind: id.Kind(), key: id.Key(), body: delta}))
		return err
	}

	_, err := x.quorum(ctx, t, level, send)
	for errors.Is(err, errOtherEpoch) {
		// Fetching ensures that the earlier replicas know the new epoch. Otherwise they could serve reads without the write.
		t.placement = x.placement.Load()
		_, err = x.fetchInEpoch(ctx, t, level)
		if err == nil {
			_, err = x.quorum(ctx, t, level, send)
		}
	}

	return err
}
