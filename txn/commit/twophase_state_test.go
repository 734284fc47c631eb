package commit

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// shelf is ledgers 0 to 2, which answer at once. Client 1 is registered. It implements Logs.
type shelf struct {
	Router
	t       *testing.T
	ledgers []*Ledger
	before  func(Request)
}

func newShelf(t *testing.T) *shelf {
	s := &shelf{t: t, before: func(Request) {}}
	for n := range 3 {
		s.ledgers = append(s.ledgers, NewLedger(Config{Number: n}))
	}

	s.Router = Router{Ledgers: 2, Zero: s.ledgers[0], Of: func(grain wire.ID) int { return int(grain.Key()[0] - '0') }}
	s.apply(0, Register{})
	return s
}

func (s *shelf) apply(ledger int, cmds ...Command) []Result {
	l := s.ledgers[ledger]
	results, err := DecodeResults(l.Apply(l.Pos()+1, EncodeEntry(cmds...)))
	require.NoError(s.t, err)
	return results
}

func (s *shelf) Ask(requests ...Request) (replies []Reply) {
	for _, r := range requests {
		s.before(r)
		if len(r.Commands) > 0 {
			replies = append(replies, Reply{Results: s.apply(r.Ledger, r.Commands...)})
		} else {
			replies = append(replies, Reply{Stale: s.ledgers[r.Ledger].Validate(r.Reads), Since: s.ledgers[r.Ledger].Since(r.Checks, 0)})
		}
	}

	return replies
}

func (s *shelf) Pause(int) bool { return true }

func (s *shelf) decide(d Decision) Result {
	r, finish, err := s.Decide(s, d)
	require.NoError(s.t, err)
	s.Ask(finish...)
	return r
}

func (s *shelf) ask(q Inquire) Result {
	r, err := s.Inquire(s, q)
	require.NoError(s.t, err)
	return r
}

func inLedger(n int) StateKey { return StateKey{Grain: wire.NewID("k", string(rune('0'+n))), State: 1} }

func firstOf(seq uint64) Attempt { return Attempt{ID: ID{Client: 1, Seq: seq}, N: 1} }

// change writes the state of each of some ledgers upon its current version.
func (s *shelf) change(seq uint64, ledgers ...int) Decision {
	d := Decision{Attempt: firstOf(seq), Reply: []byte("reply"), HasReply: true}
	for _, n := range ledgers {
		version, _, _ := s.ledgers[n].Get(inLedger(n))
		d.Reads = append(d.Reads, Read{Key: inLedger(n), Version: version})
		d.Writes = append(d.Writes, Write{Key: inLedger(n), Value: bytes.Repeat([]byte{byte(seq)}, PatchFrom)})
	}

	return d
}

// A reader has the old state of ledger 1, and the tentative state of ledger 2. Between its two requests, transaction 1 replaces
// the former, and then transaction 2 commits the latter.
func TestReadsInSeveralLedgersAreValidatedTwice(t *testing.T) {
	t.Parallel()
	mutations.Need(t)

	for _, once := range []bool{false, true} {
		s := newShelf(t)
		s.faults.validateOnce = mutations.Switch(once)

		s.before = func(r Request) {
			if r.Ledger == 2 {
				s.before = func(Request) {}
				require.Equal(t, Committed, s.decide(s.change(1, 1)).Code)
				require.Equal(t, Committed, s.decide(s.change(2, 2)).Code)
			}
		}

		stale, _, err := s.Validate(s, []Read{{Key: inLedger(1)}, {Key: inLedger(2), Version: firstOf(2)}}, nil)
		require.NoError(t, err)
		require.Equal(t, once, len(stale) == 0)
	}
}

func TestALoadWaitsForAPrepare(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShelf(t)
		_, finish, err := s.Decide(s, s.change(1, 1, 2))
		require.NoError(t, err)
		l := s.ledgers[2]
		loaded := make(chan Attempt, 1)
		go func() {
			_ = l.Await(t.Context(), inLedger(2))
			version, _, _ := l.Get(inLedger(2))
			loaded <- version
		}()

		synctest.Wait()
		copyOf(l, l)
		synctest.Wait()
		require.Empty(t, loaded)

		over, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, l.AwaitReads(over, []Read{{Key: inLedger(2)}}), context.Canceled)

		s.Ask(finish...)
		require.Equal(t, firstOf(1), <-loaded)
	})
}

