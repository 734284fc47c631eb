package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// fakeLedger is a log of one ledger, whose leader may be made to lose answers and to keep entries waiting.
type fakeLedger struct {
	mu     sync.Mutex
	pos    uint64
	ledger *commit.Ledger
	// answer stands between a command and its result; nil applies it.
	answer func(c commit.Command, apply func() *link.LeaderReply) *link.LeaderReply
	slow   time.Duration // is how long an answer takes
}

func (d *fakeLedger) do(_ context.Context, r *link.LeaderRequest) *link.LeaderReply {
	time.Sleep(d.slow)
	apply := func() *link.LeaderReply {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.pos++
		return &link.LeaderReply{Status: link.LeaderOK, Result: d.ledger.Apply(d.pos, r.Entry), Now: time.Now().UnixNano()}
	}

	switch r.Op {
	case link.OpPropose:
		if cmds, err := commit.DecodeEntry(r.Entry); err == nil && d.answer != nil {
			return d.answer(cmds[0], apply)
		}
		return apply()
	case link.OpValidate:
		return &link.LeaderReply{Status: link.LeaderOK, Stale: d.ledger.Validate(r.Reads)}
	}

	return &link.LeaderReply{Status: link.LeaderRefused}
}

func coordinator(t *testing.T, f faults) (*Coordinator, *fakeLedger) {
	d := &fakeLedger{ledger: commit.NewLedger(commit.Config{})}
	c := New(Config{
		Addr: "here", Logger: slog.New(slog.DiscardHandler), Tell: func(string, link.Notice) {},
		Leader: &link.Leader{
			Peers: link.Peers{Views: &view.Holder{}},
			Self:  "silo",
			Local: d.do,
			Hint:  func() (link.LeaderAt, bool) { return link.LeaderAt{ID: "silo"}, true },
		},
	})

	c.faults = f
	t.Cleanup(c.Stop)
	return c, d
}

func bounded(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// write returns a transaction that writes one state that was never written before.
func write(ran *int, value string) wire.Closure { return writeAt("x", ran, value) }

func writeAt(grain string, ran *int, value string) wire.Closure {
	key := commit.StateKey{Grain: wire.NewID("k", grain), State: 1}
	return wire.Closure{
		Run: func(ctx context.Context) error {
			*ran++
			link.BranchOf(wire.BlockOf(ctx)).Merge(commit.Record{
				Participant: commit.Participant{Node: "here", Grain: key.Grain, Activation: 1}, Revision: 1,
				Reads: []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: []byte(value)}},
			})

			return nil
		},
		Encode:  func(any) ([]byte, bool) { return []byte("reply of " + value), true },
		Restore: func(any, []byte) error { return nil },
	}
}

// turn is an initiator that serves a call of that id.
type turn struct {
	id       wire.BlockID
	after    uint32
	answered uint64
}

func (o *turn) Root() grainhost.Root {
	return grainhost.Root{ID: o.id, Own: !o.id.IsZero(), After: o.after, Answered: o.answered}
}
func (o *turn) Result() any               { return nil }
func (o *turn) Open(*link.Branch)         {}
func (o *turn) Close(*link.Branch)        {}
func (o *turn) Yield(commit.Holder) error { return nil }

// A leader that dies between taking the entry and answering leaves a doubt, which asking resolves; it is
// no failure.
func TestALostAnswerIsNoFailure(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	run := func(f faults) (ran int, err error) {
		c, d := coordinator(t, f)
		d.answer = func(cmd commit.Command, apply func() *link.LeaderReply) *link.LeaderReply {
			reply := apply()
			if decision, ok := cmd.(commit.Decision); ok && decision.Attempt.N == 1 {
				return &link.LeaderReply{Status: link.LeaderInDoubt, Detail: "leadership lost while committing"}
			}
			return reply
		}

		err = c.Atomic(bounded(t, 10*time.Second), write(&ran, "v"), nil)
		return ran, err
	}

	ran, err := run(faults{})
	require.NoError(t, err)
	require.Equal(t, 1, ran)

	_, err = run(faults{treatLostAsAborted: true})
	require.Error(t, err, "nothing notices that a committed transaction was treated as aborted")
}

