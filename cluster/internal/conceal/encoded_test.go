package conceal

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestTheReasonOfADenialShowsNoAddress(t *testing.T) {
	t.Parallel()

	denial := wire.Denied(wire.NewID("notes", "ada"), errors.New("the directory at 10.0.0.5:5432 does not know you"))
	filter := New(new(view.Holder), slog.New(slog.DiscardHandler))
	reason := wire.DenialReason(wire.DecodeError(filter.Error(wire.AppendError(nil, denial, nil)), nil))
	require.Contains(t, reason, "does not know you")
	require.NotContains(t, reason, "10.0.0.5")
}
