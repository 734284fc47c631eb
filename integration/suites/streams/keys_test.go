package streams

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
)

func TestAKeyThatNATSCannotTakeFailsAlone(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	server := natsserver.New(natsserver.Config{})
	s, err := silo.Start(ctx, silo.Config{Grains: saved.Grains(), Streams: server, States: server.States(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Stop(ctx)) }()
	move := func(key, street string) (string, error) {
		before, err := saved.GetProfile(s, key).Move(ctx, saved.Address{Street: street})
		return before.Street, err
	}
	_, err = move("ann", "Quay")
	require.NoError(t, err)

	_, err = move(strings.Repeat("k", 4000), "Lane")
	require.ErrorIs(t, err, grains.ErrTooLarge)
	require.ErrorContains(t, err, "Use a shorter key")

	before, err := move("ann", "Market")
	require.NoError(t, err)
	require.Equal(t, "Quay", before)
	_, err = move(strings.Repeat("k", 2500), "Square")
	require.NoError(t, err)
}
