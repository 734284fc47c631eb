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

// A silo's gateway tells its devices of the changes of variables that they hold. The silo is seldom a replica of those, and
// keeps no copy. Instead it has an interest in each variable at one replica, its source.
//
//  1. The first interest at another silo starts a goroutine (listen). It opens a subscription with an opNews, and then polls
//     with more of them. Each request names the subscription in version. A source on this silo needs only a watcher.
//  2. Lacks begins the interest, and returns what the device's state lacks (opLacks, with the interest's serial in from). The
//     source registers the interest before it reads its state, so no novelty falls between the two.
//  3. From then on the polls bring every novelty. They also tell the source which interests have ended. The serial keeps
//     such a notice from ending a later interest in the same variable.
//
// If a poll fails, or the source ceases to be a replica, the interest is lost, and the gateway has to call Lacks again. The
// other end is in subscriber.go, and interests in prefixes of keys are in prefix.go.

// Interests are the variables whose novelties a silo passes on. Its methods may be called from any goroutine.
type Interests struct {
	host    *Host
	changed func(id wire.ID, novelty []byte)
	lost    func(wire.ID)
	life    context.Context
	end     func()
	running sync.WaitGroup

	mu       sync.Mutex
	of       keymap.Map[wire.ID, *interest]
	sources  map[view.SiloID]*source
	serial   uint64
	progress map[uint64]Progress // of the sources, by their stores

	// See prefix.go.
	prefixes Prefixes[uint64] // their serials
	named    func(wire.ID)
	missed   func()
}

// interest is where the novelties of a variable come from. Its serial tells it from an earlier one that has ended.
type interest struct {
	id     wire.ID
	source *source
	serial uint64
	served atomic.Bool // the source has answered a comparison, so devices rely on it
}

// Key implements keymap.Keyed.
func (i *interest) Key() wire.ID { return i.id }

// source is this silo's subscription at one replica, which carries all interests there. After a failure it is replaced, and
// never resumed.
type source struct {
	silo   view.SiloID
	id     uint64
	opened chan struct{} // closed when err is set
	err    error
	ended  []news // interests, by their serials, that the replica has not been told of yet
}

// ErrLarge says that a variable differs, and is too large to compare without Comparison.Large.
var ErrLarge = errors.New("the variable is large")

// errLags says that a replica has not applied Comparison.After.
var errLags = fmt.Errorf("its replica has not yet applied all that the device has seen of the ledger: %w", wire.ErrNotExecuted)

// Interests returns an empty set of interests. changed is called with each novelty, and lost when some may be missed from now
// on: the interest has ended then. Both must be quick.
func (h *Host) Interests(changed func(id wire.ID, novelty []byte), lost func(wire.ID)) *Interests {
	in := &Interests{host: h, changed: changed, lost: lost, sources: map[view.SiloID]*source{}, progress: map[uint64]Progress{}}
	life, cancel := context.WithCancel(h.lifetime.ctx)
	unwatch := h.Watch(func(id wire.ID) bool {
		in.mu.Lock()
		defer in.mu.Unlock()
		i := in.of.Get(id)
		return i != nil && i.source.silo == h.cfg.Self
	}, changed)
	in.life, in.end = life, func() { unwatch(); cancel() }
	in.running.Go(in.watchReplicas)
	return in
}

// Close ends all interests.
func (in *Interests) Close() {
	in.mu.Lock()
	in.end()
	in.mu.Unlock()
	in.running.Wait()
}

// Comparison describes a device's state of a variable, for [Interests.Lacks].
type Comparison struct {
	Variable wire.ID
	Hash     uint64
	Digest   []byte // nil: the state is empty
	// After is the position of the ledger that the replica must have applied.
	After uint64
	// Large allows a large variable to be compared.
	Large bool
	// Summary, if not nil, is set to that of the state from which the answer is made. Earlier releases leave it zero.
	Summary *Summary
}

// Lacks returns what a state lacks, in pieces, and begins an interest in the variable. The error is ErrLarge if that applies.
// An interest that others rely on does not end because its source has not applied c.After: the caller tries again later.
func (in *Interests) Lacks(ctx context.Context, c Comparison) (pieces [][]byte, err error) {
	h, id := in.host, c.Variable
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err = firstOf(err, CheckID(id), h.table.checkLives(id)); err != nil {
		return nil, err
	}
	c.After = max(c.After, h.remote.recent.of(id)) // the device may have begun that block
	err = retryWhileNew(ctx, func() error {
		err := fmt.Errorf("variable %v: none of its replicas is up: %w", id, wire.ErrNotExecuted)
		for silo := range in.candidates(k, id) {
			i := in.begin(id, silo)
			switch pieces, err = in.ask(ctx, k, i, c); {
			case err == nil || errors.Is(err, ErrLarge):
				i.served.Store(true)
				return err
			// These errors leave the interest as it is. Any other ends it, and the next replica is tried.
			case errors.Is(err, errLags) && i.served.Load(), errors.Is(err, wire.ErrDecode), errors.Is(err, wire.ErrDeleted), ctx.Err() != nil:
				return err
			}
			in.lose(func(now *interest) bool { return now == i }, id)
		}
		return err
	})
	return pieces, err
}

