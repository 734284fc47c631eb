package ledgerdb

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A ledger goes through checkpoints, streams and new listers, also while it replaces devices with tombstones. One in memory is
// its model.
func TestReceiptsAreInTheFiles(t *testing.T) {
	t.Parallel()

	config := commit.Config{EffectAs: func(wire.ID, []byte, []byte, *crdt.Naming) (_, _ []byte, _ error) { return nil, nil, nil }}
	written := func(s *commit.Snapshot) []byte {
		defer s.Release()
		var b bytes.Buffer
		require.NoError(t, s.Write(&b))
		return b.Bytes()
	}

	r := rand.New(rand.NewPCG(1, 2))
	stores := storesOn(t, vfs.NewMem(), 200_000)
	owner := commit.OwnerOf("ada")
	stores.Lister.Of = func(commit.StateKey) func([]byte) []commit.Mark { return nil }
	l := stores.Ledger(config)
	model := commit.NewLedger(config)
	now := time.Unix(1_800_000_000, 0)

	pages := func() *commit.Derived {
		d, err := l.Derive(t.Context(), "pages", "kind", 1)
		require.NoError(t, err)
		return d
	}

	var all []commit.Change
	for i := range 1500 {
		device := uint64(1 + i/50)
		c := commit.Change{
			Opening:  commit.Opening{Name: crdt.FirstOpening + crdt.Actor(device), Device: device, Born: now.UnixNano()},
			Variable: wire.NewID("notes", fmt.Sprint(i%50)), Number: 1, Op: []byte{1},
		}

		c.Seal()
		all = append(all, c)
	}

	for step, changes := 0, all; step < 22; step++ {
		entry := commit.EncodeEntry(commit.HandIn{Owner: owner, Now: now.UnixNano(), Changes: changes})
		require.Equal(t, model.Apply(model.Pos()+1, entry), l.Apply(l.Pos()+1, entry))
		stores.Lister.Version = fmt.Sprint(step / 2)
		require.NoError(t, pages().Change(map[string]string{"row": "of a page"}))
		next := stores.Ledger(config)
		transfer(t, stores, l, next, step%8 != 0)
		l = next
		names := l.DerivedNames()
		found := 0
		rows, err := pages().Capture()
		require.NoError(t, err)
		require.NoError(t, rows.Scan("", "", func(_, _ string) bool {
			found++
			return true
		}))

		rows.Release()
		require.Equal(t, step%2, found, "the rows of pages last as long as the lister")
		require.Len(t, names, found, "and so does their queue")
		require.NoError(t, l.DropDerived(t.Context(), "pages"))
		require.Equal(t, written(model.Snapshot()), written(l.Snapshot()))

		want, _ := model.Usage(owner)
		got, _ := l.Usage(owner)
		require.Equal(t, want, got)

		if step == 1 {
			require.Len(t, l.Receipts(commit.TagOf(all[0].Variable)), 30)
			require.Less(t, len(written(l.Checkpoint())), 4000)
			require.NoError(t, l.Scan(commit.Range{}, func(w commit.Write) bool {
				t.Error(w.Key)
				return false
			}))
		}

		now, changes = now.AddDate(0, 0, 29), all[r.IntN(100):][:1] // two devices stay
	}

	require.Len(t, l.Receipts(commit.TagOf(all[0].Variable)), 2)
}
