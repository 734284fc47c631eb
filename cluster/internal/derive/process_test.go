package derive_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/derive"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	Recs          = variable.By[string](variable.Set[string]("recs"))
	alice, recsID = wire.NewID("favorites", "alice"), wire.NewID("recs", "alice")
	recordID      = wire.NewID(record.Name, record.Key("recommend", "alice"))
)

// shop is a node whose process recommends what others like and the user does not.
type shop struct {
	*node
	runs, made      atomic.Int64
	favorites, recs *variable.SetHandle[string]
}

const round = 5 * time.Second

func inShop(t *testing.T, test func(s *shop)) {
	s := &shop{}
	recommend := dataflow.ForEach("recommend", Favorites, func(ctx context.Context, t *dataflow.Turn, user string) error {
		s.runs.Add(1)
		liked, err := dataflow.Shared(ctx, t, "liked", func(ctx context.Context, t *dataflow.Turn) ([]string, error) {
			s.made.Add(1)
			all, err := dataflow.On(t, Liked).All(ctx)
			return slices.Collect(all), err
		})
		if err != nil {
			return err
		}

		all, err := Favorites.At(t, user).All(ctx)
		if err != nil {
			return err
		}

		own := slices.Collect(all)
		return Recs.At(t, user).Assign(ctx, slices.Values(slices.DeleteFunc(slices.Clone(liked), func(w string) bool { return slices.Contains(own, w) })))
	}, dataflow.Round(round))

	inNode(t, viewKinds(recommend.Kind(), variable.SetKindBy(Recs, text)), func(n *node) {
		s.node, s.favorites, s.recs = n, Favorites.At(n.place(), "alice"), Recs.At(n.place(), "alice")
		test(s)
		require.Empty(n, n.failed())
	})
}

// silosWrite is what a run on a silo adds.
func (s *shop) silosWrite(wines ...string) {
	for _, wine := range wines {
		s.add(record.At(s, "recommend", "alice"), record.Written+strings.Repeat("r", record.RunLength)+record.Output(recsID, string(text.Append(nil, wine))))
	}
	s.add(s.recs, wines...)
}

// open leaves the node synced, with the silos' recommendations a and b.
func (s *shop) open() {
	s.set(true, false)
	s.arrives(Liked, "a", "b")
	s.silosWrite("a", "b")
	s.hold(alice)
}

func (s *shop) overlaid() (is bool) {
	s.locked(func() { is = s.variableState(recsID).overlaid })
	return is
}

func TestSettledNodeHoldsWhatAProcessNeedsAndRests(t *testing.T) {
	inShop(t, func(s *shop) {
		s.open()
		require.Equal(s, []string{"alice"}, s.Held("recs"))
		require.Equal(s, []string{recordID.Key()}, s.Held(record.Name))

		runs := s.runs.Load()
		for i := range 5 {
			s.arrives(Liked, "a", fmt.Sprint(i))
			s.silosWrite(fmt.Sprint(i))
			pass(round)
			s.set(true, true) // a write of something else
			pass(100 * time.Millisecond)
			s.set(true, false)
		}

		require.Equal(s, runs, s.runs.Load())
		s.add(s.favorites, "a")
		require.Equal(s, runs+1, s.runs.Load(), "it may read other variables now")
		require.False(s, s.overlaid())
	})
}

func TestOfflineRunRemovesOnlyWhatTheProcessWrote(t *testing.T) {
	inShop(t, func(s *shop) {
		s.open()
		s.add(s.recs, "from a friend")
		s.arrives(Liked, "a", "b", "c")
		s.set(false, false)
		s.add(s.favorites, "a")
		s.shows(s.recs, "b", "c", "from a friend")
		s.change(s.favorites, []string{"c"}, []string{"a"})
		s.shows(s.recs, "a", "b", "from a friend")
		pass(time.Minute)
		runs := s.runs.Load()
		pass(time.Hour)
		require.Equal(s, runs, s.runs.Load())

		s.shows(s.recs, "a", "b", "from a friend")
	})
}

func TestOverlayIsDroppedAfterAGrace(t *testing.T) {
	inShop(t, func(s *shop) {
		s.open()
		s.set(false, true)
		s.add(s.favorites, "a")
		s.set(true, true)
		pass(time.Minute)
		s.set(true, false)
		pass(time.Second)
		s.set(false, false)
		pass(time.Minute)
		s.set(true, false)
		pass(2*time.Second - time.Millisecond)
		s.shows(s.recs, "b")
		pass(time.Millisecond)
		require.False(s, s.overlaid())

		s.shows(s.recs, "a", "b") // these silos never answer

		s.set(false, false)
		pass(round)
		s.shows(s.recs, "b")
		s.release(alice)
		require.False(s, s.overlaid())

		s.set(true, false)
		require.Empty(s, s.Held("favorites"), "no run holds it again")
	})
}