func TestPatchesAndChecksOverSeveralLedgers(t *testing.T) {
	t.Parallel()
	s := newShelf(t)
	first := s.change(1, 1, 2)
	s.decide(first)
	d := s.change(2, 1, 2)
	value := append(bytes.Clone(first.Writes[1].Value), 7)
	patch, ok := Diff(first.Writes[1].Value, value)
	require.True(t, ok)
	d.Writes[1] = Write{Key: inLedger(2), Value: patch, Patch: true}
	d.Late = true
	d.Checks = []Check{{Variable: wire.NewID("v", ""), At: s.Zero.Pos()}}
	require.Equal(t, Committed, s.decide(d).Code)
	_, got, _ := s.ledgers[2].Get(inLedger(2))
	require.Equal(t, value, got)
	_, decisions := s.Zero.Pending()
	require.Equal(t, 1, decisions, "ledger 0 is the home of a transaction with checks")

	d = s.change(3, 1, 2)
	d.Late, d.Checks = true, []Check{{Variable: wire.NewID("v", "")}} // older than the ledger remembers
	require.Equal(t, Conflict, s.decide(d).Code)
	_, since, err := s.Validate(s, d.Reads, d.Checks)
	require.NoError(t, err)
	require.True(t, since.Changed)

	d = s.change(4, 1, 2)
	d.Writes[1] = Write{Key: inLedger(2), Value: patch[:9], Patch: true}
	require.Equal(t, Invalid, s.decide(d).Code)
	version, _, _ := s.ledgers[1].Get(inLedger(1))
	require.Equal(t, firstOf(2), version)
}

func TestAnAskerNeedNotKnowTheHome(t *testing.T) {
	t.Parallel()
	s := newShelf(t)
	s.decide(s.change(1, 2))
	require.Equal(t, "reply", string(s.ask(Inquire{ID: firstOf(1).ID, Past: 10}).Reply))

	require.Equal(t, Aborted, s.ask(Inquire{ID: firstOf(2).ID}).Code)
	require.Equal(t, Refused, s.decide(s.change(2, 1)).Code, "in a ledger that had never heard of the client")

	part := s.change(4, 2)
	part.Call = firstOf(3)
	s.decide(part)
	require.Equal(t, Committed, s.ask(Inquire{ID: part.Call.ID}).Code)
	part = s.change(5, 1)
	part.Call = firstOf(3)
	require.Equal(t, Committed, s.decide(part).Code, "the question has not ended the call")

	const far = 1 << 20
	require.Equal(t, Invalid, s.ask(Inquire{ID: firstOf(far).ID}).Code)
	s.decide(s.change(far-1, 2))
	require.Equal(t, Aborted, s.ask(Inquire{ID: firstOf(far).ID, Past: 10}).Code, "one ledger has seen the client come that far")
	require.Equal(t, Forgotten, s.ask(Inquire{ID: firstOf(1).ID}).Code, "its home has forgotten it")
}

// A retry has committed in ledger 2, which has forgotten that. An inquiry has aborted the transaction in ledger 1.
func TestWhatAnotherLedgerHasForgottenIsNotRefused(t *testing.T) {
	t.Parallel()
	s := newShelf(t)
	s.apply(2, Confirm{Client: 1, UpTo: 1})
	s.apply(1, Abort{Attempt: Attempt{ID: firstOf(1).ID, N: AllAttempts}})
	require.Equal(t, Forgotten, s.decide(s.change(1, 1)).Code)
}

func TestAnIDThatIsUsedAgainCommitsNothing(t *testing.T) {
	t.Parallel()
	s := newShelf(t)
	s.decide(s.change(1, 1, 2))
	again := s.change(1, 1, 2)
	again.Writes[1].Value = []byte("twice")
	require.Equal(t, AlreadyCommitted, s.decide(again).Code)
	require.Equal(t, Refused, s.apply(2, Prepare{Share: s.change(1, 2), Home: 1})[0].Code)
	_, value, _ := s.ledgers[2].Get(inLedger(2))
	require.NotEqual(t, "twice", string(value))

	s.decide(s.change(2, 1)) // ledger 2 has not heard of this name
	require.Equal(t, AlreadyCommitted, s.decide(s.change(2, 1, 2)).Code)
	version, _, _ := s.ledgers[2].Get(inLedger(2))
	require.Equal(t, firstOf(1), version)
}

// without is a shelf of which one ledger has no leader.
type without struct {
	*shelf
	ledger int
}

func (w without) Ask(requests ...Request) []Reply {
	replies := w.shelf.Ask(requests...)
	for i, r := range requests {
		if r.Ledger == w.ledger {
			replies[i] = Reply{Err: wire.ErrNotExecuted}
		}
	}

	return replies
}

