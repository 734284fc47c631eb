package versions

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestARegionLacksAVariableUntilItsClusterHasDeclaredIt(t *testing.T) {
	t.Parallel()
	self := &identity.Self{}
	ledger := commit.NewLedger(commit.Config{})
	self.Views = new(view.Holder)
	builds := New(Config{Self: self, Ledger: ledger})
	apply := func(c commit.Command) {
		results, err := commit.DecodeResults(ledger.Apply(ledger.Pos()+1, commit.EncodeEntry(c)))
		require.NoError(t, err)
		require.Empty(t, results[0].Reason)
	}
	apply(commit.Register{})
	apply(commit.SetRegion{Name: "eu", Cluster: "eu-1", Families: []string{"total"}, Others: []string{"us", "asia"}})
	require.Equal(t, []string{"asia", "us"}, builds.RegionsLacking("total"))

	us := Profile{ID: commit.RegionID{Name: "us", Founder: "us-1", Cluster: "us-1"}, Declared: map[string][]string{"total": nil}}
	apply(commit.Import{From: us.ID})
	apply(commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: 1}, N: 1},
		Reads:   []commit.Read{{Key: ProfileKey("us")}}, Writes: []commit.Write{{Key: ProfileKey("us"), Value: us.Encode()}},
	})
	require.Equal(t, []string{"asia"}, builds.RegionsLacking("total"))
	require.Equal(t, []string{"asia", "us"}, builds.RegionsLacking("other"))

	apply(commit.SetOther{Name: "us", Removed: true})
	require.Equal(t, []string{"asia"}, builds.RegionsLacking("other"))
	apply(commit.SetOther{Name: "us"})
	require.Equal(t, []string{"asia", "us"}, builds.RegionsLacking("total"), "another cluster may answer")
}
