package flow

import (
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/zeebo/xxh3"
)

// Feed turns the deltas of one variable, or of one family, into weighted elements: +1 when a dot that supports an
// element is born, and -1 when it dies. It reports each birth and death exactly once, however often a delta is
// delivered. A source's operator applies its batches. NewFeed and NewFeedBy make feeds for the types of package
// crdt.
//
// A feed is not safe for concurrent use.
type Feed interface {
	// Join takes a delta of the variable at key; key is empty for a variable that is not in a family. It returns the
	// change, or nil if the delta brought nothing new. After an error, nothing has changed.
	Join(key string, delta []byte) (batch []byte, err error)
	// Snapshot returns the whole collection as batches of at most about limit bytes.
	Snapshot(limit int) iter.Seq[[]byte]
}

// HashedFeed is what the feeds of this package are, for hosts.
type HashedFeed interface {
	Feed
	// Hash is equal for feeds with equal states, and different for feeds with different collections. It is a sum over the keys.
	// Its first call must come before the first Join.
	Hash() uint64
}

// ReplacingFeed is what the feeds of this package are, for hosts whose variables do not only grow by joins.
type ReplacingFeed interface {
	Feed
	// Replace makes state all that the feed knows of the variable at key. It returns the change, or nil if there is none. It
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

// feed keeps a replica of each variable, to find out what a delta changes. E is a variable's element, and Out the source's:
// E itself, or in a family an Entry with the key.
type feed[L crdt.Lattice[L], E, Out comparable] struct {
	of    Elements[L, E]
	out   crdt.Codec[Out]
	under func(key string) (func(E) Out, error) // returns the function that makes an Out of an element of that key's variable
	held  map[string]*feedVariable[L, E, Out]

	hashed bool // Hash has been called, so hash is kept up to date
	hash   uint64
}

// feedVariable is one variable.
type feedVariable[L crdt.Lattice[L], E, Out comparable] struct {
	state L
	put   func(E) Out
	hash  uint64 // its part of the feed's
}

func newFeed[L crdt.Lattice[L], E, Out comparable](of Elements[L, E], out crdt.Codec[Out], under func(string) (func(E) Out, error)) *feed[L, E, Out] {
	return &feed[L, E, Out]{of: of, out: out, under: under, held: make(map[string]*feedVariable[L, E, Out])}
}

// Join implements Feed.
func (f *feed[L, E, Out]) Join(key string, delta []byte) ([]byte, error) {
	return f.take(key, delta, false)
}

// Replace implements ReplacingFeed.
func (f *feed[L, E, Out]) Replace(key string, state []byte) ([]byte, error) {
	return f.take(key, state, true)
}

// take joins a delta: with the state at key, or with an empty one that replaces it.
func (f *feed[L, E, Out]) take(key string, delta []byte, replace bool) ([]byte, error) {
	d, err := f.of.states.Decode(delta)
	if err != nil {
		return nil, err
	}

	at := f.held[key]
	if at == nil {
		put, err := f.under(key)
		if err != nil {
			return nil, err
		}

		at = &feedVariable[L, E, Out]{state: crdt.EmptyState(f.of.states), put: put}
		f.held[key] = at
	}

	var items []Weighted[Out]

	// The old elements all die, and the new ones are born. AppendBatch cancels those that stay.
	if replace {
		f.of.each(at.state, func(e E, weight int64) { items = append(items, Weighted[Out]{at.put(e), -weight}) })
		at.state = crdt.EmptyState(f.of.states)
	}

	f.of.join(at.state, d, at.weigh(&items))
	batch := AppendBatch(nil, items, f.out)

	// Replace this variable's part of the hash. If its type has no cheap hash of a state, the part is the sum of the hashes
	// of its batches. An empty variable counts as 0, like one that the feed has never seen.
	if f.hashed {
		f.hash -= at.hash
		if f.of.hash == nil {
			at.hash += HashBatch(batch)
		} else {
			at.hash = 0
			if !at.state.IsEmpty() {
				at.hash = xxh3.HashStringSeed(key, f.of.hash(at.state))
			}
		}

		f.hash += at.hash
	}

	if replace && at.state.IsEmpty() {
		delete(f.held, key)
	}

	return batch, nil
}

// Hash implements HashedFeed.
func (f *feed[L, E, Out]) Hash() uint64 {
	f.hashed = true
	return f.hash
}

// HashBatch returns the sum of the hashes of a batch's elements, each times its weight. So the hashes of changes add up to
// that of the collection. It stops at bytes that are not a batch.
func HashBatch(batch []byte) (sum uint64) {
	for at := 0; at < len(batch); {
		elem, weight, next, err := readItem(batch, at)
		if err != nil {
			break
		}

		sum = sum + uint64(weight)*xxh3.Hash(elem)
		at = next
	}

	return sum
}

// Snapshot implements Feed.
func (f *feed[L, E, Out]) Snapshot(limit int) iter.Seq[[]byte] {
	var items []Weighted[Out]
	for _, at := range f.held {
		f.of.each(at.state, at.weigh(&items))
	}
	return SplitBatch(AppendBatch(nil, items, f.out), limit)
}

func (at *feedVariable[L, E, Out]) weigh(items *[]Weighted[Out]) func(E, int64) {
	return func(e E, weight int64) { *items = append(*items, Weighted[Out]{at.put(e), weight}) }
}
