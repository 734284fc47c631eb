package porttest

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReservedPortsAreGivenOnce(t *testing.T) {
	t.Parallel()
	given := map[int]bool{}
	for range 100 {
		first, release, err := Reserve(3)
		require.NoError(t, err)
		defer release()

		for port := first; port < first+3; port++ {
			require.False(t, given[port], port)
			given[port] = true
			l, err := net.Listen("tcp", loopbackAddr(port))
			require.NoError(t, err)
			defer l.Close()
		}
	}
}

func TestPortsInUseAreNotReserved(t *testing.T) {
	t.Parallel()

	first, release, err := Reserve(2)
	require.NoError(t, err)
	defer release()

	l, err := net.Listen("tcp", loopbackAddr(first+1))
	require.NoError(t, err)
	defer l.Close()

	require.True(t, areFree(first, 1))
	require.False(t, areFree(first, 2))
}

func TestTooManyPorts(t *testing.T) {
	t.Parallel()
	for _, n := range []int{0, MaxPorts + 1} {
		_, _, err := Reserve(n)
		require.ErrorContains(t, err, "between 1 and")
	}
}
