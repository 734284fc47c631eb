package host

import (
	"iter"
	"math"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// list says what is shown of the variables of a kind.
type list struct {
	show   func(*variable) (i item, shown bool)
	hashes bool               // else only those that hold something are shown
	keeps  func(wire.ID) bool // which are shown at all; nil: all
}

var (
	// hashesOf shows the hashes of the variables that somebody has written.
	hashesOf = list{hashes: true, show: func(v *variable) (item, bool) {
		hash := v.Hash()
		return item{key: v.id.Key(), hash: hash}, hash != 0
	}}
	// keysOf shows the keys of the variables that hold something.
	keysOf = list{show: func(v *variable) (item, bool) { return item{key: v.id.Key()}, !v.empty() }}
)

// lister lists the keys and hashes of the variables that this silo keeps. The table may have others too, which are stale.
type lister struct {
	cfg      *Config
	placing  *placingPointer
	table    *table
	position *position
	remote   *Client
	handover *handover
}

// keeps says which variables of a kind this silo keeps now. What it kept while it followed the kind, in another run
// perhaps, is not among them: nobody keeps that up to date. It is nil where the silo keeps all.
func (ls *lister) keeps(k *wire.VariableKind, kind string) func(wire.ID) bool {
	at := ls.placing.Load()
	if at.everyone(ls.cfg.Self, k, kind) {
		return nil
	}
	return func(id wire.ID) bool { return at.holds(k, id) }
}

// own narrows a list to the variables that this silo keeps. With moving it also has those that the silo is still handing over,
// because their new replicas may lack them.
func (ls *lister) own(l list, k *wire.VariableKind, kind string, moving bool) list {
	keeps, before := ls.keeps(k, kind), ls.handover.handedOver.Load()
	if l.keeps = keeps; keeps != nil && before != nil && moving {
		l.keeps = func(id wire.ID) bool { return keeps(id) || isReplica(before, k, id, ls.cfg.Self) }
	}
	return l
}

// listHere calls each with what a list shows of the variables of a kind that this silo keeps, in the order of their keys.
func (ls *lister) listHere(kind string, l list, each func(item)) {
	if k := ls.cfg.Kinds[kind].Variable(); k != nil {
		l = ls.own(l, k, kind, !l.hashes)
		for i := range l.items(l.find(ls.table, request{kind: kind}, math.MaxInt)) {
			each(i)
		}
	}
}

// keysHere returns the keys of the variables kept here that hold something, sorted.
func (ls *lister) keysHere(kind string) (keys []string) {
	ls.listHere(kind, keysOf, func(i item) { keys = append(keys, i.key) })
	return keys
}

// find returns the variables of a kind that a page of the list may have: those that are awake, and what is shown of those
// at rest. Of these there are no more than a message of that many bytes takes.
func (l list) find(t *table, r request, limit int) (awake []*variable, rest []item) {
	all := func() []*variable {
		if r.resumed {
			return t.after(r.kind, r.key)
		}
		return t.of(r.kind)
	}
	size := 0
	awake = t.with(r.kind, r.key, func(key []byte, of resting) bool {
		if !l.hashes && !of.filled {
			return true
		}
		i := item{key: string(key)}
		if l.hashes {
			i.hash = of.hash
		}
		if r.resumed && i.key == r.key || l.keeps != nil && !l.keeps(wire.NewID(r.kind, i.key)) {
			return true
		}
		rest = append(rest, i)
		size += i.size()
		return size <= limit
	}, all)
	return awake, rest
}

// items is what is shown of what find returned, in the order of the keys.
func (l list) items(awake []*variable, rest []item) iter.Seq[item] {
	return func(yield func(item) bool) {
		for _, v := range awake {
			if l.keeps != nil && !l.keeps(v.id) {
				continue
			}
			i, shown := l.show(v)
			if !shown {
				continue
			}
			for ; len(rest) > 0 && rest[0].key <= i.key; rest = rest[1:] {
				if rest[0].key < i.key && !yield(rest[0]) {
					return
				}
			}
			if !yield(i) {
				return
			}
		}
		for _, i := range rest {
			if !yield(i) {
				return
			}
		}
	}
}

// page answers with as many variables of a kind as a message takes, after the last that the request has.
func (l list) page(t *table, r request, limit int) reply {
	awake, rest := l.find(t, r, limit)
	var answer reply
	size := slack
	for i := range l.items(awake, rest) {
		if size += i.size(); size > limit && len(answer.items) > 0 {
			answer.more = true
			break
		}
		if answer.items == nil { // the others will be about as large
			answer.items = make(page, 0, min((len(awake)+len(rest))*i.size(), limit))
		}
		answer.items = answer.items.with(i)
	}
	return answer
}

// doubling is append for long lists. Append grows them by a quarter, and so allocates five times what they hold.
func doubling[E any](all []E, e E) []E {
	if len(all) == cap(all) {
		all = append(make([]E, 0, max(16, 2*len(all))), all...)
	}
	return append(all, e)
}
