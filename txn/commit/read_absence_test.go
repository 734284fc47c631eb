package commit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func deletion(a Attempt, k StateKey, version Attempt) Decision {
	return Decision{Attempt: a, Reads: []Read{{k, version}}, Writes: []Write{{Key: k, Delete: true}}}
}

func TestADeletedStateLeavesOnlyAFloor(t *testing.T) {
	t.Parallel()

	r := newRig(Config{})
	k := key("ada lovelace")
	made := attempt(1, 1, 1)
	absent := []Read{{Key: k}}
	r.one(Register{})
	before := r.Absence(absent)
	r.one(write(made, k, Attempt{}, "a secret"))
	require.Equal(t, Committed, r.one(deletion(attempt(1, 2, 1), k, made)).Code)
	require.NotRegexp(t, "lovelace|secret", string(snapshotBytes(t, r.Ledger)))

	for _, l := range []*Ledger{r.Ledger, copyOf(r.Ledger, NewLedger(r.config))} {
		require.Empty(t, l.Validate(absent))
		require.False(t, l.Absence(absent).holdsSince(before))
		require.True(t, l.Absence(absent).holdsSince(r.Absence(absent)))
	}

	require.True(t, r.Absence([]Read{{Key: key("another")}}).holdsSince(before))
	require.Equal(t, AlreadyCommitted, r.one(write(made, k, Attempt{}, "a secret")).Code, "a duplicate does not bring it back")
	require.Equal(t, absent, r.one(write(attempt(1, 3, 1), k, made, "late")).Stale)
	require.Equal(t, Committed, r.one(write(attempt(1, 4, 1), k, Attempt{}, "anew")).Code)
}

func TestDeletionsThatAreRefused(t *testing.T) {
	t.Parallel()

	r := newRig(Config{})
	r.one(Register{})

	for i, w := range []Write{
		{Key: key("x"), Value: []byte{1}}, {Key: key("x"), Patch: true},
		{Key: StateKey{key("x").Grain, SlotState}}, {Key: StateKey{key("x").Grain, wire.PlaceState}},
	} {
		w.Delete = true
		d := Decision{Attempt: attempt(1, uint64(1+i), 1), Reads: []Read{{Key: w.Key}}, Writes: []Write{w}}
		require.Equal(t, errDeletion.Error(), r.one(d).Reason)
	}

	d := deletion(attempt(1, 9, 1), key("x"), Attempt{})
	for _, c := range []Command{d, Prepare{Share: d}, Conclude{Share: d, Participants: []int{1}}} {
		entry := EncodeEntry(c)
		require.Equal(t, DeleteFormat, Form(entry))
		entry[0]--
		_, err := DecodeEntry(entry)
		require.ErrorContains(t, err, "unknown field 6", "as builds of that format say")
	}
}

func TestTheVersionAfterADeletion(t *testing.T) {
	t.Parallel()
	for _, committed := range []bool{true, false} {
		var v Versions
		v.Loaded(attempt(1, 1, 1))
		v.Submitted(attempt(1, 2, 1))
		v.Deleted()
		require.True(t, v.Unsettled())

		v.Finished(attempt(1, 2, 1), committed, false)
		version, known := v.Current()
		require.Zero(t, version)
		require.Equal(t, committed, known)
		require.Equal(t, committed, v.Has(version), "a stale read of it has the state loaded again")
		require.False(t, v.Unsettled())
	}
}

// coin is stored in one of two states, in different ledgers. Transactions delete the existing state and create the other. So the
// two are never both absent, although each is absent again and again.
type coin struct {
	*twoPhaseWorld
	cuts  bool // it is looked for by cuts, and else by validations
	moves int
}

var pockets = []Read{{Key: key("1")}, {Key: key("2")}}

func withCoin(w *twoPhaseWorld, cuts bool) {
	w.coin = &coin{twoPhaseWorld: w, cuts: cuts}
	k := pockets[0].Key
	w.lead(nil, request(w.router.LedgerOf(k), write(attempt(w.register(), 1, 1), k, Attempt{}, "coin")))
}

func (c *coin) start(h *host) {
	repeat := func(f func(*task)) {
		h.spawn(func(t *task) {
			for c.working > 0 {
				c.at(t, "coin", once(func(t *task) bool {
					f(t)
					return true
				}))
			}
		})
	}

	id := ID{Client: c.register()}
	repeat(func(t *task) {
		id.Seq++
		c.move(t, Attempt{id, 1})
	})

	repeat(c.search)
	repeat(c.search)
}

// move takes the other state for absent without looking, as an activation may that has once deleted it.
func (c *coin) move(t *task, a Attempt) {
	for i, from := range pockets {
		if version, value, ok := c.ledgers[c.router.LedgerOf(from.Key)].Get(from.Key); ok {
			d := deletion(a, from.Key, version)
			to := pockets[1-i]
			d.Reads, d.Writes = append(d.Reads, to), append(d.Writes, Write{Key: to.Key, Value: value})
			if t.chance(50) { // the deletion is prepared
				d.Writes[0], d.Writes[1] = d.Writes[1], d.Writes[0]
			}
			if r, _ := c.decide(t, d); r.Code == Committed {
				c.moves++
			}

			return
		}
	}
}

func (c *coin) search(t *task) {
	if c.cuts {
		if reply := c.router.Cut(oneByOne{t}, pockets, nil); reply.Cut != NoCut && len(reply.Stale) != 1 {
			c.fail("a cut has %d coins", len(reply.Stale))
		}
	} else if stale, _, err := c.router.Validate(oneByOne{t}, pockets, nil); err == nil && len(stale) == 0 {
		c.fail("a transaction has seen no coin")
	}
}

func (c *coin) count(backup *Ledger) {
	if n := len(backup.Validate(pockets)); n != 1 {
		c.fail("a backup has %d coins", n)
	}
}

// oneByOne leaves time for a transaction between the requests of a round.
type oneByOne struct{ *task }

func (t oneByOne) Ask(requests ...Request) (replies []Reply) {
	for _, r := range requests {
		t.sleep(15 * time.Millisecond)
		replies = append(replies, t.task.Ask(r)...)
	}
	return replies
}

func TestDeletionsInSeveralLedgersUnderFaults(t *testing.T) {
	t.Parallel()

	const seeds = 60
	moves := 0
	for seed := range uint64(seeds) {
		w, err := runTwoPhase(sim.New(seed, twoPhaseNetwork), func(w *twoPhaseWorld) { withCoin(w, seed%2 == 0) })
		require.NoError(t, err, "seed %d", seed)
		w.backUp()
		require.NoError(t, w.wrong, "seed %d", seed)
		moves += w.coin.moves
	}

	require.Greater(t, moves, 5*seeds)
}
