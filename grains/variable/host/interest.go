package host

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/keymap"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo's gateway, which is the part that serves devices, notifies them of changes to the variables that they hold. The silo is seldom
// a replica of those variables, and keeps no copy. Instead it subscribes to each variable (registers an interest) at one replica,
// which is called the source.
//
//  1. The first interest at another silo starts a goroutine (listen). It opens a subscription with an opSubscription request, and
//     then long-polls with further ones. Each request has the subscription's id in request.version. A source on this silo needs
//     only a watcher.
//  2. Lacks begins the interest, and returns the changes that the device's state lacks (opMissingChanges, with the interest's
//     serial number in request.from). The source registers the interest before it reads its state, so no novelty (the part of a delta
//     that was new to the state) is missed in between.
//  3. From then on, the polls return every novelty. They also tell the source which interests have ended. The serial number
//     prevents such a notice from ending a later interest in the same variable.
//
// If a poll fails, or the source ceases to be a replica, the interest is lost, and the gateway has to call Lacks again. The
// source's side is in interest_subscriber.go, and interests in prefixes of keys are in interest_prefix.go.

// Interests is the set of variables whose novelties a silo forwards to its devices. Its methods may be called from any goroutine.
type Interests struct {
	host    *Host
	changed func(id wire.ID, novelty []byte)
	lost    func(wire.ID)
	ctx     context.Context
	stop    func()
	running sync.WaitGroup

	mu       sync.Mutex
	byID     keymap.Map[wire.ID, *interest]
	sources  map[view.SiloID]*source
	serial   uint64
	progress map[uint64]Progress // the last state that each source has reported, by store: see rollback_progress.go

	// See interest_prefix.go.
	prefixes       Prefixes[uint64] // the serial of each prefix's interest
	onPrefixChange func(wire.ID)
	onMissed       func()
}

// interest records the source of a variable's novelties. Its serial distinguishes it from earlier interests in the same variable.
type interest struct {
	id     wire.ID
	source *source
	serial uint64
	served atomic.Bool // the source has answered a call of Lacks, so devices rely on this interest
}

// Key implements keymap.Keyed.
func (i *interest) Key() wire.ID { return i.id }

// source represents a source: it is this silo's subscription at one replica, which carries all interests there. After a failure
// it is replaced, and never resumed.
type source struct {
	silo   view.SiloID
	id     uint64
	opened chan struct{} // closed when err is set
	err    error
	ended  []changeNotice // the ended interests, with their serials, that the replica has not been told about yet
}

// ErrLarge means that a variable differs from the device's state, and is too large to compare without Comparison.Large.
var ErrLarge = errors.New("the variable is large")

// errLagging means that a replica has not applied the ledger up to Comparison.After.
var errLagging = fmt.Errorf("its replica has not yet applied all that the device has seen of the ledger: %w", wire.ErrNotExecuted)

// Interests returns an empty set of interests. changed is called with each novelty. lost is called when an interest has ended, so
// that later novelties of its variable may be missed. Both must return quickly.
func (h *Host) Interests(changed func(id wire.ID, novelty []byte), lost func(wire.ID)) *Interests {
	in := &Interests{host: h, changed: changed, lost: lost, sources: map[view.SiloID]*source{}, progress: map[uint64]Progress{}}
	ctx, cancel := context.WithCancel(h.lifetime.ctx)

	unwatch := h.Watch(func(id wire.ID) bool {
		in.mu.Lock()
		defer in.mu.Unlock()
		i := in.byID.Get(id)
		return i != nil && i.source.silo == h.cfg.Self
	}, changed)

	in.ctx = ctx
	in.stop = func() {
		unwatch()
		cancel()
	}

	in.running.Go(in.watchReplicas)
	return in
}

// Close ends all interests.
func (in *Interests) Close() {
	in.mu.Lock()
	in.stop()
	in.mu.Unlock()
	in.running.Wait()
}

// Comparison describes a device's state of a variable, for [Interests.Lacks].
type Comparison struct {
	Variable wire.ID
	Hash     uint64
	Digest   []byte // nil if the state is empty
	// After is the position of the ledger that the replica must have applied.
	After uint64
	// Large allows a large variable to be compared.
	Large bool
	// Summary, if not nil, receives the summary of the state from which the answer is computed. Earlier releases leave it zero.
	Summary *Summary
}