// candidates yields the replicas that are up, this silo first, then in the order of reads. It lists the others only if they are needed.
func (in *Interests) candidates(k *wire.VariableKind, id wire.ID) iter.Seq[view.SiloID] {
	return func(yield func(view.SiloID) bool) {
		v, self := in.host.placer.replicaBy(k, id).view, in.host.cfg.Self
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

// begin returns the interest in a variable. If there is none, it begins one at that silo.
func (in *Interests) begin(id wire.ID, silo view.SiloID) *interest {
	in.mu.Lock()
	defer in.mu.Unlock()
	if i := in.of.Get(id); i != nil {
		return i
	}
	in.serial++
	i := &interest{id: id, source: in.sourceAt(silo), serial: in.serial}
	in.of.Put(i)
	return i
}

// sourceAt returns the source at a silo, and begins one if there is none. The caller holds mu.
func (in *Interests) sourceAt(silo view.SiloID) *source {
	s := in.sources[silo]
	if s == nil {
		s = &source{silo: silo, id: rand.Uint64() | 1, opened: make(chan struct{}), err: in.life.Err()}
		if in.sources[silo] = s; silo == in.host.cfg.Self || s.err != nil {
			close(s.opened)
		} else {
			in.running.Go(func() { in.listen(s) })
		}
	}
	return s
}

// await waits until the source is open, or says why it is not.
func (s *source) await(ctx context.Context) error {
	select {
	case <-s.opened:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ask has the source of an interest answer a comparison.
func (in *Interests) ask(ctx context.Context, k *wire.VariableKind, i *interest, c Comparison) (pieces [][]byte, err error) {
	h, s := in.host, i.source
	switch err := s.await(ctx); {
	case err != nil:
		return nil, err
	case s.silo == h.cfg.Self:
		return h.subscribers.lacks(ctx, k, c)
	}
	by := h.remote
	if c.Large {
		by = h.exchange.bulk
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, tailTime)
		defer cancel()
	}
	r := request{op: opLacks, kind: c.Variable.Kind(), key: c.Variable.Key(), hash: c.Hash, body: c.Digest, applied: c.After, pages: c.Large, version: s.id, from: i.serial}
	r.summarise = c.Summary != nil
	if len(c.Digest) > largeBytes && !c.Large {
		return nil, ErrLarge
	}
	answer, err := by.ask(ctx, s.silo, r.append(nil))
	if err != nil {
		return nil, err
	}
	// more says that the source has not compared: it lags if at is set, and otherwise the variable is large.
	if answer.more && answer.at != 0 {
		return nil, errLags
	}
	if answer.more {
		return nil, ErrLarge
	}
	if c.Summary != nil {
		*c.Summary = answer.summary
	}
	in.noteProgress(answer)
	err = answer.items.each(func(i item) { pieces = append(pieces, i.delta) })
	return pieces, err
}

// Drop ends the interest in a variable.
func (in *Interests) Drop(id wire.ID) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.drop(id)
}

func (in *Interests) drop(id wire.ID) {
	i := in.of.Get(id)
	if in.of.Delete(id); i != nil && i.source.silo != in.host.cfg.Self {
		i.source.ended = append(i.source.ended, news{id: id, serial: i.serial})
	}
}

// lose ends the interests for which gone is true, and calls lost for each. It looks at the variables in among, or at all if
// there are none.
func (in *Interests) lose(gone func(*interest) bool, among ...wire.ID) {
	in.mu.Lock()
	if len(among) == 0 {
		for i := range in.of.Values() {
			among = append(among, i.id)
		}
	}
	among = slices.DeleteFunc(among, func(id wire.ID) bool {
		i := in.of.Get(id)
		return i == nil || !gone(i)
	})
	for _, id := range among {
		in.drop(id)
	}
	in.mu.Unlock()
	for _, id := range among {
		in.lost(id)
	}
}

// listen asks a replica for novelties until that fails once.
func (in *Interests) listen(s *source) {
	ask := func(r request) (reply, error) {
		ctx, cancel := context.WithTimeout(in.life, 2*tailTime)
		defer cancel()
		r.op, r.version = opNews, s.id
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
		if answer, err = ask(request{resumed: true, body: ended}); err == nil {
			in.noteProgress(answer)
			err = eachNews(answer.body, func(n news) {
				switch {
				case n.ofPrefix && n.id.IsZero(): // the source has ended the interests in all prefixes
					in.miss()
				case n.ofPrefix: // a variable under a prefix has changed
					in.named(n.id)
				case n.novelty != nil:
					in.changed(n.id, n.novelty)
				default:
					// Without a novelty, the source has ended the interest in that variable.
					in.lose(func(i *interest) bool { return i.source == s }, n.id)
				}
			})
		}
	}
	in.mu.Lock()
	delete(in.sources, s.silo)
	in.mu.Unlock()
	// A subscription that was open may have had interests in prefixes too. miss tells the gateway to renew those.
	if in.lose(func(i *interest) bool { return i.source == s }); s.err == nil {
		in.miss()
	}
}

// watchReplicas ends the interests whose sources are no replicas any more.
func (in *Interests) watchReplicas() {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for since := uint64(0); ; {
		in.host.cfg.Views.Lull.Await(in.life.Done())
		select {
		case <-in.life.Done():
			return
		case <-t.C:
			backoff.Align(t, time.Second)
		}
		// since changes with the keepers. A new keeper knows none of the prefixes.
		if at := in.host.placement.Load(); at.since != since {
			since = at.since
			in.miss()
			in.lose(func(i *interest) bool {
				return !isReplica(at.view, in.host.cfg.Kinds[i.id.Kind()].Variable(), i.id, i.source.silo)
			})
		}
	}
}
