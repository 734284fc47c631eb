package eval

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Feed turns the state and the deltas of a set or a map into rows. The rows are the elements that a dataflow graph would get, so
// they are encoded as this build sees them. A Feed keeps a copy of the variable.
type Feed struct {
	feed   flow.Feed
	key    string
	family bool
}

// NewFeed returns the feed of the variable with the given key. The kind must be one that [Compile] accepts.
func NewFeed(k *wire.VariableKind, key string) Feed { return Feed{k.NewFeed(), key, k.Family} }

// Join merges a delta or a state, and returns the resulting change.
func (f Feed) Join(delta []byte) ([]Row, error) { return f.merge(delta, false) }

// merge implements Join. If replace is set, delta is a state that replaces the copy.
func (f Feed) merge(delta []byte, replace bool) ([]Row, error) {
	if err := CheckSource(0, int64(len(delta))); err != nil {
		return nil, err
	}

	join := f.feed.Join
	if replace {
		join = f.feed.(flow.ReplacingFeed).Replace
	}

	batch, err := join(f.key, delta)
	if err != nil {
		return nil, err
	}

	return flow.DecodeBatch(batch, crdt.Codec[string]{Decode: func(element []byte) (string, error) {
		if f.family {
			return ValueOfEntry(element), nil
		}
		return string(element), nil
	}})
}

// ValueOfEntry returns the row in an encoded element of a family, or of a view with keys.
func ValueOfEntry(entry []byte) string {
	_, row := lastField(entry, 2)
	return string(row)
}
