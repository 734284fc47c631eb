package flow

import (
	"iter"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// Join returns the collection of all pairs of an element of a and an element of b with the same key. A pair is in
// the output exactly while both of its parts are in the inputs, whichever came first and whatever their weights. ka and kb must be
// pure.
//
// An element that enters or leaves costs O(pairs that it adds or removes). A further increase of its weight costs O(1) and changes
// nothing. The operator holds both inputs by key, but not the pairs. It is the bilinear operator of "DBSP" (Budiu et al., VLDB
// 2023, section 4) with a distinct before each input: the change of a ⋈ b is Δa ⋈ b + a ⋈ Δb + Δa ⋈ Δb, and here one input
// changes at a time.
func Join[K comparable, A, B any](name string, a Node[A], ka func(A) K, b Node[B], kb func(B) K) Node[Pair[A, B]] {
	s := declare("join", name, a.spec, b.spec)
	s.addProblemIf(ka == nil || kb == nil, "one of its functions is nil")
	return node[Pair[A, B]](s, buildJoin("Join", boxedFunc(ka), boxedFunc(kb), pairs[A, B]()))
}

// Product returns the collection of all pairs of an element of a and an element of b. A pair is in the output exactly while both
// of its parts are in the inputs. An element that enters or leaves costs O(size of the other input), which is the number of pairs
// that it adds or removes. The operator holds both inputs, but not the pairs. Product is Join on a key that all elements share,
// and comes from the same paper.
func Product[A, B any](name string, a Node[A], b Node[B]) Node[Pair[A, B]] {
	s := declare("product", name, a.spec, b.spec)
	return node[Pair[A, B]](s, buildJoin("Product", sharedKey, sharedKey, pairs[A, B]()))
}

func sharedKey(any) any { return nil }

//go:noinline
func buildJoin(op string, ka, kb func(any) any, pair twoParts) builder {
	return buildPerPort(func(in []codec) perPortCore {
		return &join{sides: [2]*side{newSide(op, ka, in[0]), newSide(op, kb, in[1])}, pair: pair}
	})
}

// join is the perPortCore of Join and Product. When an element enters or leaves one side, it is paired with each element of the
// other side that has the same key.
type join struct {
	sides           [2]*side
	pair            twoParts
	pairs           int  // the size of the output
	outputDiscarded bool // set by discardOutput: apply returns no pairs

	forgetUnpaired faults.Switch // in tests: an element without a partner is forgotten
}

func (j *join) apply(port int, in []item, steps *int64) (out []item, err error) {
	own, other := j.sides[port], j.sides[1-port]
	if err := own.checkRange(in); err != nil {
		return nil, err
	}

	for _, it := range in {
		k, change := own.addDistinct(it, steps)
		if change == 0 {
			continue
		}

		*steps++
		partners := other.groups[k]
		if j.forgetUnpaired.On() && change > 0 && len(partners) == 0 {
			own.addDistinct(item{it.Elem, -it.Weight}, steps)
			continue
		}

		j.pairs += change * len(partners)
		if j.outputDiscarded {
			continue
		}

		var parts [2]any
		for _, partner := range partners {
			*steps++
			parts[port], parts[1-port] = it.Elem, partner
			out = append(out, item{j.pair.combine(parts[0], parts[1]), int64(change)})
		}
	}

	return out, nil
}

func (j *join) discardOutput(on bool) { j.outputDiscarded = on }

func (j *join) has(pair any) bool {
	a, b := j.pair.split(pair)
	left, right := j.sides[0], j.sides[1]
	return left.weight(a) > 0 && right.weight(b) > 0 && left.by(a) == right.by(b)
}

func (j *join) savedInput(port int) iter.Seq[item] { return j.sides[port].all() }

// all creates the pairs lazily.
func (j *join) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for k, lefts := range j.sides[0].groups {
			rights := j.sides[1].groups[k]
			for _, a := range lefts {
				for _, b := range rights {
					if !yield(item{j.pair.combine(a, b), 1}) {
						return
					}
				}
			}
		}
	}
}

func (j *join) len() int     { return j.pairs }
func (j *join) entries() int { return j.sides[0].entries() + j.sides[1].entries() }

// side is one input of a join. It holds the weights of its elements, and groups the elements that are present by their join key.
type side struct {
	op     string // the operator's name, for messages
	by     func(any) any
	codec  codec
	elems  map[any]sideEntry // indexed by keyOf
	groups map[any][]any     // the elements that are present, unordered; no group is empty
	n      int               // the number of elements that are present

	bound weightBound
}

// sideEntry is an element's weight and, while that is positive, its index in its group.
type sideEntry struct {
	weight int64
	index  int
}

func newSide(op string, by func(any) any, c codec) *side {
	return &side{op: op, by: by, codec: c, elems: make(map[any]sideEntry), groups: make(map[any][]any)}
}

// checkRange is like weights.checkRange.
func (s *side) checkRange(in []item) error {
	return checkRange(&s.bound, in, s.codec, s.weight)
}

func (s *side) weight(e any) int64 { return s.elems[keyOf(s.codec, e)].weight }

// addDistinct applies a change of weight. It returns the element's join key and +1 if the element enters the collection, the key
// and -1 if it leaves, and 0 otherwise.
func (s *side) addDistinct(it item, steps *int64) (k any, change int) {
	*steps++
	elemKey := keyOf(s.codec, it.Elem)
	old := s.elems[elemKey]
	updated := sideEntry{old.weight + it.Weight, old.index}
	switch {
	case old.weight <= 0 && updated.weight > 0:
		*steps++
		k = s.by(it.Elem)
		change = +1
		mustEqualItself(k, s.op)
		updated.index = len(s.groups[k])
		s.groups[k] = append(s.groups[k], it.Elem)
		s.n++
	case old.weight > 0 && updated.weight <= 0:
		*steps += 2
		k = s.by(it.Elem)
		change = -1
		s.removeFromGroup(k, elemKey, old.index)
		updated.index = 0
		s.n--
	}

	if updated.weight == 0 {
		delete(s.elems, elemKey)
	} else {
		s.elems[elemKey] = updated
	}

	return k, change
}

// removeFromGroup removes the element whose keyOf is elemKey from group k, where it is at index. The last element of the group
// takes its place.
func (s *side) removeFromGroup(k any, elemKey any, index int) {
	g := s.groups[k]
	if index >= len(g) || keyOf(s.codec, g[index]) != elemKey {
		panic(notPureMessage(s.op))
	}

	last := len(g) - 1
	if index != last {
		g[index] = g[last]
		moved := keyOf(s.codec, g[index])
		s.elems[moved] = sideEntry{s.elems[moved].weight, index}
	}

	g[last] = nil
	g = g[:last]
	switch {
	case last == 0:
		delete(s.groups, k)
	case cap(g) > 32 && last < cap(g)/4: // release the memory of a group that has shrunk
		s.groups[k] = append(make([]any, 0, 2*last), g...)
	default:
		s.groups[k] = g
	}
}

func (s *side) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for e, entry := range s.elems {
			if !yield(item{elementOf(s.codec, e), entry.weight}) {
				return
			}
		}
	}
}

func (s *side) entries() int { return len(s.elems) + s.n + len(s.groups) }

// notPureMessage returns the value that an operator panics with when it cannot find an element that it has stored. If the
// operator continued, the view would silently be wrong.
func notPureMessage(op string) string {
	return "flow: a function given to " + op + " is not pure: an element that entered a group is looked for in another"
}