// Lacks returns, in chunks, the changes that a state lacks, and begins an interest in the variable. It returns ErrLarge if the
// variable is too large to compare. If the source has not applied c.After, an interest that other devices rely on stays in place,
// and the caller retries later.
//
// If the consistency of ctx is Validated, the source must also have every commit up to c.After, including those from before it
// became a replica (ledger_committed.go).
func (in *Interests) Lacks(ctx context.Context, c Comparison) (chunks [][]byte, err error) {
	h := in.host
	id := c.Variable
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	err = firstError(err, CheckID(id), h.table.checkNotDeleted(id))
	if err != nil {
		return nil, err
	}

	c.After = max(c.After, h.remote.recent.positionOf(id)) // the device may have started that transaction
	err = retryWhileMoving(ctx, func() error {
		err := fmt.Errorf("variable %v: none of its replicas is up: %w", id, wire.ErrNotExecuted)
		for silo := range in.candidates(k, id) {
			i := in.begin(id, silo)
			chunks, err = in.ask(ctx, k, i, c)
			switch {
			case err == nil || errors.Is(err, ErrLarge):
				i.served.Store(true)
				return err
			// These errors leave the interest as it is. Any other ends it, and the next replica is tried.
			case errors.Is(err, errLagging) && i.served.Load(), errors.Is(err, wire.ErrDecode), errors.Is(err, wire.ErrDeleted), ctx.Err() != nil:
				return err
			}

			in.endInterests(func(other *interest) bool { return other == i }, id)
		}

		return err
	})

	return chunks, err
}

// candidates yields the replicas that are up: this silo first, and then the others in the order in which reads try them. It
// computes the others only if they are needed.
func (in *Interests) candidates(k *wire.VariableKind, id wire.ID) iter.Seq[view.SiloID] {
	return func(yield func(view.SiloID) bool) {
		v := in.host.placer.placementFor(k, id).view
		self := in.host.cfg.Self
		if v == nil || isReplica(v, k, id, self) && !yield(self) {
			return
		}

		for _, m := range nearestFirst(v, k, id, in.host.remote.firstZone(v, self)) {
			if m.ID != self && m.Alive() && !yield(m.ID) {
				return
			}
		}
	}
}

// begin returns the interest in a variable. If there is none, it creates one at the given silo.
func (in *Interests) begin(id wire.ID, silo view.SiloID) *interest {
	in.mu.Lock()
	defer in.mu.Unlock()

	if i := in.byID.Get(id); i != nil {
		return i
	}

	in.serial++
	i := &interest{id: id, source: in.sourceAt(silo), serial: in.serial}
	in.byID.Put(i)

	return i
}

// sourceAt returns the source at a silo, and creates one if there is none. The caller holds mu.
func (in *Interests) sourceAt(silo view.SiloID) *source {
	s := in.sources[silo]
	if s == nil {
		s = &source{silo: silo, id: rand.Uint64() | 1, opened: make(chan struct{}), err: in.ctx.Err()}
		in.sources[silo] = s
		if silo == in.host.cfg.Self || s.err != nil {
			close(s.opened)
		} else {
			in.running.Go(func() { in.listen(s) })
		}
	}

	return s
}

// await waits until the source is open, or returns the error that prevented it.
func (s *source) await(ctx context.Context) error {
	select {
	case <-s.opened:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ask sends a comparison to the source of an interest.
func (in *Interests) ask(ctx context.Context, k *wire.VariableKind, i *interest, c Comparison) (chunks [][]byte, err error) {
	h := in.host
	s := i.source
	validated := wire.ConsistencyOf(ctx).Validated
	switch err := s.await(ctx); {
	case err != nil:
		return nil, err
	case s.silo == h.cfg.Self:
		return h.subscribers.missingChanges(ctx, k, c, validated)
	}

	client := h.remote
	if c.Large {
		client = h.exchange.bulk
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, longPollTimeout)
		defer cancel()
	}

	r := request{
		op:      opMissingChanges,
		kind:    c.Variable.Kind(),
		key:     c.Variable.Key(),
		hash:    c.Hash,
		body:    c.Digest,
		applied: c.After,
		pages:   c.Large,
		version: s.id,
		from:    i.serial,
	}

	r.validated = validated
	r.summarise = c.Summary != nil
	if len(c.Digest) > largeBytes && !c.Large {
		return nil, ErrLarge
	}

	answer, err := client.ask(ctx, s.silo, r.append(nil))
	if err != nil {
		return nil, err
	}

	// answer.more means that the source has not compared the states. It lags if answer.at is set, and otherwise the variable is
	// too large.
	if answer.more && answer.at != 0 {
		return nil, errLagging
	}
	if answer.more {
		return nil, ErrLarge
	}

	if c.Summary != nil {
		*c.Summary = answer.summary
	}

	in.noteProgress(answer)
	err = answer.items.each(func(i item) { chunks = append(chunks, i.delta) })
	return chunks, err
}

// Drop ends the interest in a variable.
func (in *Interests) Drop(id wire.ID) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.drop(id)
}

