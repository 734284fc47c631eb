package link

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTriesLeaveRoomInTheConnection(t *testing.T) {
	for name, test := range map[string]struct{ size, sizeHint int }{"bytes": {1 << 20, 1000}, "calls": {1, 32}} {
		t.Run(name, func(t *testing.T) {
			var all backgroundLimiter
			var taken []backgroundKey
			fill := func(addr string, method uint32) (n int) {
				for of := (backgroundKey{addr, "kind", method}); n < 100 && all.acquire(of, test.size, test.sizeHint); n++ {
					taken = append(taken, of)
				}
				return n
			}

			for method, want := range []int{16, 8, 4, 2, 1, 1, 0} {
				require.Equal(t, want, fill("a", uint32(method)))
			}

			require.Equal(t, 16, fill("b", 0))
			for _, of := range taken {
				all.release(of, test.size)
			}

			require.Empty(t, all.used)
		})
	}
}
