package crdt

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// catalog is a struct as grainc generates it, but with only the methods that digests need. If it is tagged, its digest
// is not that of its layout.
type catalog struct {
	Lattice[*catalog]
	prices numberMap
	tagged bool
}

var catalogLayout = NewLayout("Catalog",
	Field(2, "prices", func(c *catalog) *numberMap { return &c.prices }, RegisterMapCodec(uintCodec(), uintCodec())))

func (c *catalog) Clone() *catalog { return catalogLayout.Clone(c) }

func (c *catalog) Effect(m *Minter, writerState *catalog) (*catalog, error) {
	return catalogLayout.Effect(c, m, writerState)
}

func (c *catalog) Digest() []byte {
	if c.tagged {
		return append(catalogLayout.Digest(c), "tag"...)
	}
	return catalogLayout.Digest(c)
}

func TestFineDigestsOfStructs(t *testing.T) {
	t.Parallel()
	behind := &catalog{prices: numberMapOf(1000)}
	ahead := &catalog{prices: numberMapOf(1010)}
	before := behind.Digest()
	delta, err := catalogLayout.Since(ahead, FineDigest(behind))
	require.NoError(t, err)
	require.Equal(t, 10, delta.prices.Size())
	require.Equal(t, before, behind.Digest())

	behind.tagged = true
	require.Equal(t, behind.Digest(), FineDigest(behind))
}
