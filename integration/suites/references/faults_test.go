package references

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The fault holds for the whole process, so this test is not parallel.
func TestTheFaultDropsTheKindOfAReference(t *testing.T) {
	faults.Need(t)
	t.Setenv(faults.Variable, faults.Consent)
	require.NoError(t, faults.Set(faults.Reference))
	defer func() { require.NoError(t, faults.Set(faults.None)) }()

	nobody := wire.NewCaller(nil)
	business := GetBusiness(nobody, 7)
	private := GetAccount(nobody, 7)

	require.Equal(t, AccountRefType().Put(nil, private), AccountRefType().Put(nil, business))
	require.Equal(t, private.GrainID(), AccountRefType().Bind(wire.Of(nobody), business).GrainID())
}