func (without) Pause(int) bool { return false }

func TestACommitIsToldWhileAnotherLedgerIsAway(t *testing.T) {
	t.Parallel()

	s := newShelf(t)
	s.decide(s.change(1, 2))

	for away := range 2 {
		r, err := s.Inquire(without{s, away}, Inquire{ID: firstOf(1).ID})
		require.NoError(t, err)
		require.Equal(t, Committed, r.Code)
		_, err = s.Inquire(without{s, away}, Inquire{ID: firstOf(2).ID})
		require.ErrorIs(t, err, wire.ErrUnknown)
	}
}

func TestOtherLedgersFollowTheClientsOfLedger0(t *testing.T) {
	t.Parallel()
	s := newShelf(t)
	d := s.change(1, 1)
	s.decide(d)
	here, there := s.ledgers[1].Follow(s.Zero, 0)
	require.Empty(t, here)
	require.Equal(t, []Command{Confirm{Client: 1}}, there)

	s.apply(0, End{Client: 1})
	require.Equal(t, Forgotten, s.decide(d).Code, "the number has no owner any more: nobody gets its replies")
	require.Equal(t, Forgotten, s.ask(Inquire{ID: d.Attempt.ID}).Code)
	here, _ = s.ledgers[1].Follow(s.Zero, 0)
	s.apply(1, here...)
	require.Zero(t, s.ledgers[1].Remembered())
	require.Equal(t, Forgotten, s.apply(1, d)[0].Code, "a late copy is not taken for a new client's")

	d.Attempt.ID.Client = 1 << 40
	require.Equal(t, Forgotten, s.decide(d).Code)
	require.Equal(t, Forgotten, s.ask(Inquire{ID: d.Attempt.ID}).Code)
	require.Zero(t, s.ledgers[1].Remembered()+s.ledgers[2].Remembered(), "a number that was never given out admits nobody")
}

func TestLedgersAreJoinedAndSplit(t *testing.T) {
	t.Parallel()

	s := newShelf(t)
	_, _, err := s.Decide(s, s.change(1, 1, 2)) // committed, and not finished
	require.NoError(t, err)
	s.apply(1, Prepare{Share: s.change(2, 1), Home: 2}) // not decided
	s.ask(Inquire{ID: firstOf(3).ID})
	require.NoError(t, s.Zero.Absorb(s.ledgers[1:]))
	require.Equal(t, Committed, s.apply(0, Inquire{ID: firstOf(1).ID})[0].Code)

	for n := 1; n <= 2; n++ {
		s.ledgers[n] = copyOf(s.Zero.Part(n, s.LedgerOf), NewLedger(Config{Number: n}))
	}

	s.Zero.Shed(s.LedgerOf)
	copyOf(s.Zero, s.Zero)

	for n := 1; n <= 2; n++ {
		version, _, _ := s.ledgers[n].Get(inLedger(n))
		require.Equal(t, firstOf(1), version)
		_, _, stays := s.Zero.Get(inLedger(n))
		require.False(t, stays)
	}

	require.Equal(t, AlreadyCommitted, s.decide(s.change(1, 2)).Code)
	require.Equal(t, Refused, s.decide(s.change(3, 2)).Code)
	require.Equal(t, Committed, s.decide(s.change(4, 1, 2)).Code)
}

func TestCommandsOfSeveralLedgersHaveFormat5(t *testing.T) {
	t.Parallel()

	d := newShelf(t).change(1, 1)
	for _, c := range []Command{
		Prepare{Share: d}, Prepare{Share: d, Home: 3, Sum: Sum{1}}, Conclude{Share: d, Participants: []int{1, 64}, Sum: Sum{2}},
		Finish{Attempt: d.Attempt, Commit: true, Sum: Sum{3}},
		Finish{Attempt: d.Attempt}, Abort{d.Attempt, true, Sum{4}, true}, Peek{d.Attempt.ID, true}, Settled{d.Attempt},
	} {
		entry := EncodeEntry(c)
		require.Equal(t, formatV5, Form(entry))
		got, err := DecodeEntry(entry)
		require.NoError(t, err)
		require.Equal(t, []Command{c}, got)

		entry[0] = formatV4
		_, err = DecodeEntry(entry)
		require.ErrorIs(t, err, errMalformed)
	}

	for _, participants := range [][]int{nil, {0}, {2, 2}, {maxLedger + 1}} {
		_, err := DecodeEntry(EncodeEntry(Conclude{Share: d, Participants: participants}))
		require.ErrorIs(t, err, errMalformed)
	}
}
