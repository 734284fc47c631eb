package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo may follow a kind, or a subset of its keys (a view.Share). It then keeps copies of variables of
// which it is not a replica, for its dataflow views and processes. No write waits for these copies. Follow and FollowShare change
// the placement, and the announcer's goroutine informs the other silos (opFollowing). From then on, the state machines of the
// replicas send their new changes to this silo. Gather fetches the current states immediately, for a caller that cannot wait for
// that.

// following lists what a silo follows, in addition to the variables of which it is a replica. It is immutable.
type following struct {
	incarnation, version uint64
	kinds                map[string]bool        // the kinds that are followed entirely
	subsets              map[string]*view.Share // by an arbitrary name
	everHadSubset        map[string]bool        // the kinds of which this silo has ever followed a subset: see request
}

// isFollowing reports whether a silo follows a variable.
func (p *placement) isFollowing(s view.SiloID, id wire.ID) bool {
	f := p.follows
	if s != p.self {
		f = p.peerFollows[s]
	}

	for _, share := range f.subsets {
		if share.Has(id) {
			return true
		}
	}

	return f.kinds[id.Kind()]
}

// request builds the announcement of f. request.kinds lists each kind that is followed entirely or has ever had a subset, and
// request.subsets narrows the latter to their current subsets. Older builds ignore subsets, and so send all variables of these
// kinds. They also ignore an announcement that has no more kinds than the previous one, so a kind stays listed, with an empty subset.
func (f following) request(incarnation uint64) request {
	r := request{op: opFollowing, incarnation: incarnation, version: f.version, kinds: slices.Collect(maps.Keys(f.kinds))}
	for _, name := range slices.Sorted(maps.Keys(f.subsets)) {
		if s := f.subsets[name]; !f.kinds[s.Kind] {
			r.subsets = append(r.subsets, *s)
		}
	}

	for kind := range f.everHadSubset {
		if f.kinds[kind] {
			continue
		}

		r.kinds = append(r.kinds, kind)
		if !slices.ContainsFunc(r.subsets, func(s view.Share) bool { return s.Kind == kind }) {
			r.subsets = append(r.subsets, view.Share{Kind: kind})
		}
	}

	return r
}

func followingOf(r request) following {
	// Older builds send no version. They only ever add kinds, so the number of kinds serves as the version.
	f := following{r.incarnation, cmp.Or(r.version, uint64(len(r.kinds))), map[string]bool{}, map[string]*view.Share{}, nil}
	for _, kind := range r.kinds {
		f.kinds[kind] = true
	}

	for i, s := range r.subsets {
		delete(f.kinds, s.Kind)
		f.subsets[strconv.Itoa(i)] = &s
	}

	return f
}

// addKindsBeyond adds to kinds each kind of which f may follow variables that g does not follow.
func (f following) addKindsBeyond(g following, kinds map[string]bool) {
	for kind := range f.kinds {
		if !g.kinds[kind] {
			kinds[kind] = true
		}
	}

	others := slices.Collect(maps.Values(g.subsets))
	for _, s := range f.subsets {
		if !g.kinds[s.Kind] && !slices.ContainsFunc(others, func(o *view.Share) bool { return *o == *s }) {
			kinds[s.Kind] = true
		}
	}
}

// decodeShare rejects a view.Share that lacks its complete set of slots, so that a short message cannot expand to a lot of memory.
//
//pb:message Share view.Share given=*slotsRead 1=Kind 2=Prefix 3=By 4=Slots,dec=c.decode
func decodeShare(b []byte) (s view.Share, err error) {
	var complete slotsRead
	err = consumeShare(b, &s, &complete)
	if err == nil && !complete {
		err = errors.New("the share lacks its complete set of slots")
	}

	return s, err
}

// slotsRead records whether a view.Share had a set of slots of the right size.
type slotsRead bool

func (complete *slotsRead) decode(b []byte) (slots view.SlotSet, _ error) {
	*complete = len(b) == len(slots)
	copy(slots[:], b)
	return slots, nil
}

// Follow keeps a copy of all variables of a kind on this silo until the host is closed, whether or not the view places them here.
// The copies do not count towards the level of any write. The first copies arrive when the state machine next compares hashes
// with the replicas.
func (h *Host) Follow(kind string) error {
	if _, err := kindOf(h.cfg.Kinds, kind); err != nil || h.placement.Load().follows.kinds[kind] {
		return err
	}
	h.placer.updateFollowing(func(f following) { f.kinds[kind] = true })
	return nil
}

// FollowShare is like Follow, for the keys of a family that hash to s.Slots. It replaces the previous subset with this name. A
// subset without slots only removes the previous one.
func (h *Host) FollowShare(name string, s view.Share) error {
	old := h.placement.Load().follows.subsets[name]
	empty := s.Slots == view.SlotSet{}
	if _, err := kindOf(h.cfg.Kinds, s.Kind); err != nil || old == nil && empty || old != nil && *old == s {
		return err
	}

	h.placer.updateFollowing(func(f following) {
		f.subsets[name] = &s
		f.everHadSubset[s.Kind] = true
		if empty {
			delete(f.subsets, name)
		}
	})

	return nil
}

// Gather fetches and logs the missing changes to the matching variables of a kind, from all other silos that are up. Watchers
// have been notified of them when Gather returns. unanswered is the number of those silos that did not answer.
func (h *Host) Gather(ctx context.Context, kind string, match func(wire.ID) bool) (unanswered int) {
	k := h.cfg.Kinds[kind].Variable()
	v := h.placement.Load().view
	if k == nil || v == nil {
		return 0
	}

	var failed atomic.Int64
	var wg sync.WaitGroup

	// Keepers lists the silos on which the view places variables.
	for _, m := range v.Keepers() {
		if m.ID != h.cfg.Self && m.Alive() {
			wg.Go(func() {
				if err := h.exchange.gatherFrom(ctx, m.ID, k, kind, match); err != nil {
					h.cfg.Logger.Debug("variable: gathering", "kind", kind, "silo", string(m.ID), "error", err)
					failed.Add(1)
				}
			})
		}
	}

	wg.Wait()
	_ = h.Durable(ctx) // for changes that arrived by other paths; it fails only if ctx or the disk does, and then the requests have failed too
	return int(failed.Load())
}