// The decision is committed and its answer is lost. A silo that lags refuses the inquiry: that says nothing about the
// transaction.
func TestARefusedQuestionIsNoOutcome(t *testing.T) {
	t.Parallel()
	for _, refusal := range []link.LeaderStatus{link.LeaderDenied, link.LeaderTooLarge, link.LeaderRefused} {
		c, d := coordinator(t, faults{})
		asked := 0
		d.answer = func(cmd commit.Command, apply func() *link.LeaderReply) *link.LeaderReply {
			switch cmd.(type) {
			case commit.Decision:
				apply()
				return &link.LeaderReply{Status: link.LeaderInDoubt, Detail: "leadership lost while committing"}
			case commit.Inquire:
				asked++
				if asked <= 2 {
					return &link.LeaderReply{Status: refusal, Detail: "as asked"}
				}
			}

			return apply()
		}

		var ran int
		require.NoError(t, c.Atomic(bounded(t, 10*time.Second), write(&ran, "v"), nil), "refused with %v", refusal)
		require.Equal(t, 1, ran)
	}
}

// The caller's context ends while the log is silent: in doubt, with the id. Asking by it has the abort
// recorded first: the entry that comes late is refused.
func TestAskingForWhatIsStillOnItsWay(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	run := func(f faults) (said wire.Outcome, committed bool) {
		c, d := coordinator(t, f)
		arrived, let := make(chan struct{}), make(chan struct{})
		d.answer = func(cmd commit.Command, apply func() *link.LeaderReply) *link.LeaderReply {
			if _, ok := cmd.(commit.Decision); ok {
				close(arrived)
				<-let
			}
			return apply()
		}

		ctx, cancel := context.WithCancel(bounded(t, 10*time.Second))
		done := make(chan error, 1)
		var ran int
		go func() { done <- c.Atomic(ctx, write(&ran, "late"), nil) }()
		<-arrived
		cancel()
		var doubt *wire.InDoubt
		require.ErrorAs(t, <-done, &doubt)

		said, err := c.Outcome(bounded(t, 10*time.Second), doubt.ID)
		require.NoError(t, err)
		close(let)
		c.outcomeTasks.Wait()
		_, _, committed = d.ledger.Get(commit.StateKey{Grain: wire.NewID("k", "x"), State: 1})

		return said, committed
	}

	said, committed := run(faults{})
	require.Equal(t, wire.Aborted, said)
	require.False(t, committed)

	_, committed = run(faults{guessOutcome: true})
	require.True(t, committed, "nothing notices that a transaction committed after it was called aborted")
}

// What no log has ever taken is aborted, and not in doubt.
func TestWhatWasNeverTakenIsAborted(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	run := func(f faults) error {
		c, d := coordinator(t, f)
		require.NoError(t, c.Register(t.Context()))
		c.Settle = 50 * time.Millisecond
		d.answer = func(commit.Command, func() *link.LeaderReply) *link.LeaderReply {
			return &link.LeaderReply{Status: link.LeaderElsewhere, Detail: "no leader"}
		}
		var ran int

		return c.Atomic(bounded(t, 10*time.Second), write(&ran, "v"), nil)
	}
	require.ErrorIs(t, run(faults{}), wire.ErrAborted)
	require.ErrorIs(t, run(faults{treatUnsubmittedAsInDoubt: true}), wire.ErrUnknown)
}

