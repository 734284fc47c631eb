package flow

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
)

func TestReplaceForgetsWhatAFeedHasSeen(t *testing.T) {
	t.Parallel()
	text := crdt.Codec[string]{
		Append: func(b []byte, e string) []byte { return append(b, e...) },
		Decode: func(b []byte) (string, error) { return string(b), nil },
	}
	state := func(elems ...string) (b []byte) {
		set := crdt.NewSet[string]()
		set.Add(&crdt.Minter{Actor: 1}, elems...)
		return crdt.SetCodec(text).Append(nil, set)
	}
	feed := NewFeed(SetElements(text)).(ReplacingFeed)
	hash := feed.(HashedFeed).Hash
	empty := hash()
	_, err := feed.Join("", state("a", "b"))
	require.NoError(t, err)

	_, err = feed.Replace("", []byte{0xff})
	require.Error(t, err)
	batch, err := feed.Replace("", state("a", "c")) // c has the dot that b had
	require.NoError(t, err)
	require.Equal(t, AppendBatch(nil, []Weighted[string]{{"b", -1}, {"c", +1}}, text), batch)

	_, err = feed.Replace("", crdt.SetCodec(text).Append(nil, crdt.NewSet[string]()))
	require.NoError(t, err)
	require.Equal(t, empty, hash())
}
