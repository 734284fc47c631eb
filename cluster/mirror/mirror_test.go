package mirror_test

import (
	"context"
	"errors"
	"flag"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/mirror"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var elements = flag.Int("elements", 10_000, "how many elements stand still while a device is away")

func TestCopyFollowsAndIsReadOffline(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		d := w.device(1, nil)
		d.fails(errNotHeld)
		require.Equal(w, []string{"wines"}, d.copies.Held(), "it is asked for")
		d.connect(0).shows()
		require.EqualValues(w, 1, d.changes.Load(), "an empty copy has arrived too")
		watched := d.watch()
		w.change([]string{"a", "b"}, nil)
		w.change([]string{"c"}, []string{"a"})
		changes, _ := watched()
		require.Equal(w, []dataflow.Change[string]{{Born: []string{}}, {Born: []string{"a", "b"}}, {Born: []string{"c"}, Died: []string{"a"}}}, changes)

		ours, err := d.view().Frontier(w.Context())
		require.NoError(w, err)
		theirs, err := dataflow.On(w.cluster.Silo(0), Wines).Frontier(w.Context())
		require.NoError(w, err)
		require.Equal(w, theirs, ours)

		d.disconnect()
		w.change([]string{"d"}, []string{"b"})
		d.shows("b", "c")
		d.connect(0).shows("c", "d")
		changes, err = watched()
		require.NoError(w, err)
		require.Equal(w, []dataflow.Change[string]{{Born: []string{"d"}, Died: []string{"b"}}}, changes[3:], "the watch goes on")

		d.copies.Release("wines")
		_, err = watched()
		require.ErrorIs(w, err, mirror.ErrDropped)
		require.Empty(w, records(d.saved()))
		pass(10 * time.Second)
		require.Zero(w, w.parts[0].Copies())
		_, err = d.copies.Follow(w.Context(), "unknown")
		require.ErrorIs(w, err, wire.ErrNoSuchKind)
		d.copies.Close()
		d.fails(mirror.ErrClosed)
	})
}

// The device restarts and comes back to another silo. 100 elements of 24 bytes have been replaced by others.
func TestComingBackCostsWhatHasChanged(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		still := wines(1000, 1000+*elements)
		w.stock(still)
		w.change(wines(0, 100), nil)
		d := w.device(1, nil).connect(0)
		d.shows(append(wines(0, 100), still...)...)
		_, first := d.session.Bytes()
		d.disconnect()
		w.change(wines(100, 200), wines(0, 100))

		d = w.device(1, d.saved())
		before := len(d.saved())
		d.connect(1)
		pass(10 * time.Second)
		d.shows(append(wines(100, 200), still...)...)
		sent, received := d.session.Bytes()
		stored := 0
		for _, w := range d.saved()[before:] {
			stored += len(w.value)
		}
		w.Logf("%d elements: %d bytes at first; coming back %d received, %d sent, %d stored", *elements, first, received, sent, stored)
		require.LessOrEqual(w, received, uint64(3*100*24))
		require.LessOrEqual(w, stored, 3*100*24)

		d.disconnect()
		sent, received = d.connect(0).session.Bytes()
		w.Logf("with no change: %d received, %d sent", received, sent)
		require.Less(w, sent+received, uint64(400))
	})
}

func TestSnapshotReplacesACopyThatDiffersMuch(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change(wines(0, 3000), nil)
		d := w.device(1, nil).connect(0)
		watched := d.watch()
		d.disconnect()
		w.change(wines(3000, 6000), wines(0, 3000))
		d.connect(0).shows(wines(3000, 6000)...)
		d.disconnect()
		w.stock(wines(6000, 36_000)) // several chunks
		d.connect(0).shows(wines(3000, 36_000)...)
		changes, err := watched()
		require.NoError(w, err)
		require.Len(w, changes, 3, "each snapshot is one change")
		require.Len(w, changes[2].Born, 30_000)

		w.device(1, d.saved()).shows(wines(3000, 36_000)...)
	})
}