// If a function fails because no silo could serve its call, the error reports that the transaction had no effect, and may be run
// again.
func TestAFunctionWhoseCallWasNotExecuted(t *testing.T) {
	t.Parallel()

	c, _ := coordinator(t, faults{})
	run := func(err error) error {
		return c.Atomic(bounded(t, 10*time.Second), wire.Closure{Run: func(context.Context) error { return err }}, nil)
	}
	call := func(cause error) error {
		return fmt.Errorf("buying: %w", &wire.CallError{To: wire.NewID("k", "x"), Method: "Take", Cause: cause})
	}
	for _, passing := range []error{wire.ErrNotExecuted, wire.ErrNoLease, wire.ErrOverloaded} {
		err := run(call(passing))
		require.ErrorIs(t, err, wire.ErrAborted)
		require.ErrorIs(t, err, passing)
		require.EqualError(t, err, call(passing).Error())
	}

	own := errors.New("no bottle left")
	for _, lasting := range []error{
		own,
		call(wire.ErrNoSuchKind),
		call(wire.ErrNoSuchMethod),
		call(wire.ErrOneWayInBlock),
		fmt.Errorf("%w: %w", wire.ErrTooLarge, wire.ErrNotExecuted),
	} {
		require.Equal(t, lasting, run(lasting))
	}

	circle := &wrapping{}
	circle.err = circle
	require.Same(t, circle, run(circle), "an error that wraps itself")
}

type wrapping struct{ err error }

func (*wrapping) Error() string   { return "in a circle" }
func (w *wrapping) Unwrap() error { return w.err }

// A call that is made again under its id is answered with the reply that was kept; what was forgotten is
// called neither committed nor aborted.
func TestRetries(t *testing.T) {
	t.Parallel()
	c, _ := coordinator(t, faults{})
	ctx := bounded(t, 10*time.Second)
	call := c.NextCall(ctx)
	var ran int
	require.NoError(t, c.Atomic(ctx, write(&ran, "v"), &turn{id: call}))
	reply, _, done, err := c.Resume(ctx, call, false)
	require.NoError(t, err)
	require.True(t, done)
	require.Equal(t, "reply of v", string(reply))

	// A call that never began: each that takes it up has attempts of its own.
	other := c.NextCall(ctx)
	_, first, done, err := c.Resume(ctx, other, false)
	require.NoError(t, err)
	require.False(t, done)
	_, second, _, err := c.Resume(ctx, other, false)
	require.NoError(t, err)
	require.GreaterOrEqual(t, second, first+attemptsPerExecution)
	// The first of them is too late now, whatever it does.
	err = c.Atomic(ctx, write(&ran, "late"), &turn{id: other, after: first})
	require.ErrorIs(t, err, wire.ErrUnknown, "the other may still commit")
	out, err := c.Outcome(ctx, other)
	require.NoError(t, err)
	require.Equal(t, wire.Aborted, out)
	_, _, _, err = c.Resume(ctx, other, false)
	require.ErrorIs(t, err, wire.ErrAborted, "aborted permanently: the caller makes a new call")

	_, err = c.propose(ctx, commit.Confirm{Client: call.Client, UpTo: other.Seq})
	require.NoError(t, err)
	out, err = c.Outcome(ctx, call)
	require.NoError(t, err)
	require.Equal(t, wire.Forgotten, out)
	_, _, _, err = c.Resume(ctx, call, false)
	require.ErrorIs(t, err, wire.ErrUnknown)
	require.ErrorContains(t, err, "the ledger no longer knows the outcome of this call")
}

// A function that panics, or ends its goroutine, ends its transaction.
func TestABlockWhoseFunctionPanics(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	runs := func(f faults) bool {
		c, _ := coordinator(t, f)
		var name commit.Attempt
		assert.PanicsWithValue(t, "as asked", func() {
			_ = c.Atomic(bounded(t, 10*time.Second), wire.Closure{Run: func(ctx context.Context) error {
				name = link.BranchOf(wire.BlockOf(ctx)).Holder.Attempt
				panic("as asked")
			}}, nil)
		})

		return c.Status(name).Kind == link.NoticeRunning
	}
	require.False(t, runs(faults{}))
	require.True(t, runs(faults{skipAbandonOnPanic: true}))
}

