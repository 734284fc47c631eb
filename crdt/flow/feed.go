package flow

import (
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/zeebo/xxh3"
)

// Feed turns the deltas of one variable, or of one family, into weighted elements: +1 when a dot of an element is added, and -1
// when it is removed. It reports each addition and removal exactly once, however often a delta is delivered. A source's operator
// applies its batches. NewFeed and NewFeedBy create feeds for the types of package crdt.
//
// A feed is not safe for concurrent use.
type Feed interface {
	// Join applies a delta of the variable at key. key is empty for a variable that is not in a family. Join returns the change,
	// or nil if the delta contained nothing new. After an error, nothing has changed.
	Join(key string, delta []byte) (batch []byte, err error)
	// Snapshot returns the whole collection as batches of at most about limit bytes.
	Snapshot(limit int) iter.Seq[[]byte]
}

// HashedFeed is a Feed with a hash of its contents. All feeds of this package implement it. It is meant for hosts.
type HashedFeed interface {
	Feed
	// Hash is equal for feeds with equal states, and different for feeds with different collections. It is a sum over the keys.
	// Its first call must come before the first Join.
	Hash() uint64
}

// ReplacingFeed is a Feed whose state can be replaced. All feeds of this package implement it. It is meant for hosts whose
// variables can change in other ways than by joins.
type ReplacingFeed interface {
	Feed
	// Replace replaces the feed's replica of the variable at key with state. It returns the change, or nil if there is none. It
	// costs O(old state + new state). After an error, nothing has changed.
	Replace(key string, state []byte) (batch []byte, err error)
}

// NewFeed returns the feed of one variable, which is empty at first. It ignores keys. It holds a replica of the
// variable. Join costs what the type's JoinTrace costs, and encodes what changed.
func NewFeed[L crdt.Lattice[L], E comparable](of Elements[L, E]) Feed {
	return newFeed(of, of.elem, func(string) (func(E) E, error) { return func(e E) E { return e }, nil })
}

// NewFeedBy returns the feed of a family of variables. Each element comes with its variable's key, in the codec
// EntryCodec(keys, of.Codec()). If keys cannot decode the text of a key, Join returns its error. The feed holds a
// replica of each variable.
func NewFeedBy[K, E comparable, L crdt.Lattice[L]](keys crdt.Codec[K], of Elements[L, E]) Feed {
	return newFeed(of, EntryCodec(keys, of.elem), func(text string) (func(E) Entry[K, E], error) {
		k, err := keys.Decode([]byte(text))
		return func(e E) Entry[K, E] { return Entry[K, E]{k, e} }, err
	})
}

// feed keeps a replica of each variable, to find out what a delta changes. E is the element type of a variable, and Out is the
// element type of the source: E itself or, in a family, an Entry with the variable's key.
type feed[L crdt.Lattice[L], E, Out comparable] struct {
	elements   Elements[L, E]
	out        crdt.Codec[Out]
	wrapperFor func(key string) (func(E) Out, error) // returns the function that converts an element of that key's variable to an Out
	variables  map[string]*feedVariable[L, E, Out]

	hashed bool // Hash has been called, so hash is kept up to date
	hash   uint64
}

// feedVariable is the feed's replica of one variable.
type feedVariable[L crdt.Lattice[L], E, Out comparable] struct {
	state L
	wrap  func(E) Out
	hash  uint64 // this variable's contribution to the feed's hash
}

func newFeed[L crdt.Lattice[L], E, Out comparable](
	elements Elements[L, E], out crdt.Codec[Out], wrapperFor func(string) (func(E) Out, error),
) *feed[L, E, Out] {
	return &feed[L, E, Out]{elements: elements, out: out, wrapperFor: wrapperFor, variables: make(map[string]*feedVariable[L, E, Out])}
}

// Join implements Feed.
func (f *feed[L, E, Out]) Join(key string, delta []byte) ([]byte, error) {
	return f.joinOrReplace(key, delta, false)
}

// Replace implements ReplacingFeed.
func (f *feed[L, E, Out]) Replace(key string, state []byte) ([]byte, error) {
	return f.joinOrReplace(key, state, true)
}

// joinOrReplace joins delta into the state at key. If replace is set, it first resets that state to the empty state.
func (f *feed[L, E, Out]) joinOrReplace(key string, delta []byte, replace bool) ([]byte, error) {
	d, err := f.elements.states.Decode(delta)
	if err != nil {
		return nil, err
	}

	variable := f.variables[key]
	if variable == nil {
		wrap, err := f.wrapperFor(key)
		if err != nil {
			return nil, err
		}

		variable = &feedVariable[L, E, Out]{state: crdt.EmptyState(f.elements.states), wrap: wrap}
		f.variables[key] = variable
	}

	var items []Weighted[Out]

	// All old elements are removed, and the new ones are added. AppendBatch cancels those that stay.
	if replace {
		f.elements.each(variable.state, func(e E, weight int64) { items = append(items, Weighted[Out]{variable.wrap(e), -weight}) })
		variable.state = crdt.EmptyState(f.elements.states)
	}

	f.elements.join(variable.state, d, variable.collectInto(&items))
	batch := AppendBatch(nil, items, f.out)

	// Replace this variable's part of the hash. If its type has no cheap hash of a state, the part is the sum of the hashes
	// of its batches. An empty variable counts as 0, like one that the feed has never seen.
	if f.hashed {
		f.hash -= variable.hash
		if f.elements.hash == nil {
			variable.hash += HashBatch(batch)
		} else {
			variable.hash = 0
			if !variable.state.IsEmpty() {
				variable.hash = xxh3.HashStringSeed(key, f.elements.hash(variable.state))
			}
		}

		f.hash += variable.hash
	}

	if replace && variable.state.IsEmpty() {
		delete(f.variables, key)
	}

	return batch, nil
}

// Hash implements HashedFeed.
func (f *feed[L, E, Out]) Hash() uint64 {
	f.hashed = true
	return f.hash
}

// HashBatch returns the sum of the hashes of a batch's elements, each multiplied by its weight. So the hashes of changes add up
// to the hash of the collection. It stops at bytes that are not a batch.
func HashBatch(batch []byte) (sum uint64) {
	for offset := 0; offset < len(batch); {
		elem, weight, next, err := readItem(batch, offset)
		if err != nil {
			break
		}

		sum = sum + uint64(weight)*xxh3.Hash(elem)
		offset = next
	}

	return sum
}

// Snapshot implements Feed.
func (f *feed[L, E, Out]) Snapshot(limit int) iter.Seq[[]byte] {
	var items []Weighted[Out]
	for _, variable := range f.variables {
		f.elements.each(variable.state, variable.collectInto(&items))
	}
	return SplitBatch(AppendBatch(nil, items, f.out), limit)
}

// collectInto returns an emit function that appends each weighted element to items.
func (v *feedVariable[L, E, Out]) collectInto(items *[]Weighted[Out]) func(E, int64) {
	return func(e E, weight int64) { *items = append(*items, Weighted[Out]{v.wrap(e), weight}) }
}