func (in *Interests) drop(id wire.ID) {
	i := in.byID.Get(id)
	in.byID.Delete(id)
	if i != nil && i.source.silo != in.host.cfg.Self {
		i.source.ended = append(i.source.ended, changeNotice{id: id, serial: i.serial})
	}
}

// endInterests ends the interests for which isLost returns true, and calls lost for each. It checks the variables in ids, or all
// variables if ids is empty.
func (in *Interests) endInterests(isLost func(*interest) bool, ids ...wire.ID) {
	in.mu.Lock()
	if len(ids) == 0 {
		for i := range in.byID.Values() {
			ids = append(ids, i.id)
		}
	}

	ids = slices.DeleteFunc(ids, func(id wire.ID) bool {
		i := in.byID.Get(id)
		return i == nil || !isLost(i)
	})

	for _, id := range ids {
		in.drop(id)
	}
	in.mu.Unlock()

	for _, id := range ids {
		in.lost(id)
	}
}

// listen polls a replica for novelties until a poll fails.
func (in *Interests) listen(s *source) {
	ask := func(r request) (reply, error) {
		ctx, cancel := context.WithTimeout(in.ctx, 2*longPollTimeout)
		defer cancel()
		r.op = opSubscription
		r.version = s.id
		return in.host.remote.ask(ctx, s.silo, r.append(nil))
	}

	_, err := ask(request{})
	s.err = err
	close(s.opened)

	for err == nil {
		in.mu.Lock()
		var ended []byte
		for ; len(s.ended) > 0 && len(ended) < in.host.cfg.Limit/2; s.ended = s.ended[1:] {
			ended = s.ended[0].append(ended)
		}
		in.mu.Unlock()

		var answer reply
		answer, err = ask(request{resumed: true, body: ended})
		if err == nil {
			in.noteProgress(answer)
			err = eachNotification(answer.body, func(n changeNotice) {
				switch {
				case n.ofPrefix && n.id.IsZero(): // the source has ended the interests in all prefixes
					in.reportMissed()
				case n.ofPrefix: // a variable under a prefix has changed
					in.onPrefixChange(n.id)
				case n.novelty != nil:
					in.changed(n.id, n.novelty)
				default:
					// Without a novelty, the source has ended the interest in that variable.
					in.endInterests(func(i *interest) bool { return i.source == s }, n.id)
				}
			})
		}
	}

	in.mu.Lock()
	delete(in.sources, s.silo)
	in.mu.Unlock()

	// An open subscription may also have had interests in prefixes. reportMissed tells the gateway to renew them.
	in.endInterests(func(i *interest) bool { return i.source == s })
	if s.err == nil {
		in.reportMissed()
	}
}

// watchReplicas ends the interests whose sources are no longer replicas.
func (in *Interests) watchReplicas() {
	t := time.NewTicker(time.Second)
	defer t.Stop()

	for since := uint64(0); ; {
		in.host.cfg.Views.Lull.Await(in.ctx.Done()) // pauses while a test skips idle time
		select {
		case <-in.ctx.Done():
			return
		case <-t.C:
			backoff.Align(t, time.Second) // so that the process wakes once for all its tickers
		}

		// placement.since changes whenever the storage silos (see doc.go) do. A new storage silo knows none of the interests in prefixes
		// (interest_prefix.go).
		if placement := in.host.placement.Load(); placement.since != since {
			since = placement.since
			in.reportMissed()
			in.endInterests(func(i *interest) bool {
				return !isReplica(placement.view, in.host.cfg.Kinds[i.id.Kind()].Variable(), i.id, i.source.silo)
			})
		}
	}
}
