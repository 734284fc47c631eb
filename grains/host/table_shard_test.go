package host

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/stretchr/testify/require"
)

func TestAShardFindsGrainsWhoseHashesCollide(t *testing.T) {
	t.Parallel()

	s := &shard{byTag: map[uint32]uint32{}}
	random := rand.New(rand.NewPCG(1, 1))
	var want [40]*activation
	for range 5000 {
		i := random.IntN(len(want))
		id := wire.NewID("k", strconv.Itoa(i))
		hash := uint64(i%9) << 32
		require.Same(t, want[i], s.find(hash, id))

		if want[i] == nil {
			want[i] = &activation{core: wire.NewCore(id, nil)}
			s.put(hash, want[i])
		} else {
			s.remove(want[i])
			want[i] = nil
		}
	}
}
