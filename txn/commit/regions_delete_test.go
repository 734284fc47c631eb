package commit

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var adasWords = wire.NewID("words", "ada-lovelace")

func (r *regionRig) loggedDeltas() (n int) {
	require.NoError(r.t, r.regions.rows.CaptureRows().Scan(deltaRow, "", func(string, string) bool {
		n++
		return true
	}))
	return n
}

// tidy restarts the ledger before each command, and returns their number.
func (r *regionRig) tidy() (commands int) {
	for ; r.regions.Untidy(); commands++ {
		require.NoError(r.t, r.Restore(bytes.NewReader(snapshotBytes(r.t, r.Ledger))))
		r.done(Tidy{})
	}
	return commands
}

func TestAWriteWithoutEffectLeavesNoKey(t *testing.T) {
	eu, us := twoRegions(t)
	absent := crdt.SetOp[string]{Remove: []string{"absent"}}
	require.Equal(t, Committed, us.one(us.transaction(absent, adasWords)).Code)
	require.Equal(t, Committed, us.one(us.transaction(absent, adasWords, wordsID)).Code)

	eu.done(Erase{Grain: adasWords, Variable: true})
	batch, _ := eu.exportTo(us, nil, 1)
	us.done(batch)
	require.NotContains(t, string(snapshotBytes(t, us.Ledger)), adasWords.Key())
}

func TestNoRegionDeletesALocalVariableOfAnother(t *testing.T) {
	c := newDepot(t) // its words are local
	c.hand(c.open(1).add("x"))
	from := RegionID{"eu", "eu-1", "eu-1", 1}
	c.Apply(c.Pos()+1, EncodeEntry(
		Erase{Grain: adasWords, Variable: true}, SetRegion{Name: "us", Cluster: "us-1", Families: []string{"global"}, Others: []string{"eu"}},
		Import{From: from, Entries: []GlobalEntry{{Serial: Serial{9, 1, 1}, Changes: []GlobalChange{deletionOf("global", TagOf(wordsID))}}}},
		Import{From: from, Dropped: []string{"words"}}, Tidy{}))

	require.EqualValues(t, 1, c.regions.Has().Of(9))
	require.False(t, c.IsDeleted(wordsID))
	require.Zero(t, c.regions.closedAt(wordsID))
	require.NotContains(t, c.Deleted(), TagOf(wordsID))
	require.Len(t, c.Receipts(TagOf(wordsID)), 1)

	c.Drain(func(d Delta) {
		tag, _ := UnnamedTag(d.Variable)
		require.NotEqual(t, TagOf(wordsID), tag)
	})
}

func TestDeletionsShareTheBoundOfTrimming(t *testing.T) {
	eu, us := twoRegions(t)
	for range trimBatchSize {
		us.add("word", wordsID)
	}

	for i := range 3 {
		eu.done(Erase{Grain: wire.NewID("words", fmt.Sprint(i)), Variable: true})
	}

	batch, _ := eu.exportTo(us, nil, 1<<20)
	batch.Has = batch.Has.With(us.regions.Has()...)
	us.done(batch)
	require.Equal(t, trimBatchSize/2, us.loggedDeltas())
}

func TestManyDeltasOfADeletedVariableGoInSteps(t *testing.T) {
	eu, us := twoRegions(t)
	const deltas = 2 * trimBatchSize
	many := slices.Repeat([]GlobalChange{{Variable: adasWords, Delta: []byte("Byron")}}, deltas)
	from := eu.Region().ID
	us.done(Import{From: from, Entries: []GlobalEntry{{Serial: Serial{9, 1, 1}, Changes: many}}})
	us.done(Erase{Grain: adasWords, Variable: true})
	require.Greater(t, us.loggedDeltas(), deltas-trimBatchSize)

	us.done(Purge{Ask: true})
	us.refuses(Purge{Done: us.regions.Erasures()}, "Try again")
	require.Equal(t, 2, us.tidy())
	require.NotRegexp(t, "ada-lovelace|Byron", string(snapshotBytes(t, us.Ledger)))

	us.done(Purge{Done: us.regions.Erasures()})
}

func TestStoredPiecesBringNothingBack(t *testing.T) {
	for name, remove := range map[string]Command{
		"deleted": Erase{Grain: adasWords, Variable: true}, "dropped": SetRegion{Cluster: "us-1", Drop: []string{"words"}},
	} {
		t.Run(name, func(t *testing.T) {
			eu, us := twoRegions(t)
			many := slices.Repeat([]GlobalChange{{Variable: adasWords, Delta: []byte("Byron")}}, 2*trimBatchSize)
			us.done(Import{From: eu.Region().ID, Piece: &Piece{}})
			us.done(Import{From: eu.Region().ID, Piece: &Piece{Number: 1, Last: true, Changes: many}})
			us.done(remove)
			us.tidy()
			require.False(t, bytes.Contains(snapshotBytes(t, us.Ledger), []byte("Byron")))
		})
	}
}

func TestADroppedFamilyLeavesNothing(t *testing.T) {
	eu, us := twoRegions(t)
	kept := wire.NewID("kept", "charles-babbage")
	for _, r := range []*regionRig{eu, us} {
		r.done(SetRegion{Cluster: r.Region().ID.Cluster, Families: []string{"kept"}})
		for i := range 200 {
			r.add("Byron", wire.NewID("words", fmt.Sprint("ada-", i)))
		}
		r.add("engine", adasWords, kept)
	}

	eu.done(SetRegion{Cluster: "eu-1", Drop: []string{"words"}})
	require.Equal(t, Conflict, eu.add("again", wordsID))
	batch, _ := eu.exportTo(us, nil, 1<<20)
	us.drained()
	us.done(batch)
	require.Len(t, us.drained(), 1, "the delta of the other family")

	for _, r := range []*regionRig{eu, us} {
		require.Greater(t, r.tidy(), 2)
		require.False(t, bytes.Contains(snapshotBytes(t, r.Ledger), []byte("ada-")))
		require.Len(t, r.Deleted(), 201, "replicas drop these")
		require.Equal(t, Committed, r.add("again", kept))

		r.done(SetRegion{Cluster: r.Region().ID.Cluster, Families: []string{"words"}, Drop: []string{"words"}})
		require.Zero(t, r.tidy())
		require.Equal(t, Conflict, r.add("again", wordsID))
	}
}

func TestAConfirmationCountsOnlyWithTheEntriesThatAsk(t *testing.T) {
	t.Parallel()

	r := Region{Others: []LinkedRegion{{ID: RegionID{Name: "eu"}, Purged: Vector{{Origin: 7, Number: 3}}}}}
	require.Equal(t, []string{"eu"}, r.Unpurged())

	r.Origins = []Origin{{ID: 7, Number: 3, Erasure: 3}}
	require.Empty(t, r.Unpurged())
}