func TestViewsStartRunsInRounds(t *testing.T) {
	inShop(t, func(s *shop) {
		s.open()
		s.hold(wire.NewID("favorites", "bob"))
		s.set(true, true)
		pass(time.Minute)
		made := s.made.Load()

		for i := range 20 {
			s.arrives(Liked, fmt.Sprint(i))
			pass(100 * time.Millisecond)
		}

		s.shows(s.recs, "0")
		pass(round)
		s.shows(s.recs, "19")
		s.shows(Recs.At(s.place(), "bob"), "19")
		require.Equal(s, made+2, s.made.Load(), "once a round, for both")
	})
}

func TestRunThatLacksSomethingWaitsQuietly(t *testing.T) {
	inShop(t, func(s *shop) {
		s.hold(alice)
		pass(time.Hour)
		require.EqualValues(s, 1, s.runs.Load())
		s.arrives(Liked, "a")
		s.hold(recsID)
		s.shows(s.recs)
		s.hold(recordID)
		s.shows(s.recs, "a")

		s.do(func() { s.denied[recsID] = true })
		runs := s.runs.Load()
		s.add(s.favorites, "x")
		pass(time.Minute)
		require.Less(s, s.runs.Load(), runs+20)
	})
}

func TestFailuresAreReportedAndRetried(t *testing.T) {
	var runs atomic.Int64
	errSour := errors.New("sour")
	flaky := dataflow.Process("flaky", func(ctx context.Context, t *dataflow.Turn) error {
		switch n := runs.Add(1); {
		case n == 1:
			panic("oh")
		case n < 9:
			return errSour
		}

		return Ads.On(t).Add(ctx, "done")
	})

	never := func(context.Context, wire.Engine, string) error { panic("it has run") }
	inNode(t, viewKinds(flaky.Kind(),
		wire.NewProcess("acts", wire.ProcessKind{Acts: true, Run: never}), wire.NewProcess("stays", wire.ProcessKind{Stays: true, Run: never}),
	), func(n *node) {
		n.hold(adsID)
		pass(time.Second)
		require.EqualValues(n, 7, runs.Load())

		pass(time.Minute)
		n.shows(Ads.On(n.place()), "done")
		require.Len(n, n.failed(), 8)
		require.ErrorContains(n, n.failed()[0], "it panicked: oh")
		require.ErrorIs(n, n.failed()[1], errSour)
	})
}

// Each adds again what the other has, which is a change each time. One of them reads through a view.
func TestProcessesThatFeedEachOtherComeToRest(t *testing.T) {
	var runs atomic.Int64
	copies := func(name string, from func(*dataflow.Turn) collection, to variable.Var[*variable.SetHandle[string]]) wire.Kind {
		return dataflow.Process(name, func(ctx context.Context, t *dataflow.Turn) error {
			runs.Add(1)
			all, err := from(t).All(ctx)
			if err != nil {
				return err
			}

			return to.On(t).Add(ctx, slices.Sorted(all)...)
		}).Kind()
	}

	inNode(t, viewKinds(
		copies("pay", func(t *dataflow.Turn) collection { return Ads.On(t) }, Paid),
		copies("show", func(t *dataflow.Turn) collection { return dataflow.On(t, Shown) }, Ads),
		copies("self", func(t *dataflow.Turn) collection { return Paid.On(t) }, Paid),
	), func(n *node) {
		n.hold(adsID, paidID)
		n.add(Ads.On(n.place()), "a")
		pass(time.Hour)
		n.shows(dataflow.On(n.place(), Shown), "a")
		require.Less(n, runs.Load(), int64(30))
		require.Empty(n, n.failed())
	})
}

func TestProcessThatNeverRestsIsStopped(t *testing.T) {
	grow := dataflow.Process("grow", func(ctx context.Context, t *dataflow.Turn) error {
		size, err := Ads.On(t).Len(ctx)
		if err != nil {
			return err
		}
		return Ads.On(t).Add(ctx, fmt.Sprint(size))
	})

	inNode(t, viewKinds(grow.Kind()), func(n *node) {
		n.hold(adsID)
		pass(time.Hour)
		require.Len(n, n.failed(), 1)
		require.ErrorIs(n, n.failed()[0], derive.ErrRestless)
	})
}

func TestTurnEndsWithItsRun(t *testing.T) {
	turns := make(chan *dataflow.Turn, 1) // one: the only run
	leak := dataflow.Process("leak", func(_ context.Context, t *dataflow.Turn) error {
		turns <- t
		return nil
	})

	inNode(t, viewKinds(leak.Kind()), func(n *node) {
		n.hold(adsID)
		require.ErrorIs(n, Ads.On(<-turns).Add(n.Context(), "late"), wire.ErrUnsupported)
	})
}