func TestGuestsShareACopyAndSeeNothingOlderThanIt(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change(wines(0, 1000), nil)
		a := w.device(1, nil).connect(0)
		a.shows(wines(0, 1000)...)
		w.change(nil, wines(0, 1))
		b := w.device(1, nil).connect(0)
		changes, _ := b.watch()()
		require.Len(w, changes, 1, "the first guest's snapshot is shown only with the change after it")
		require.Len(w, changes[0].Born, 999)
		require.Equal(w, 1, w.parts[0].Copies())

		a.disconnect()
		pass(10 * time.Second)
		require.Equal(w, 1, w.parts[0].Copies())

		b.disconnect()
		pass(10 * time.Second)
		require.Zero(w, w.parts[0].Copies())
	})
}

func TestBusyViewSendsFewMessages(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		d := w.device(1, nil).connect(0)
		watched := d.watch()

		for _, wine := range wines(0, 200) {
			require.NoError(w, Shelves.At(w.cluster.Silo(0), "shelf").Add(w.Context(), wine))
			pass(10 * time.Millisecond)
		}

		pass(time.Second)
		d.shows(wines(0, 200)...)
		changes, _ := watched()
		require.LessOrEqual(w, len(changes), 13)
	})
}

// stalling is a connection whose reader can be held up.
type stalling struct {
	session.Conn
	gate atomic.Pointer[chan struct{}]
}

func (s *stalling) Read(ctx context.Context) ([]byte, error) {
	if gate := s.gate.Load(); gate != nil {
		<-*gate
	}
	return s.Conn.Read(ctx)
}

func TestGuestThatIsTooSlowForTheLogCatchesUp(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		d := w.device(1, nil)
		link := &stalling{}
		gate := make(chan struct{})
		d.session = w.dial(0, func(c session.Conn) session.Conn {
			link.Conn = c
			return link
		})

		d.copies.Attach(d.session)
		d.shows()
		link.gate.Store(&gate)

		var last []string
		for _, wine := range wines(0, 60) { // 24 MB of changes
			next := []string{strings.Repeat(wine, 9000)}
			w.change(next, last)
			last = next
		}

		close(gate)
		pass(5 * time.Second)
		d.shows(last...)
		_, received := d.session.Bytes()
		require.Less(w, received, uint64(8<<20), "the silo has not kept all for it")
	})
}

func TestRefusedViewIsDeleted(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change([]string{"a"}, nil)
		d := w.device(1, nil).connect(0)
		watched := d.watch()
		for _, passing := range []error{wire.ErrOverloaded, context.DeadlineExceeded} {
			w.answer(passing)
			pass(2 * every)
			d.shows("a")
			d.disconnect()
			d.connect(0).shows("a")
			w.answer(nil)
			pass(every)
		}
		before := d.saved()

		w.answer(errors.New("not for alice"))
		pass(every)
		_, err := watched()
		require.ErrorIs(w, err, wire.ErrDenied)
		require.ErrorContains(w, err, "not for alice")
		require.Empty(w, records(d.saved()))
		require.Empty(w, d.copies.Held())
		d.fails(wire.ErrDenied)
		_, err = dataflow.In(wire.NewPlace(d), Sorted, "all").Page(w.Context(), "", 1)
		require.ErrorIs(w, err, wire.ErrDenied)

		away := w.device(1, before)
		away.shows("a")
		away.connect(0).fails(wire.ErrDenied)
		require.Empty(w, records(away.saved()))

		w.answer(nil)
		d.shows("a")
	})
}

func TestCopyThatNoSiloHasConfirmedIsNotShown(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change([]string{"a"}, nil)
		d := w.device(1, nil).connect(0)
		d.shows("a")
		d.ahead.Add(int64(keep - time.Hour))
		pass(every) // the silo confirms it
		d.disconnect()
		d.ahead.Add(int64(keep - time.Hour))
		d.shows("a")
		again := w.device(1, d.saved())
		again.ahead.Store(d.ahead.Load())
		again.shows("a")

		for _, d := range []*device{d, again} {
			d.ahead.Add(int64(2 * time.Hour))
			d.fails(errNotHeld)
			d.connect(0).shows("a")
			d.ahead.Add(int64(2 * keep)) // it has slept, and its session has not noticed
			d.shows("a")
		}
	})
}

