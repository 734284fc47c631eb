package host_test

import (
	"context"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The key of an HTTP call is a part of its URL, which Config.MaxKey does not bound.
func TestAnActivationDoesNotKeepTheURLThatItsKeyCameIn(t *testing.T) {
	t.Parallel()

	w := start(t, 1)
	key := w.key(0, 0)
	url := key + "?" + strings.Repeat("x", 1000)

	var kept string
	script := w.script(func(_ context.Context, g *grain) error {
		kept = g.GrainID().Key()
		return nil
	})

	request := link.CallRequest{To: wire.NewID(kindName, url[:len(key)]), Method: run.Number, Args: run.Args.Append(nil, script)}
	_, err := w.silos[0].host.ServeRequest(within(t, 20*time.Second), request)
	require.NoError(t, err)

	require.Equal(t, key, kept)
	require.NotSame(t, unsafe.StringData(url), unsafe.StringData(kept))
}