func (x *exchange) gatherFrom(ctx context.Context, silo view.SiloID, k *wire.VariableKind, kind string, match func(wire.ID) bool) error {
	differing := map[wire.ID]uint64{}
	includeHandovers := guarantees{level: wire.All} // for opHashes, All includes the variables that the silo is handing over; earlier releases ignore it
	err := x.remote.listPages(ctx, silo, request{op: opHashes, kind: kind, guarantees: includeHandovers}, func(i item) {
		if id := wire.NewID(kind, i.key); match(id) && !x.table.hasHash(id, i.hash) {
			differing[id] = i.hash
		}
	})

	for id, hash := range differing {
		if err == nil && !x.table.hasHash(id, hash) { // it may have arrived from another silo meanwhile
			_, err = x.pullFrom(ctx, target{id: id, kind: k}, silo, wire.One, x.table.hash(id))
		}
	}

	return err
}

// updateFollowing changes what this silo follows.
func (pl *placer) updateFollowing(change func(following)) {
	pl.replicator.mu.Lock()
	defer pl.replicator.mu.Unlock()

	next := *pl.placement.Load()
	old := next.follows
	next.follows = following{version: old.version + 1, kinds: map[string]bool{}, subsets: map[string]*view.Share{}, everHadSubset: map[string]bool{}}
	maps.Copy(next.follows.everHadSubset, old.everHadSubset)
	maps.Copy(next.follows.kinds, old.kinds)
	maps.Copy(next.follows.subsets, old.subsets)
	change(next.follows)
	pl.placement.Store(&next)
	pl.compareFollowed(pl.cfg.Self, 0, old, next.follows)
	pl.announce.raise()
}

// onFollowing handles another silo's announcement of what it follows.
func (pl *placer) onFollowing(from view.SiloID, f following) {
	pl.replicator.mu.Lock()
	defer pl.replicator.mu.Unlock()

	next := *pl.placement.Load()
	known := next.peerFollows[from]
	if f.incarnation < known.incarnation || f.incarnation == known.incarnation && f.version <= known.version {
		return
	}

	next.peerFollows = maps.Clone(next.peerFollows)
	if next.peerFollows == nil {
		next.peerFollows = map[view.SiloID]following{}
	}

	next.peerFollows[from] = f
	pl.placement.Store(&next)
	pl.compareFollowed(from, nodeOf(from), known, f)
}

// compareFollowed makes the state machine compare the kinds of which a silo now follows different variables. peer is the peer to
// compare with, or 0 for all peers. A kind needs no comparison if the silo is a replica of all its variables. The
// caller holds replicator.mu.
func (pl *placer) compareFollowed(silo view.SiloID, peer machine.NodeID, old, current following) {
	kinds := map[string]bool{}
	old.addKindsBeyond(current, kinds)
	current.addKindsBeyond(old, kinds)

	for kind := range kinds {
		if k, err := kindOf(pl.cfg.Kinds, kind); err == nil && !pl.placement.Load().isReplicaOfAll(silo, k, kind) {
			// replica.Replaced reports that the placement has changed.
			pl.replicator.step(replica.Replaced{Peer: peer, Kind: kind})
		}
	}
}

// announceTimeout limits one announcement, and is also the delay before a retry.
const announceTimeout = time.Second

// announcer tells the other silos what this one follows.
type announcer struct {
	cfg       *Config
	placement *placementPointer
	remote    *Client

	due     signal       // raised when the view or the follow list has changed
	failing wire.Failing // see Host.Examine
}

// run announces what this silo follows to each incarnation of every silo that is up, and retries until that silo has answered. It
// announces again whenever the follow list changes.
func (an *announcer) run(ctx context.Context) {
	type announcement struct {
		incarnation uint64
		version     uint64
	}

	var mu sync.Mutex
	announced := map[view.SiloID]announcement{}
	for needsRetry := false; ; {
		var retry <-chan time.Time
		if needsRetry {
			retry = time.After(announceTimeout)
		}

		select {
		case <-ctx.Done():
			return
		case <-an.due:
		case <-retry:
		}

		needsRetry = false
		placement := an.placement.Load()
		if placement.view == nil || placement.follows.version == 0 {
			continue
		}

		maps.DeleteFunc(announced, func(silo view.SiloID, _ announcement) bool { return !isUp(placement.view, silo) })
		var wg sync.WaitGroup
		var errs error
		message := placement.follows.request(an.cfg.Incarnation).append(nil)
		for _, s := range placement.view.Members {
			latest := announcement{s.Incarnation, placement.follows.version}
			mu.Lock()
			known := announced[s.ID] == latest
			mu.Unlock()

			if s.ID == an.cfg.Self || !s.Alive() || known {
				continue
			}

			wg.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, announceTimeout)
				defer cancel()

				_, err := an.remote.ask(ctx, s.ID, message)
				mu.Lock()
				defer mu.Unlock()

				if err != nil {
					needsRetry, errs = true, errors.Join(errs, fmt.Errorf("silo %s: %w", s.Addr, err))
					an.cfg.Logger.Debug("variable: announcing what is followed", "to", string(s.ID), "error", fmt.Sprint(err))
					return
				}

				announced[s.ID] = latest
			})
		}

		wg.Wait()
		an.failing.Note(errs)
	}
}
