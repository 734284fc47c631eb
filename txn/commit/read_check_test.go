package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// checkAfterChange returns the outcome of a transaction that has read a variable before another transaction changed it.
func checkAfterChange(t *testing.T, r *rig) Code {
	client, v, other := r.one(Register{}).Client, wire.NewID("v", ""), wire.NewID("other", "")
	before := r.Pos()
	require.Equal(t, Committed, r.one(Decision{Attempt: attempt(client, 1, 1), Late: true, Ops: []Operation{operation(v, "+")}}).Code)

	checked := func(seq uint64, c Check) Code {
		return r.one(Decision{Attempt: attempt(client, seq, 1), Late: true, Checks: []Check{c}}).Code
	}
	require.Equal(t, Committed, checked(2, Check{other, before}))
	require.Equal(t, Committed, checked(3, Check{v, before + 1}))

	return checked(4, Check{v, before})
}

func TestAChangedVariableFailsItsCheck(t *testing.T) {
	t.Parallel()
	mutations.Need(t)
	r := newRig(Config{Effect: countEffect})
	require.Equal(t, Conflict, checkAfterChange(t, r))
	v := wire.NewID("v", "")
	since := r.Since([]Check{{v, 1}}, 1000)
	require.True(t, since.Changed && !since.Missed)
	require.Len(t, since.Deltas, 1)
	require.Equal(t, r.Pos(), since.Pos)
	require.True(t, r.Since([]Check{{v, 1}}, 10).Missed, "the deltas do not fit")
	require.True(t, r.Since([]Check{{wire.NewID("other", ""), 0}}, 0).Missed, "the ledger does not remember that far back")

	r = newRig(Config{Effect: countEffect})
	r.faults.skipChecks = true
	require.Equal(t, Committed, checkAfterChange(t, r), "without the check")
}
