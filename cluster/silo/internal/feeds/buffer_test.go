package feeds

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestATrailIsBoundedAndHasNoGaps(t *testing.T) {
	ledger := commit.NewLedger(commit.Config{})
	buffer := &changeBuffer{limit: 35_000}
	ledger.Apply(1, commit.EncodeEntry(commit.Register{}))
	ledger.SetTrail(buffer)
	marks := []commit.Point{buffer.end()}
	write := func() {
		pos := ledger.Pos() + 1
		key := commit.StateKey{Grain: wire.NewID("shop.Note", ""), State: uint32(pos)}
		ledger.Apply(pos, commit.EncodeEntry(commit.Decision{
			Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: pos}, N: 1},
			Reads:   []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: make([]byte, 10_000)}},
		}))
		marks = append(marks, commit.Point{Pos: pos, Hash: ledger.Hash()})
	}
	passed := func() (some []int) {
		for i, mark := range marks {
			if _, _, ok := buffer.page(mark); ok {
				some = append(some, i)
			}
			mark.Hash++
			_, _, ok := buffer.page(mark)
			require.False(t, ok, "that is another past")
		}
		return some
	}
	for range 5 {
		write()
	}
	require.Equal(t, []int{2, 3, 4, 5}, passed())

	buffer.expire(1)
	write()
	buffer.expire(1)
	require.Equal(t, []int{5, 6}, passed())

	var stored bytes.Buffer
	snapshot := ledger.Snapshot()
	require.NoError(t, snapshot.Write(&stored))
	snapshot.Release()
	require.NoError(t, ledger.Restore(&stored))
	require.Equal(t, []int{6}, passed(), "a snapshot may skip entries")

	ledger.SetTrail(nil)
	write()
	require.Zero(t, buffer.size)
}

func TestErasingLeavesWhatWasStoredSince(t *testing.T) {
	buffer := &changeBuffer{limit: 1 << 20}
	key := commit.StateKey{Grain: wire.NewID("shop.Note", "ada"), State: 1}
	buffer.Add(commit.Point{Pos: 1}, []commit.TrailStep{
		{Writes: []commit.Write{{Key: key, Value: []byte("old")}}},
		{Writes: []commit.Write{{Key: key, Delete: true}}},
		{Writes: []commit.Write{{Key: key, Value: []byte("new")}}},
	})

	sent := buffer.entries[0]
	buffer.erase(map[wire.ID]bool{key.Grain: true})
	require.Equal(t, sent.Steps[1], buffer.entries[0].Steps[0])
	require.Equal(t, "new", string(buffer.entries[0].Steps[2].Writes[0].Value))
	require.Equal(t, "old", string(sent.Steps[0].Writes[0].Value), "a reply may still read it")
	require.Equal(t, buffer.entries[0].Size(), buffer.size)
}
