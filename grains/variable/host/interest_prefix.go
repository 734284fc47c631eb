package host

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device may hold all variables of a family whose keys begin with a prefix. In this file, a prefix is a wire.ID whose key is
// that prefix. Such keys are spread over all silos, so the device's silo calls KeysUnder, which subscribes (opPrefix) at every
// storage silo (see doc.go). Each storage silo lists its keys, and from then on reports the name of each variable under the prefix
// that changes. It does not send the deltas, which require a subscription (an interest) to the individual variable (interest.go).
// This file has both sides of the protocol, and Written, which only lists keys.
//
// An opPrefix request has the prefix in key, the maximum number of keys in amount, and the lowest key of the page in body.
// version is the id of the requester's subscription at that silo. from is the serial of the interest, or 0 for none. Serials
// increase, so that the notice which ends an interest cannot end a later interest in the same prefix.

// Prefixes maps prefixes to values. Finding the prefixes of a variable takes one lookup per distinct length among the prefixes of
// its kind. The zero value is empty.
type Prefixes[T any] struct {
	values  map[wire.ID]T
	lengths map[string]map[int]int // for each kind, the number of prefixes of each length
}

// Get returns the value of a prefix, or zero.
func (p *Prefixes[T]) Get(prefix wire.ID) T { return p.values[prefix] }

// Put sets the value of a prefix.
func (p *Prefixes[T]) Put(prefix wire.ID, value T) {
	if p.values == nil {
		p.values = map[wire.ID]T{}
		p.lengths = map[string]map[int]int{}
	}

	p.Delete(prefix)
	if p.lengths[prefix.Kind()] == nil {
		p.lengths[prefix.Kind()] = map[int]int{}
	}

	p.values[prefix] = value
	p.lengths[prefix.Kind()][len(prefix.Key())]++
}

// Delete removes a prefix.
func (p *Prefixes[T]) Delete(prefix wire.ID) {
	if _, ok := p.values[prefix]; !ok {
		return
	}

	delete(p.values, prefix)
	lengths, n := p.lengths[prefix.Kind()], len(prefix.Key())
	lengths[n]--

	if lengths[n] == 0 {
		delete(lengths, n)
	}
	if len(lengths) == 0 {
		delete(p.lengths, prefix.Kind())
	}
}

// Of yields the values of the prefixes of a variable, in any order.
func (p *Prefixes[T]) Of(id wire.ID) iter.Seq[T] {
	return func(yield func(T) bool) {
		for n := range p.lengths[id.Kind()] {
			if n > len(id.Key()) {
				continue
			}
			if value, ok := p.values[wire.NewID(id.Kind(), id.Key()[:n])]; ok && !yield(value) {
				return
			}
		}
	}
}

func (p *Prefixes[T]) covers(id wire.ID) bool {
	for range p.Of(id) {
		return true
	}
	return false
}

// OnPrefixes sets two callbacks. onChange is called with each variable that changes under a prefix that was passed to KeysUnder.
// missed is called when changes may go unreported until KeysUnder is called again. Both must return quickly. Call OnPrefixes
// before the first use.
func (in *Interests) OnPrefixes(onChange func(wire.ID), missed func()) {
	unwatch := in.host.Watch(func(id wire.ID) bool {
		in.mu.Lock()
		defer in.mu.Unlock()
		return in.prefixes.covers(id)
	}, func(id wire.ID, novelty []byte) {
		if novelty != nil {
			onChange(id)
		}
	})

	context.AfterFunc(in.ctx, unwatch)
	in.mu.Lock()
	defer in.mu.Unlock()

	in.onPrefixChange = onChange
	in.onMissed = missed
}

// reportMissed tells the caller of OnPrefixes that changes under prefixes may not have been reported.
func (in *Interests) reportMissed() {
	in.mu.Lock()
	hasPrefixes := len(in.prefixes.values) > 0
	in.mu.Unlock()

	if hasPrefixes {
		in.onMissed()
	}
}

