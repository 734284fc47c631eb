package host

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

type remark struct{ Author, Text string }

var remarkCodec = wire.Codec[remark]{
	Append: func(b []byte, r remark) []byte {
		return wire.AppendString(wire.AppendString(b, 1, r.Author), 2, r.Text)
	},
	Decode: func(b []byte) (r remark, err error) {
		err = wire.EachField(b, func(f wire.Field) (err error) {
			switch f.Number {
			case 1:
				r.Author, err = f.String()
			case 2:
				r.Text, err = f.String()
			}

			return err
		})

		return r, err
	},
}

func pushed(op []byte, times int) (changes []*commit.Change) {
	for range times {
		changes = append(changes, &commit.Change{Op: op})
	}
	return changes
}

func TestAHandInGetsBoundedWork(t *testing.T) {
	t.Parallel()
	remarks := declare.Set[remark]("test.Remarks", declare.Replicas(1))
	simulate(t, 2, func(t *testing.T, w *world) {
		ctx := t.Context()
		id := wire.NewID(remarks.Name, "")
		var all []remark
		var others, authors crdt.SetOp[string]
		for i := range 400 {
			all = append(all, remark{fmt.Sprint(i), "hello"})
			others.Remove = append(others.Remove, string(remarkCodec.Append(nil, remark{fmt.Sprint(i), "other"})))
			authors.Remove = append(authors.Remove, string(remarkCodec.Append(nil, remark{Author: fmt.Sprint(i)})))
			others.Observed = append(others.Observed, crdt.Dot{Actor: crdt.Actor(100 + w.first(id)), Counter: uint64(i + 1)})
		}

		require.NoError(t, remarks.On(w.client()).Add(ctx, all...))
		for i := range 2 {
			changes := pushed(crdt.AppendSetOp(nil, others, text), 20)
			work, err := w.host(i).AdmitChanges(ctx, id, 1, changes)
			require.NoError(t, err)
			require.InDelta(t, MaxWork, work, MaxWork/2)

			var causes []commit.Cause
			for _, c := range changes {
				causes = append(causes, c.Refusal)
			}

			require.Equal(t, []commit.Cause{commit.CauseInvalid, commit.CauseLater, 0}, slices.Compact(causes))
		}

		// A build that knows only the authors says so, and may remove any number at once.
		onlyAuthor := string(wire.AppendUint(nil, 1, uint64(1)))
		authors.Remove = append(authors.Remove, string(wire.AppendString([]byte(authors.Remove[0]), protowire.MaxValidNumber, onlyAuthor)))
		authors.Observed = others.Observed
		changes := pushed(crdt.AppendSetOp(nil, authors, text), 1)
		_, err := w.host(0).AdmitChanges(ctx, id, 1, changes)
		require.NoError(t, err)
		require.Zero(t, changes[0].Refusal, changes[0].Reason)
	}, func(w *world) { w.kinds[remarks.Name] = declare.SetKind(remarks, remarkCodec) })
}

// The ledger has made a dot that no replica has. A removal of it waits only while the replica lags.
func TestARemovalDoesNotWaitForALostDotOfTheLedger(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		h := w.host(0)
		_, meta, err := w.kinds[theBag.Kind()].Variable().Lattice.Effect(ledgerActor, nil, crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{"x"}}, text))
		require.NoError(t, err)
		h.cfg.LedgerKeeps = func(wire.ID) ([]byte, uint64) { return meta, 7 }
		removal := crdt.AppendSetOp(nil, crdt.SetOp[string]{Remove: []string{"x"}, Observed: []crdt.Dot{{Actor: ledgerActor, Counter: 1}}}, text)
		changes := pushed(removal, 1)
		_, err = h.AdmitChanges(t.Context(), theBag, 1, changes)
		requireNotExecuted(t, err)
		h.Applied(7)
		_, err = h.AdmitChanges(t.Context(), theBag, 1, changes)
		require.NoError(t, err)
		require.Equal(t, commit.Change{Op: removal}, *changes[0])
	})
}

// The state lacks the writes that wait for the disk, so it admits all three.
func TestWritesThatWaitForTheDiskDoNotOverfillARow(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	d := &slowDisk{}
	w.nodes[0].fs = errorfs.Wrap(w.nodes[0].fs, d)
	h := w.start(0)
	id := wire.NewID("test.Count", "a")
	require.NoError(t, h.Mutate(t.Context(), id, plus(1)))

	results := make(chan error, 3)
	func() {
		defer close(d.hold())
		for range cap(results) {
			go func() { results <- h.Mutate(t.Context(), id, plus(math.MaxInt64)) }()
		}
		w.eventually("one write is refused", func() bool { return len(results) > 0 })
	}()

	require.ErrorIs(t, <-results, wire.ErrTooLarge)
	require.NoError(t, <-results)
	require.NoError(t, <-results)
}
