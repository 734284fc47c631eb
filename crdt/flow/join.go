package flow

import (
	"iter"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// Join returns the collection of all pairs of an element of a and an element of b with the same key. A pair is in
// the output exactly while both of its parts are in the inputs, whichever came first and however many supports they
// have. ka and kb must be pure.
//
// An element that enters or leaves costs O(pairs that it makes or ends). A further support of an element costs O(1)
// and changes nothing. The operator holds both inputs by key, but not the pairs. It is the bilinear operator of
// "DBSP" (Budiu et al., VLDB 2023, section 4) with a distinct before each input: the change of a ⋈ b is Δa ⋈ b + a ⋈
// Δb + Δa ⋈ Δb, and here one input changes at a time.
func Join[K comparable, A, B any](name string, a Node[A], ka func(A) K, b Node[B], kb func(B) K) Node[Pair[A, B]] {
	s := declare("join", name, a.spec, b.spec)
	s.refuse(ka == nil || kb == nil, "one of its functions is nil")
	return node[Pair[A, B]](s, buildJoin("Join", boxedFunc(ka), boxedFunc(kb), pairs[A, B]()))
}

// Product returns the collection of all pairs of an element of a and an element of b. A pair is in the output
// exactly while both of its parts are in the inputs. An element that enters or leaves costs O(size of the other
// input), which is the number of pairs that it makes or ends. The operator holds both inputs, but not the pairs.
// Product is Join on a key that all elements share, with the same source.
func Product[A, B any](name string, a Node[A], b Node[B]) Node[Pair[A, B]] {
	s := declare("product", name, a.spec, b.spec)
	return node[Pair[A, B]](s, buildJoin("Product", sharedKey, sharedKey, pairs[A, B]()))
}

func sharedKey(any) any { return nil }

//go:noinline
func buildJoin(op string, ka, kb func(any) any, pair twoParts) builder {
	return buildPairing(func(in []codec) pairing {
		return &join{sides: [2]*side{newSide(op, ka, in[0]), newSide(op, kb, in[1])}, pair: pair}
	})
}

// join is the pairing of Join and Product. When an element enters or leaves one side, it is paired with each element of the
// other side that has the same key.
type join struct {
	sides [2]*side
	pair  twoParts
	pairs int  // the size of the output
	held  bool // set by quiet: apply returns no pairs

	needBoth faults.Switch // in tests: an element that meets nobody is forgotten
}

func (j *join) apply(port int, in []item, steps *int64) (out []item, err error) {
	own, other := j.sides[port], j.sides[1-port]
	if err := own.admit(in); err != nil {
		return nil, err
	}

	for _, it := range in {
		k, d := own.cross(it, steps)
		if d == 0 {
			continue
		}

		*steps++
		partners := other.groups[k]
		if j.needBoth.On() && d > 0 && len(partners) == 0 {
			own.cross(item{it.Elem, -it.Weight}, steps)
			continue
		}

		j.pairs += d * len(partners)
		if j.held {
			continue
		}

		var parts [2]any
		for _, partner := range partners {
			*steps++
			parts[port], parts[1-port] = it.Elem, partner
			out = append(out, item{j.pair.of(parts[0], parts[1]), int64(d)})
		}
	}

	return out, nil
}

func (j *join) quiet(on bool) { j.held = on }

func (j *join) has(pair any) bool {
	a, b := j.pair.split(pair)
	left, right := j.sides[0], j.sides[1]
	return left.weight(a) > 0 && right.weight(b) > 0 && left.by(a) == right.by(b)
}

func (j *join) kept(port int) iter.Seq[item] { return j.sides[port].all() }

// all makes the pairs as they are asked for.
func (j *join) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for k, lefts := range j.sides[0].groups {
			rights := j.sides[1].groups[k]
			for _, a := range lefts {
				for _, b := range rights {
					if !yield(item{j.pair.of(a, b), 1}) {
						return
					}
				}
			}
		}
	}
}

func (j *join) len() int     { return j.pairs }
func (j *join) entries() int { return j.sides[0].entries() + j.sides[1].entries() }

// side is one input of a join: the weights of its elements, and those that are present by key.
type side struct {
	op     string // for messages
	by     func(any) any
	codec  codec
	held   map[any]sideEntry // by keyOf
	groups map[any][]any     // present elements, in no order; none is empty
	n      int               // present elements

	changed weightBound
}

// sideEntry is an element's weight and, while that is positive, its index in its group.
type sideEntry struct {
	weight int64
	at     int
}

func newSide(op string, by func(any) any, c codec) *side {
	return &side{op: op, by: by, codec: c, held: make(map[any]sideEntry), groups: make(map[any][]any)}
}

// admit is weights.admit.
func (s *side) admit(in []item) error {
	return admit(&s.changed, in, s.codec, s.weight)
}

func (s *side) weight(e any) int64 { return s.held[keyOf(s.codec, e)].weight }

// cross takes a change of weight and returns +1 and the key when the element enters the collection, -1
// and the key when it leaves, else 0.
func (s *side) cross(it item, steps *int64) (k any, d int) {
	*steps++
	e := keyOf(s.codec, it.Elem)
	was := s.held[e]
	is := sideEntry{was.weight + it.Weight, was.at}
	switch {
	case was.weight <= 0 && is.weight > 0:
		*steps++
		k = s.by(it.Elem)
		d = +1
		mustFind(k, s.op)
		is.at = len(s.groups[k])
		s.groups[k] = append(s.groups[k], it.Elem)
		s.n++
	case was.weight > 0 && is.weight <= 0:
		*steps += 2
		k = s.by(it.Elem)
		d = -1
		s.vacate(k, e, was.at)
		is.at = 0
		s.n--
	}

	if is.weight == 0 {
		delete(s.held, e)
	} else {
		s.held[e] = is
	}

	return k, d
}

// vacate takes the element whose keyOf is e out of its group; the last of the group takes its place.
func (s *side) vacate(k any, e any, at int) {
	g := s.groups[k]
	if at >= len(g) || keyOf(s.codec, g[at]) != e {
		panic(notPure(s.op))
	}

	last := len(g) - 1
	if at != last {
		g[at] = g[last]
		moved := keyOf(s.codec, g[at])
		s.held[moved] = sideEntry{s.held[moved].weight, at}
	}

	g[last] = nil
	g = g[:last]
	switch {
	case last == 0:
		delete(s.groups, k)
	case cap(g) > 32 && last < cap(g)/4: // what a group once was must not be held for ever
		s.groups[k] = append(make([]any, 0, 2*last), g...)
	default:
		s.groups[k] = g
	}
}

func (s *side) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for e, at := range s.held {
			if !yield(item{elementOf(s.codec, e), at.weight}) {
				return
			}
		}
	}
}

func (s *side) entries() int { return len(s.held) + s.n + len(s.groups) }

// notPure returns what an operator panics with when it cannot find an element that it has stored. If it went on, the view
// would be wrong and nobody would know.
func notPure(op string) string {
	return "flow: a function given to " + op + " is not pure: an element that entered a group is looked for in another"
}
