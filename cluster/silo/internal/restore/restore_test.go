package restore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// regionLedger returns the ledger of a region whose cluster is eu-1.
func regionLedger(t *testing.T, repair region.Repair) *commit.Ledger {
	ledger := commit.NewLedger(commit.Config{})
	decision := commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: ledger.NextClient(), Seq: 1}, N: 1},
		Reads:   []commit.Read{{Key: region.RecordKey}},
		Writes:  []commit.Write{{Key: region.RecordKey, Value: region.Record{Repair: repair}.Encode()}},
	}

	ledger.Apply(1, commit.EncodeEntry(commit.Register{}, decision))
	ledger.Apply(2, commit.EncodeEntry(commit.SetRegion{Name: "eu", Cluster: "eu-1"}))

	stored, _ := region.ReadRecord(ledger)
	require.Equal(t, repair, stored.Repair)

	return ledger
}

func TestABackupIsPartialIfItsRegionHadYetToRecordALoss(t *testing.T) {
	t.Parallel()

	two := []string{"a", "b"}
	three := []string{"a", "b", "c"}
	fromPartial := history.History{Origins: []history.Restore{{Partial: true}}}

	for name, test := range map[string]struct {
		manifest backup.Manifest
		repair   region.Repair
		hist     history.History
		want     bool
	}{
		"all stores took part":     {manifest: backup.Manifest{Silos: three}, repair: region.Repair{Stores: three, Copies: 1}},
		"no stores are recorded":   {manifest: backup.Manifest{Silos: three}},
		"a silo is missing":        {manifest: backup.Manifest{Silos: two, Missing: []string{"c"}}, want: true},
		"the only copy is removed": {manifest: backup.Manifest{Silos: two}, repair: region.Repair{Stores: three, Copies: 1}, want: true},
		"one of two is removed":    {manifest: backup.Manifest{Silos: two}, repair: region.Repair{Stores: three, Copies: 2}},
		"an outage is recorded":    {manifest: backup.Manifest{Silos: three}, repair: region.Repair{Stores: three, Copies: 1, Outage: true}, want: true},
		"restored, and not set up": {manifest: backup.Manifest{Cluster: "eu-2", Silos: two}, hist: fromPartial, want: true},
		"restored, and set up":     {manifest: backup.Manifest{Cluster: "eu-1", Silos: two}, hist: fromPartial},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, test.want, IsPartial(&test.manifest, regionLedger(t, test.repair), test.hist))
		})
	}
}
