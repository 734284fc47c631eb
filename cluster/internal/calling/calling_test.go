package calling

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestALaterTryHidesNoEarlierOne(t *testing.T) {
	t.Parallel()

	const never = Hidden + 1
	to := wire.NewID("bank.Account", "ann")
	id := wire.BlockID{Client: 3, Seq: 7}
	notRun := func(err error) error { return fmt.Errorf("%w: %w", err, wire.ErrNotExecuted) }
	for cause, unknownFrom := range map[error]Earlier{
		wire.ErrOverloaded: Known, notRun(wire.ErrTooLarge): Known, notRun(wire.ErrAborted): Known,
		wire.ErrDenied: Hidden, wire.ErrNoSuchKind: Hidden, wire.ErrIncompatible: Hidden, wire.ErrCycle: Hidden,
		wire.ErrAborted: never, wire.ErrReplyLost: never, wire.ErrTooLarge: never, wire.ErrPanic: never,
	} {
		for earlier := range never {
			last := &wire.CallError{To: to, Cause: cause}
			err := earlier.Judge(last, to, nil, id)
			if earlier < unknownFrom {
				require.Same(t, last, err)
				continue
			}

			require.ErrorIs(t, err, wire.ErrUnknown)
			require.NotErrorIs(t, err, cause)
			require.True(t, wire.AsksAbout(err, id))
		}
	}

	passedOn := &wire.CallError{To: to, Cause: wire.ErrDenied, PassedOn: true}
	require.Same(t, passedOn, Hidden.Judge(passedOn, to, nil, id), "the method has run, and returned it")
}