func TestOperatorErrorTravels(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change([]string{"a"}, nil)
		d := w.device(1, nil).connect(0)
		watched := d.watch()
		w.change([]string{"corked"}, nil)
		_, fromWatch := watched()
		_, fromRead := d.read()
		_, fromNewcomer := w.device(1, nil).connect(0).read()
		for _, err := range []error{fromWatch, fromRead, fromNewcomer} {
			var failure *wire.OperatorError
			require.ErrorAs(w, err, &failure)
			require.Equal(w, "it is corked", failure.Panic)
		}

		late := w.device(1, nil).connect(0)
		_, _ = late.read()
		w.change([]string{"b"}, []string{"corked"})
		pass(30 * time.Second)
		d.shows("a", "b")
		late.shows("a", "b")
	})
}

func TestPages(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change([]string{"c", "a", "b"}, nil)
		d := w.device(1, nil)
		group := dataflow.In(wire.NewPlace(d), Sorted, "all")
		_, err := group.Page(w.Context(), "", 2)
		require.ErrorIs(w, err, errNotHeld)

		d.connect(0)
		page, err := group.Page(w.Context(), "", 2)
		require.NoError(w, err)
		require.Equal(w, []string{"a", "b"}, page.Items)

		page, err = group.Page(w.Context(), page.Next, 2)
		require.NoError(w, err)
		require.Equal(w, dataflow.Page[string]{Items: []string{"c"}, Total: 3}, page)
		require.Empty(w, d.copies.Held())
	})
}

func TestClearKeepsWhatIsAskedFor(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change([]string{"a"}, nil)
		d := w.device(1, nil).connect(0)
		d.shows("a")
		d.disconnect()
		d.copies.Clear()
		d = w.device(1, d.saved())
		require.Equal(w, []string{"wines"}, d.copies.Held())

		d.fails(errNotHeld)
		d.connect(0).shows("a")
		d.copies.Clear()
		d.shows("a")
	})
}

func TestSiloTakesOnlyTheCellsThatItWants(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change(wines(0, 2000), nil)
		s := w.dial(0, nil)
		ask := func(m exchange.Message) (*exchange.Message, error) {
			m.View = "wines"
			b, err := s.Request(w.Context(), session.ServiceViews, session.Changes, m.Encode())
			if err != nil {
				return nil, err
			}

			return exchange.Decode(b)
		}

		answer, err := ask(exchange.Message{Type: exchange.Piece})
		require.NoError(w, err)
		require.Equal(w, &exchange.Message{Behind: true}, answer, "nothing comes before Open")

		for i, batches := range [][]int{{1}, {exchange.MaxCells + 1}, {64, 1}, {4096, 4096}} {
			id := uint64(i + 1)
			_, err := ask(exchange.Message{Type: exchange.Open, Subscription: id})
			for _, n := range batches {
				require.NoError(w, err)
				_, err = ask(exchange.Message{Type: exchange.Compare, Subscription: id, Cells: make([]exchange.Cell, n)})
			}

			require.ErrorIs(w, err, wire.ErrDecode, "%v", batches)
		}
	})
}

// A silo that is played by the test sends a change and a snapshot that do not add up to its hash.
func TestWhatDoesNotLeadToTheSilosCopyIsNotShown(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change([]string{"a"}, nil)
		d := w.device(1, nil).connect(0)
		d.shows("a")
		near, far := session.Pipe()
		ours := session.New(near, session.Config{})
		silo := session.New(far, session.Config{})
		var chunks atomic.Int64
		silo.Handle(session.ServiceViews, func(_ context.Context, b []byte) ([]byte, error) {
			m, err := exchange.Decode(b)
			answer := exchange.Message{State: exchange.State{Whole: exchange.Whole{Count: 1, Sum: 7}}}
			answer.Batch = exchange.Pieces(slices.Values([]string{"\x0a\x01b"}), 100)[0]
			if m.Type == exchange.Open {
				answer.Want = exchange.FirstCells
				answer.Batch = nil
			} else if m.Type == exchange.Piece {
				chunks.Add(1)
			}

			return answer.Encode(), err
		})

		d.session = ours
		d.copies.Attach(ours)
		ours.Start()
		silo.Start()
		pass(time.Second)
		require.Positive(w, chunks.Load())

		d.shows("a")
		d.disconnect()
	})
}