// A transaction whose value cannot be encoded leaves nothing behind, least of all its locks.
func TestABlockWhoseValueCannotBeEncoded(t *testing.T) {
	t.Parallel()

	c, d := coordinator(t, faults{})
	ctx := bounded(t, 10*time.Second)
	var ran int
	closure := write(&ran, "v")
	var name commit.Attempt
	inner := closure.Run
	closure.Run = func(ctx context.Context) error {
		name = link.BranchOf(wire.BlockOf(ctx)).Holder.Attempt
		return inner(ctx)
	}

	closure.Encode = func(any) ([]byte, bool) {
		wire.Nest(1001, "Circle")
		return nil, true
	}

	require.ErrorIs(t, c.Atomic(ctx, closure, &turn{id: c.NextCall(ctx)}), wire.ErrTooLarge)
	require.Equal(t, link.NoticeAborted, c.Status(name).Kind)

	closure.Encode = func(any) ([]byte, bool) { panic("as asked") }
	require.PanicsWithValue(t, "as asked", func() { _ = c.Atomic(ctx, closure, &turn{id: c.NextCall(ctx)}) })
	require.Equal(t, link.NoticeAborted, c.Status(name).Kind)

	_, _, committed := d.ledger.Get(commit.StateKey{Grain: wire.NewID("k", "x"), State: 1})
	require.False(t, committed)
}

// A context that has ended before the submission ends the transaction: it is aborted.
func TestCancelledBeforeSubmission(t *testing.T) {
	t.Parallel()

	c, d := coordinator(t, faults{})
	ctx, cancel := context.WithCancel(bounded(t, 10*time.Second))
	var ran int
	closure := write(&ran, "v")
	inner := closure.Run
	closure.Run = func(ctx context.Context) error {
		cancel()
		return inner(ctx)
	}

	err := c.Atomic(ctx, closure, nil)
	require.ErrorIs(t, err, wire.ErrAborted)
	require.True(t, errors.Is(err, context.Canceled))

	_, _, committed := d.ledger.Get(commit.StateKey{Grain: wire.NewID("k", "x"), State: 1})
	require.False(t, committed)
}

// A log that cannot be reached keeps no call waiting: most need no log.
func TestCallsDoNotWaitForTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lost := true
		c, d := coordinator(t, faults{})
		apply := d.do
		c.Leader.Local = func(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
			if lost {
				return &link.LeaderReply{Status: link.LeaderElsewhere}
			}
			return apply(ctx, r)
		}

		ctx := bounded(t, time.Minute)
		start := time.Now()
		require.True(t, c.NextCall(ctx).IsZero())
		require.True(t, c.NextCall(ctx).IsZero())
		require.LessOrEqual(t, time.Since(start), tuning.Get().RegisterTime)

		lost = false
		time.Sleep(tuning.Get().RegisterTime)
		require.False(t, c.NextCall(ctx).IsZero())
	})
}

// A log of which nobody knows whether it has taken anything is not asked as fast as it answers.
func TestQuestionsThatAreRepeatedPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, d := coordinator(t, faults{})
		asked := 0
		d.answer = func(commit.Command, func() *link.LeaderReply) *link.LeaderReply {
			asked++
			return &link.LeaderReply{Status: link.LeaderInDoubt}
		}

		_, err := c.Outcome(bounded(t, 10*time.Second), wire.BlockID{Client: 1, Seq: 1})
		require.ErrorIs(t, err, wire.ErrUnknown)
		require.Less(t, asked, 200)
	})
}

