package deadletter

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	"github.com/martinelli-go/martinelli/txn/host"
)

// delaying keeps its first write back, and applies the others.
type delaying struct {
	*commit.Ledger
	first  commit.Decision
	writes uint64
}

func (d *delaying) Write(_ context.Context, reads []commit.Read, writes []commit.Write) (commit.Attempt, error) {
	d.writes++
	decision := commit.Decision{Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: d.writes}, N: 1}, Reads: reads, Writes: writes}
	if d.writes == 1 {
		d.first = decision
		return decision.Attempt, &wire.InDoubt{}
	}
	return decision.Attempt, d.decide(decision)
}

func (d *delaying) Swap(ctx context.Context, key commit.StateKey, change func([]byte) ([]byte, error)) error {
	version, value, _ := d.Get(key)
	value, err := change(value)
	if err == nil {
		_, err = d.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: value}})
	}
	return err
}

func (d *delaying) decide(decision commit.Decision) error {
	d.Apply(d.Pos()+1, commit.EncodeEntry(commit.Register{}, decision))
	if version, _, _ := d.Get(decision.Writes[0].Key); version != decision.Attempt {
		return host.ErrStale
	}
	return nil
}

func TestALetterInDoubtIsSettled(t *testing.T) {
	t.Parallel()
	for _, arrivesBefore := range []bool{false, true} {
		ledger := &delaying{Ledger: commit.NewLedger(commit.Config{})}
		s := Open(Config{Ledger: ledger.Ledger, Blocks: ledger, Views: &view.Holder{}})
		letter := wire.Letter{Source: wire.FromStream, Grain: wire.NewID("kind", "key"), Method: "Take"}
		require.Error(t, s.Keep(t.Context(), letter))
		if arrivesBefore {
			require.NoError(t, ledger.decide(ledger.first))
		}
		require.NoError(t, s.Settle(t.Context()))
		if !arrivesBefore {
			require.ErrorIs(t, ledger.decide(ledger.first), host.ErrStale)
		}
		require.Equal(t, arrivesBefore, s.Has(letter))
		require.NoError(t, s.Stop(t.Context()))
	}
}
