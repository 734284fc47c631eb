package deadletter

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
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
		return txnhost.ErrStale
	}
	return nil
}

func TestALetterInDoubtIsSettled(t *testing.T) {
	t.Parallel()
	for _, arrivesBefore := range []bool{false, true} {
		ledger := &delaying{Ledger: commit.NewLedger(commit.Config{})}
		s := Open(Config{Ledger: ledger.Ledger, Blocks: ledger, Views: &view.Holder{}, Leased: func() bool { return true }})
		work := wire.Letter{Source: wire.FromStream, Grain: wire.NewID("kind", "key"), Method: "Take"}
		require.Error(t, s.Keep(t.Context(), work))

		if arrivesBefore {
			require.NoError(t, ledger.decide(ledger.first))
		}

		require.NoError(t, s.Settle(t.Context()))
		if !arrivesBefore {
			require.ErrorIs(t, ledger.decide(ledger.first), txnhost.ErrStale)
		}

		require.Equal(t, arrivesBefore, s.Has(work))
		require.NoError(t, s.Stop(t.Context()))
	}
}

// The removed silo has a replica that still follows the ledger. Its dead letter is for the first record, or for a later one.
func TestARemovedSiloKeepsNoLetterAfterADeletion(t *testing.T) {
	t.Parallel()
	for earlier := range 3 {
		ledger := &delaying{Ledger: commit.NewLedger(commit.Config{})}
		leased := true

		for n := range earlier {
			attempt := commit.Attempt{ID: commit.ID{Client: 1, Seq: uint64(10 + n)}, N: 1}
			key := keyOf(n)
			value := (&deadLetter{id: strconv.Itoa(n)}).encode()
			require.NoError(t, ledger.decide(commit.Decision{
				Attempt: attempt,
				Reads:   []commit.Read{{Key: key}},
				Writes:  []commit.Write{{Key: key, Value: value}},
			}))
		}

		config := Config{Ledger: ledger.Ledger, Blocks: ledger, Views: &view.Holder{}, Leased: func() bool { return leased }}
		config.CatchUp = func(context.Context) error { return nil }
		removed, other := Open(config), Open(config)
		late := wire.Letter{Source: wire.FromStream, Grain: wire.NewID("kind", "key"), Method: "Take"}
		require.Error(t, removed.Keep(t.Context(), late))

		leased = false
		require.NoError(t, other.DropEvents(t.Context(), late.Grain, 1))
		require.ErrorIs(t, ledger.decide(ledger.first), txnhost.ErrStale)
		require.ErrorIs(t, removed.Keep(t.Context(), late), errNoLease)
		require.NoError(t, errors.Join(removed.Stop(t.Context()), other.Stop(t.Context())))
		require.False(t, other.Has(late))
		require.Len(t, other.byID, earlier, "the others stay")
	}
}