// A silo that wounds an attempt that is over is told its outcome, because a late call may have taken a lock there.
func TestAWoundOfWhatIsOver(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	told := func(f faults) (all []link.Notice) {
		c, _ := coordinator(t, f)
		var name commit.Attempt
		require.NoError(t, c.Atomic(bounded(t, 10*time.Second), wire.Closure{Run: func(ctx context.Context) error {
			name = link.BranchOf(wire.BlockOf(ctx)).Holder.Attempt
			return nil
		}}, nil))

		c.Tell = func(addr string, n link.Notice) {
			require.Equal(t, "there", addr)
			all = append(all, n)
		}

		c.Wounded("there", name)
		return all
	}
	require.Len(t, told(faults{}), 1)
	require.Empty(t, told(faults{ignoreLateWounds: true}))
}

// A participant that has missed which of its states were stale must load all of them again.
func TestAStaleAttemptIsAnsweredAsLost(t *testing.T) {
	t.Parallel()

	c, _ := coordinator(t, faults{})
	ctx := bounded(t, 10*time.Second)
	var ran int
	closure := write(&ran, "v")
	require.NoError(t, c.Atomic(ctx, closure, nil))
	var attempts []commit.Attempt
	stale := closure.Run
	closure.Run = func(ctx context.Context) error {
		attempts = append(attempts, link.BranchOf(wire.BlockOf(ctx)).Holder.Attempt)
		if len(attempts) == 1 {
			return stale(ctx)
		}
		return nil
	}

	require.NoError(t, c.Atomic(ctx, closure, nil))
	require.Len(t, attempts, 2)
	require.Equal(t, link.NoticeLost, c.Status(attempts[0]).Kind)
}

// A function that returns an error is validated, and has no entry whose result could name what is stale. A participant that has
// missed a commit would show the same version forever.
func TestParticipantsLoadAgainAfterASecondStaleValidation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, d := coordinator(t, faults{})
		ctx := bounded(t, 10*time.Second)
		require.NoError(t, c.Atomic(ctx, write(new(int), "v"), nil))
		key := commit.StateKey{Grain: wire.NewID("k", "x"), State: 1}
		var has commit.Attempt // the participant has missed that write
		var stale []int
		c.Tell = func(_ string, n link.Notice) {
			stale = append(stale, len(n.Stale))
			if len(n.Stale) > 0 && n.Stale[0].Key == key {
				has, _, _ = d.ledger.Get(key)
			}
		}

		refusal := errors.New("no")
		err := c.Atomic(ctx, wire.Closure{Run: func(ctx context.Context) error {
			link.BranchOf(wire.BlockOf(ctx)).Merge(commit.Record{
				Participant: commit.Participant{Node: "here", Grain: key.Grain, Activation: 1}, Revision: 1,
				Reads: []commit.Read{{Key: key, Version: has}},
			})
			return refusal
		}}, nil)
		require.ErrorIs(t, err, refusal)
		require.Equal(t, []int{0, 1, 0}, stale, "how many states each attempt's notice names")
	})
}

func TestReadAtomicIsRefusedBesideOlderSilos(t *testing.T) {
	t.Parallel()

	c, _ := coordinator(t, faults{})
	ran := 0
	closure := write(&ran, "x")
	closure.ReadOnly = true
	require.ErrorIs(t, c.Atomic(bounded(t, time.Minute), closure, nil), wire.ErrUnsupported)
	require.Zero(t, ran)
}

func (*turn) Planner([]wire.ID) grainhost.Planner { return nil }

func (*turn) Below(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	return context.WithCancelCause(ctx)
}

func (t *turn) Submitted(bool) {}

func (t *turn) Queue(_ context.Context, _ commit.Holder, wait func()) error {
	wait()
	return nil
}

// A transaction may be submitted while its silo is cut off, or its client closes.
func TestNoGoroutineJoinsThoseThatStopWaitsFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := coordinator(t, faults{})
		began := time.Now()
		c.outcomeTasks.Go(func() { time.Sleep(time.Second) })
		go func() {
			<-c.lifetimeCtx.Done()
			c.outcomeTasks.Go(func() { time.Sleep(time.Minute) })
		}()

		c.Stop()
		require.Equal(t, time.Second, time.Since(began))
		time.Sleep(time.Minute)
	})
}
