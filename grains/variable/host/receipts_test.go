package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var theCount = wire.NewID(count.Name, "k")

// unanswered adds 1 to theCount and loses the reply. It returns the function that repeats this.
func unanswered(t *testing.T, w *world) (repeat func() error) {
	var once declare.Once
	repeat = func() error { return count.At(w.client(), "k").AddOnce(t.Context(), &once, 1) }
	w.loseReplies(true)
	requireUnknown(t, repeat())
	w.loseReplies(false)

	return repeat
}

func TestARepeatedWriteCountsOnce(t *testing.T) {
	t.Parallel()
	for name, between := range map[string]func(t *testing.T, w *world, replica int, repeat func() error){
		"lost reply": func(*testing.T, *world, int, func() error) {},
		"power cut": func(t *testing.T, w *world, replica int, repeat func() error) {
			w.kill(replica)
			err := repeat()
			requireUnknown(t, err)
			require.NotContains(t, err.Error(), wire.ErrNotExecuted.Error())
			w.start(replica)
		},
		"moved": func(_ *testing.T, w *world, replica int, _ func() error) { w.keep(1 - replica) },
	} {
		t.Run(name, func(t *testing.T) {
			demanded(t, 2, func(t *testing.T, w *world) bool {
				repeat := unanswered(t, w)
				between(t, w, w.first(theCount), repeat)
				require.NoError(t, repeat())
				require.NoError(t, repeat())
				w.keep(0, 1)
				w.synced()

				return value(t, w.host(0), theCount) == 1
			})
		})
	}
}

func TestAFormerReplicaHandsOverARepetitionWhoseFirstTryWasLost(t *testing.T) {
	t.Parallel()
	simulate(t, 4, func(t *testing.T, w *world) {
		var n *declare.CounterHandle
		for key := 0; n == nil || w.views.Current().IsReplica(n.ID(), 0, w.nodes[0].id); key++ {
			n = count.At(w.client(), fmt.Sprint(key))
		}

		w.keep(0)
		w.synced()
		var once declare.Once
		w.refuse(func(r request) bool { return r.op == opMutate && !r.again })
		requireUnknown(t, n.AddOnce(t.Context(), &once, 1))
		w.keep(0, 1, 2, 3)
		w.synced()
		require.NoError(t, n.AddOnce(t.Context(), &once, 1))

		w.eventually("it is handed over", func() bool { return value(t, w.host(1), n.ID()) == 1 })
	})
}

func TestConcurrentRepetitionsCountOnce(t *testing.T) {
	t.Parallel()
	demanded(t, 1, func(t *testing.T, w *world) bool {
		var all sync.WaitGroup
		for i := range 200 {
			ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Once = &wire.Once{ID: fmt.Sprint(i / 10)} })
			all.Go(func() { assert.NoError(t, w.host(0).Mutate(ctx, theCount, plus(1))) })
		}

		all.Wait()
		require.Empty(t, w.host(0).receipts.queued)
		return value(t, w.host(0), theCount) == 20
	})
}

func TestARepetitionAfterAnHourIsRefused(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		early, late := unanswered(t, w), unanswered(t, w)
		w.close(0)
		time.Sleep(wire.OnceTime - time.Second)
		w.start(0)
		require.NoError(t, early())
		time.Sleep(2 * time.Second)
		require.ErrorIs(t, late(), declare.ErrTooLate)
		require.EqualValues(t, 2, value(t, w.host(0), theCount))
	})
}

func TestReceiptsAreKeptForTwoGenerations(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		repeats := []func() error{unanswered(t, w), unanswered(t, w)}
		for forgotten, repeat := range repeats {
			w.host(0).receipts.generationStart = time.Now().Add(-generationLength - 1)
			unanswered(t, w)
			w.kill(0)
			h := w.start(0)
			before := value(t, h, theCount)
			require.NoError(t, repeat())
			require.EqualValues(t, forgotten, value(t, h, theCount)-before)
		}

		it, err := storeOf(w.host(0).store).db.NewIter(nil)
		require.NoError(t, err)
		defer it.Close()

		require.True(t, it.SeekGE(receiptsFrom))
		require.True(t, bytes.HasPrefix(it.Key(), receiptKey(2, "")), "the first generation is deleted")
	})
}

func TestAOnceBelongsToOneChange(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		var once declare.Once
		n := count.At(w.on(0), "k")
		require.NoError(t, n.AddOnce(t.Context(), &once, 1))
		require.ErrorContains(t, n.AddOnce(t.Context(), &once, 2), "another change")
		require.ErrorContains(t, count.At(w.on(0), "other").AddOnce(t.Context(), &once, 1), "another change")
		require.EqualValues(t, 1, value(t, w.host(0), theCount))
	})
}

func TestARefusedTakeMayBeRepeatedElsewhere(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		var once declare.Once
		s := seats.On(w.client())
		require.ErrorAs(t, s.TakeOnce(t.Context(), &once, 1), new(*crdt.NoRights))

		w.kill(w.first(s.ID()))
		require.NoError(t, s.Add(t.Context(), 1))
		w.loseReplies(true)
		requireUnknown(t, s.TakeOnce(t.Context(), &once, 1))
		w.loseReplies(false)
		require.NoError(t, s.TakeOnce(t.Context(), &once, 1), "the first try has taken the last one")
	})
}

// withheld is a transport that keeps the first request, and says that its connection is lost.
type withheld struct {
	wires
	first *[]byte
}

func (x withheld) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	if *x.first == nil {
		*x.first = bytes.Clone(payload)
		return nil, errors.New("the connection is lost")
	}
	return x.wires.Request(ctx, to, payload)
}

func TestATryThatArrivesAfterARefusalTakesNothing(t *testing.T) {
	t.Parallel()
	demanded(t, 1, func(t *testing.T, w *world) bool {
		var once declare.Once
		var first []byte
		s := seats.On(w.through(withheld{wires{w, -1, 0}, &first}))
		requireUnknown(t, s.TakeOnce(t.Context(), &once, 1))
		w.loseReplies(true)
		requireUnknown(t, s.TakeOnce(t.Context(), &once, 1))
		w.loseReplies(false)
		require.ErrorAs(t, s.TakeOnce(t.Context(), &once, 1), new(*crdt.NoRights))

		w.kill(0)
		w.start(0)
		require.NoError(t, s.Add(t.Context(), 2))
		_, err := w.host(0).ServeRequest(t.Context(), "", first)
		require.NoError(t, err)
		require.NoError(t, s.TakeOnce(t.Context(), &once, 1), "it is a new take")

		left, err := s.Count(t.Context())
		require.NoError(t, err)
		return left == 1
	})
}

func TestAGenerationAgesOverRestarts(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		w.host(0).receipts.generationStart = time.Now().Add(-time.Hour)
		unanswered(t, w)
		w.kill(0)
		time.Sleep(time.Hour) // does not count
		require.Equal(t, time.Hour, time.Since(w.start(0).receipts.generationStart).Round(time.Minute))
	})
}
