package actor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
)

// Once a node has stopped, however early, the next one can start at its address.
func TestStoppedNodeLeavesItsPort(t *testing.T) {
	// Not in parallel: a process that another test starts holds all open ports for a moment, between fork and exec.
	addr := porttest.Addr(t)
	for range 200 {
		n, err := Start(Config{Addr: addr})
		require.NoError(t, err)
		require.NoError(t, n.Stop(t.Context()))
	}
}
