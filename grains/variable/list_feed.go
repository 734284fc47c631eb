package variable

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A list decodes an element again when it is removed, and its feed (feed.go) must then report the same bytes as for the
// insertion. A migration, which converts an element from an older version of its type, may return different bytes at each call.
// So the feed of a type with migrations caches the values that it has migrated.

// listSource is asSource for a list.
func listSource[L crdt.Lattice[L]](l wire.Lattice, elem *elementType, elements func(wire.Codec[encoding]) flow.Elements[L, encoding]) sourceLattice {
	if !elem.migrated {
		return asSource(l, elements(elem.listCodec))
	}

	newFeed := func(create func(sourceLattice) flow.Feed) flow.Feed {
		f := &migratingFeed{elem: elem, converted: map[string]encoding{}, limit: minCacheLimit}
		f.fullFeed = create(asSource(l, elements(wire.Codec[encoding]{Append: appendEncoding, Decode: f.decode}))).(fullFeed)
		return f
	}

	return sourceLattice{
		lattice: l,
		single:  func() flow.Feed { return newFeed(func(s sourceLattice) flow.Feed { return s.single() }) },
		family: func(check func(string) error) flow.Feed {
			return newFeed(func(s sourceLattice) flow.Feed { return s.family(check) })
		},
	}
}

// fullFeed combines the interfaces that the feeds of package flow implement, so that migratingFeed has all their methods.
type fullFeed interface {
	flow.HashedFeed
	flow.ReplacingFeed
}

// migratingFeed is a feed of lists that migrates each value only once, and caches the result for as long as a list contains the
// value.
type migratingFeed struct {
	fullFeed
	elem      *elementType
	converted map[string]encoding // by the stored bytes
	previous  map[string]encoding // the old cache; set only during prune

	size, limit int // the total bytes of the encodings in converted, and the size that triggers prune
}

// minCacheLimit is the number of bytes of removed values that even the feed of an empty list may cache.
const minCacheLimit = 64 << 10

func (f *migratingFeed) decode(b []byte) (e encoding, err error) {
	if e, known := f.converted[string(b)]; known {
		return e, nil
	}

	e, known := f.previous[string(b)]
	if !known {
		e, err = f.elem.listCodec.Decode(b)
	}

	if version := wire.VersionOf(e.bytes()); err == nil && wire.VersionOf(wire.UpTo(b, version)) < version {
		f.converted[string(b)] = e
		f.size += len(e)
	}

	return e, err
}

// Join implements flow.Feed.
func (f *migratingFeed) Join(key string, delta []byte) ([]byte, error) {
	defer f.prune()
	return f.fullFeed.Join(key, delta)
}

// Replace implements flow.ReplacingFeed.
func (f *migratingFeed) Replace(key string, state []byte) ([]byte, error) {
	defer f.prune()
	return f.fullFeed.Replace(key, state)
}

// prune evicts the values that no list contains any more. It calls the feed's Snapshot, which decodes all remaining values. The
// limit grows with the size of the snapshot, so the amortized cost per migrated byte is constant.
func (f *migratingFeed) prune() {
	if f.size <= f.limit {
		return
	}

	f.previous = f.converted
	f.converted = map[string]encoding{}
	f.size = 0

	f.limit = minCacheLimit
	for batch := range f.Snapshot(0) {
		f.limit += 2 * len(batch)
	}

	f.previous = nil
}