var errNoMembership = fmt.Errorf("the silo does not know the membership yet: %w", wire.ErrNotExecuted)

// KeysUnder returns the sorted keys of the non-empty variables under a prefix, and begins an interest in the prefix. If emptied
// is set, it returns the keys of all variables that were ever written. Only silos that have applied the ledger up to after
// answer.
//
// The error is a wire.ErrTooLarge if there are more than maxKeys keys. KeysUnder also fails if the silos that did not answer
// could be all replicas of some key. If the consistency of ctx is Validated, the list reflects every commit up to after, so
// KeysUnder also fails if they could be all earlier replicas of some key. While replicas catch up, that list may also have
// keys that have become empty.
func (in *Interests) KeysUnder(ctx context.Context, prefix wire.ID, maxKeys int, after uint64, emptied bool) (keys []string, _ error) {
	k, err := kindOf(in.host.cfg.Kinds, prefix.Kind())
	if err != nil {
		return nil, err
	}

	placement := in.host.placement.Load()
	v := placement.view
	if v == nil {
		return nil, errNoMembership
	}

	in.mu.Lock()
	in.serial++

	// Ask for one key more than maxKeys, to detect that there are too many.
	r := request{op: opPrefix, kind: prefix.Kind(), key: prefix.Key(), from: in.serial, amount: uint64(maxKeys) + 1, applied: after, emptied: emptied}
	in.prefixes.Put(prefix, in.serial)
	in.mu.Unlock()

	if wire.ConsistencyOf(ctx).Validated {
		r.required = after
		r.before = min(placement.history.current().first, v.Number) // The checks below rely on the replicas of this view: see viewRange.
		r.after = v.Number
	}

	keys, failures := in.keysAtAll(ctx, v, k, r)

	// A silo that has not fetched the earlier commits of its variables yet answers with a *NotCounted. Then all silos that have
	// answered are asked for the keys of their stale copies too, and all of them must answer again. Each refuses if a commit may be
	// only at the other stores.
	if slices.ContainsFunc(slices.Collect(maps.Values(failures)), isNotCounted) {
		for _, m := range v.Keepers() {
			if err := failures[m.ID]; err == nil || isNotCounted(err) {
				r.listedBy = append(r.listedBy, string(m.ID))
			}
		}

		keys, failures = in.keysAtAll(ctx, v, k, r)

		// wire.WithoutFate removes the outcome (not executed, or unknown) from the text of an error.
		for _, silo := range r.listedBy {
			if err := failures[view.SiloID(silo)]; err != nil {
				return nil, fmt.Errorf("some keys may be missing: %s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
			}
		}
	}

	unavailable := slices.Sorted(maps.Keys(failures))
	switch {
	case len(keys) > maxKeys:
		return nil, fmt.Errorf("%w: more than %d keys have the prefix. Use a longer one", wire.ErrTooLarge, maxKeys)
	case len(unavailable) > 0 && mayHoldAllReplicas(v, k, unavailable):
		cause := wire.WithoutFate(failures[unavailable[0]].Error())
		return nil, fmt.Errorf("no replica of some keys answers: %s: %w", cause, wire.ErrNotExecuted)
	}

	return keys, nil
}

func isNotCounted(err error) bool {
	_, ok := errors.AsType[*NotCounted](err)
	return ok
}

// keysAtAll sends an opPrefix to all storage silos of a view, and merges their keys. It also returns the error of each silo that has
// failed.
func (in *Interests) keysAtAll(ctx context.Context, v *view.Table, k *wire.VariableKind, r request) (keys []string, failures map[view.SiloID]error) {
	type answer struct {
		silo view.SiloID
		keys []string
		err  error
	}

	storageSilos := v.Keepers()
	answers := make(chan answer)
	for _, m := range storageSilos {
		go func() {
			keys, err := in.keysAt(ctx, m, k, r)
			answers <- answer{m.ID, keys, err}
		}()
	}

	failures = map[view.SiloID]error{}
	for range storageSilos {
		a := <-answers
		keys = mergeSorted(keys, a.keys, strings.Compare)
		if a.err != nil {
			failures[a.silo] = a.err
		}
	}

	return keys, failures
}

// keysAt sends an opPrefix to one silo, and subscribes to its later changes.
func (in *Interests) keysAt(ctx context.Context, m view.Member, k *wire.VariableKind, r request) ([]string, error) {
	if m.ID == in.host.cfg.Self || !m.Alive() {
		return in.host.lister.keysAt(ctx, m, k, r)
	}

	ctx, cancel := context.WithTimeout(ctx, longPollTimeout)
	defer cancel()

	in.mu.Lock()
	s := in.sourceAt(m.ID)
	in.mu.Unlock()

	if err := s.await(ctx); err != nil {
		return nil, err
	}

	r.version = s.id
	return in.host.lister.keysAt(ctx, m, k, r)
}

// Written returns the sorted keys of the variables under a prefix that were ever written, once the silos have applied the ledger
// up to after. It begins no interest. Every silo must answer, because a write may be on only one replica.
func (h *Host) Written(ctx context.Context, prefix wire.ID, after uint64) (keys []string, _ error) {
	k, err := kindOf(h.cfg.Kinds, prefix.Kind())
	if err != nil {
		return nil, err
	}

	v := h.placement.Load().view
	if v == nil {
		return nil, errNoMembership
	}

	r := request{op: opPrefix, kind: prefix.Kind(), key: prefix.Key(), amount: math.MaxUint64, applied: after, emptied: true}
	for _, m := range v.Members {
		if !m.Keeps() && !h.cfg.hasData(m) {
			continue
		}

		siloKeys, err := h.lister.keysAt(ctx, m, k, r)
		if err != nil {
			return nil, err
		}

		keys = mergeSorted(keys, siloKeys, strings.Compare)
	}

	return keys, nil
}

// keysAt returns one silo's answer to an opPrefix.
func (ls *lister) keysAt(ctx context.Context, m view.Member, k *wire.VariableKind, r request) (keys []string, _ error) {
	if m.ID == ls.cfg.Self {
		if err := ls.awaitPrefix(ctx, r); err != nil {
			return nil, err
		}
		return ls.keysUnder(k, r), ls.table.err()
	}

	if !m.Alive() {
		return nil, fmt.Errorf("silo %s is down", m.Addr)
	}

	// The last key with a zero byte appended is the lowest key after it.
	for ; ; r.body = append([]byte(keys[len(keys)-1]), 0) {
		page, err := ls.remote.ask(ctx, m.ID, r.append(nil))
		if errors.Is(err, wire.ErrUnsupported) {
			return nil, fmt.Errorf("silo %s does not support prefixes. Upgrade it", m.Addr)
		}

		err = firstError(err, page.items.each(func(i item) { keys = append(keys, i.key) }))
		if err != nil || !page.more || len(page.items) == 0 || uint64(len(keys)) >= r.amount {
			return keys, err
		}
	}
}

// DropPrefix ends the interest in a prefix.
func (in *Interests) DropPrefix(prefix wire.ID) {
	in.mu.Lock()
	defer in.mu.Unlock()

	serial := in.prefixes.Get(prefix)
	in.prefixes.Delete(prefix)

	for silo, s := range in.sources {
		if serial != 0 && silo != in.host.cfg.Self {
			s.ended = append(s.ended, changeNotice{id: prefix, prefixSerial: serial})
		}
	}
}

// servePrefix answers opPrefix. The interest begins before the keys are read, so no key is missed in between.
func (subs *subscribers) servePrefix(ctx context.Context, k *wire.VariableKind, r request) (answer reply, _ error) {
	if r.from != 0 { // the serial of an interest
		s, err := subs.get(r.version)
		if err != nil {
			return reply{}, err
		}

		prefix := wire.NewID(r.kind, r.key)
		s.mu.Lock()
		s.prefixes.Put(prefix, max(s.prefixes.Get(prefix), r.from))
		s.mu.Unlock()
	}

	if err := subs.lister.awaitPrefix(ctx, r); err != nil {
		return reply{}, err
	}

	for _, key := range subs.lister.keysUnder(k, r) {
		i := item{key: key}
		answer.more = len(answer.items) > 0 && len(answer.items)+i.size() > subs.cfg.Limit-messageOverhead
		if answer.more {
			break
		}

		answer.items = answer.items.with(i)
	}

	return answer, nil
}

// awaitPrefix waits briefly for the ledger position of an opPrefix. It fails if this silo's keys may lack a commit on which the
// requester relies.
func (ls *lister) awaitPrefix(ctx context.Context, r request) error {
	switch {
	case !ls.position.await(ctx, r.applied):
		return errLagging
	case !ls.placement.Load().sharesEpoch(r):
		return errOtherEpoch
	case r.required == 0 || !ls.mayLackCommits(r):
		return nil
	case len(r.listedBy) == 0:
		return &NotCounted{wire.NewID(r.kind, r.key), ls.cfg.Self}
	}

	return fmt.Errorf("silo %s may lack committed writes: start the silos that are down, or remove them: %w", ls.cfg.Self, wire.ErrNotExecuted)
}

// keysUnder returns the first keys that an opPrefix asks for, sorted.
func (ls *lister) keysUnder(k *wire.VariableKind, r request) (keys []string) {
	l := keyListing
	if r.emptied {
		l = hashListing
	}

	// A list has the variables that this silo holds, or is still handing over. If a replica may lack commits, the list has the
	// stale copies too, because one of them may be the only reachable copy of a commit.
	if len(r.listedBy) == 0 {
		l = ls.restrictToHeld(l, k, r.kind, true)
	}

	for i := range l.items(l.findWithPrefix(ls.table, r)) {
		keys = append(keys, i.key)
		if uint64(len(keys)) >= r.amount {
			break
		}
	}

	return keys
}

// maxUnsorted is the number of unsorted variables of a kind up to which a search scans them. If there are more, it sorts them
// first, which copies the list of all variables.
const maxUnsorted = 4096

// findWithPrefix returns the candidates for an opPrefix: the variables in memory, and the items of the unloaded ones. A family
// keeps the former in a sorted and an unsorted list, and the latter as sorted summaries (stubs). The cost grows with the number of keys that
// have the prefix, not with the size of the family.
func (l listingSpec) findWithPrefix(t *table, r request) (found []*variable, unloaded []item) {
	t.mu.RLock()
	f := t.kinds[r.kind]
	needsSort := f != nil && len(f.unsorted) > maxUnsorted
	t.mu.RUnlock()

	if f == nil {
		return nil, nil
	} else if needsSort {
		t.sortedOf(r.kind)
	}

	from := max(r.key, string(r.body))
	matches := func(key string) bool { return key >= from && strings.HasPrefix(key, r.key) }

	t.mu.RLock() // so that no variable is unloaded or loaded in between
	defer t.mu.RUnlock()

	sorted := f.sorted[sort.Search(len(f.sorted), func(i int) bool { return f.sorted[i].Key() >= from }):]
	sorted = sorted[:sort.Search(len(sorted), func(i int) bool { return !matches(sorted[i].Key()) })]

	for _, v := range f.unsorted {
		if matches(v.Key()) {
			found = append(found, v)
		}
	}

	slices.SortFunc(found, byKey)
	f.stubs.each(from, func(b, value []byte) bool {
		key := string(b)
		if matches(key) && (l.hashes || decodeStub(value).nonEmpty) && (l.include == nil || l.include(wire.NewID(r.kind, key))) {
			unloaded = append(unloaded, item{key: key})
		}
		return matches(key) && uint64(len(unloaded)) < r.amount
	})

	return mergeSorted(stillLoaded(sorted), stillLoaded(found), byKey), unloaded
}
