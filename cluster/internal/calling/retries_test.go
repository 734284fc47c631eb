package calling

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// payment is a call that changes something. Only the methods that Retries uses are implemented.
type payment struct{ wire.Invocation }

type paymentMethod struct{ wire.Handler }

func (payment) Method() wire.Handler        { return paymentMethod{} }
func (payment) Traits() wire.Traits         { return wire.Traits{} }
func (paymentMethod) Info() wire.MethodInfo { return wire.MethodInfo{Name: "Pay", Number: 1} }

// fixedLedger gives one answer, and counts the questions.
type fixedLedger struct {
	outcome wire.Outcome
	err     error
	asked   int
}

func (l *fixedLedger) Outcome(context.Context, wire.BlockID) (wire.Outcome, error) {
	l.asked++
	return l.outcome, l.err
}

func (*fixedLedger) Answer(wire.BlockID) {}
func (*fixedLedger) Gone(uint64)         {}

// A retry whose outcome was unknown can reach the grain after a later one, and commit. So the later one's failure counts only once
// the ledger has aborted the whole call.
func TestAFailedRetryIsFinal(t *testing.T) {
	t.Parallel()

	to := wire.NewID("bank.Account", "ann")
	id := wire.BlockID{Client: 3, Seq: 7}
	lost := &wire.CallError{To: to, Cause: wire.ErrUnknown, Call: id}
	declined := errors.New("declined")

	for name, c := range map[string]struct {
		ledger  fixedLedger
		results []error // of the first call and its retries
		want    error
		asked   int
	}{
		"the first retry":           {results: []error{lost, wire.ErrAborted}, want: wire.ErrAborted},
		"nothing has committed":     {fixedLedger{outcome: wire.Aborted}, []error{lost, lost, wire.ErrAborted}, wire.ErrAborted, 1},
		"a late retry has won":      {fixedLedger{outcome: wire.Committed}, []error{lost, lost, wire.ErrAborted}, wire.ErrUnknown, 1},
		"it has won against a veto": {fixedLedger{outcome: wire.Committed}, []error{lost, lost, declined}, wire.ErrUnknown, 1},
		"the loop ends":             {fixedLedger{outcome: wire.Committed}, []error{lost, lost, declined, declined}, declined, 1},
		"the ledger is unreachable": {fixedLedger{err: wire.ErrNotExecuted}, []error{lost, lost, declined, declined}, wire.ErrUnknown, 2},
		"the reply was not kept":    {results: []error{lost, lost, wire.ErrReplyLost}, want: wire.ErrReplyLost},
	} {
		var retries Retries
		err := retries.Settle(t.Context(), &c.ledger, &c.ledger, None, to, payment{}, id, c.results[0])

		for _, result := range c.results[1:] {
			given, unknown := wire.IDOf(err)
			require.True(t, unknown, name)

			err = retries.Settle(wire.WithRetry(t.Context(), given), &c.ledger, &c.ledger, Known, to, payment{}, id, result)
		}

		require.ErrorIs(t, err, c.want, name)
		require.Equal(t, c.want == wire.ErrAborted, errors.Is(err, wire.ErrAborted), name)
		require.Equal(t, c.asked, c.ledger.asked, name)
	}
}
