package edge

import (
	"context"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const writeTime = 2 * time.Millisecond

type slowStore struct{ store.Store }

func (s slowStore) Write(ctx context.Context, batch []store.Record, durable bool) error {
	time.Sleep(writeTime)
	return s.Store.Write(ctx, batch, durable)
}

// page is a node as in a browser, whose silo never answers.
type page struct {
	*Node
	t    *testing.T
	silo *connection
}

var clicks = variable.Counter("clicks")

func inPage(t *testing.T, test func(page)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection is a pause between writes

	synctest.Test(t, func(t *testing.T) {
		n, err := Open(t.Context(), Config{Grains: []grains.Kind{variable.CounterKind(clicks)}, Store: slowStore{store.NewMemory()}})
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()

		p := page{n, t, &connection{maxBytes: maxQueued, sending: true}} // so its messages stay in the queue
		n.step(func(m *device.Machine) {
			n.writer.loop.enabled = true
			n.connections[device.Silo] = p.silo
			err = m.Connect(device.Welcome{Cluster: "c", Now: time.Now().UnixNano(), MaxMessage: 1 << 20})
		})

		require.NoError(t, err)
		test(p)
	})
}

func (p page) write(times int) {
	for range times {
		require.NoError(p.t, clicks.On(p).Add(p.t.Context(), 1))
	}
}

// pushedCount returns the number of changes that have been pushed. It does not let any other goroutine run.
func (p page) pushedCount() (changes int) {
	p.silo.mu.Lock()
	defer p.silo.mu.Unlock()

	for _, b := range p.silo.queue {
		m, err := device.DecodeMessage(b)
		require.NoError(p.t, err)
		if m.HandIn != nil {
			changes += len(m.HandIn.Changes)
		}
	}

	return changes
}

func TestTheLastWriteIsHandedInAtOnce(t *testing.T) {
	for _, writes := range []int{1, 100} {
		inPage(t, func(p page) {
			p.write(writes)
			synctest.Wait() // no time passes
			require.Equal(t, writes, p.pushedCount())
		})
	}
}

func TestALoopHoldsHandInsBackForALimitedTime(t *testing.T) {
	inPage(t, func(p page) {
		const held = int(maxPushDelay / writeTime)
		p.write(held)
		require.Zero(t, p.pushedCount())
		p.write(1)
		require.Equal(t, held+1, p.pushedCount())
	})
}

// fullStore refuses every write.
type fullStore struct{ store.Store }

func (fullStore) Write(context.Context, []store.Record, bool) error { return store.ErrFull }

// Only the answers can free space.
func TestALoopOfRefusedWritesHoldsNothingBack(t *testing.T) {
	inPage(t, func(p page) {
		p.write(20)
		p.writer.store = fullStore{p.writer.store}
		require.ErrorIs(t, clicks.On(p).Add(t.Context(), 1), ErrFull)
		require.Equal(t, 20, p.pushedCount())
	})
}

// answer completes the push in flight with a receipt for all of it.
func (p page) answer() {
	p.silo.mu.Lock()
	queue := p.silo.queue
	p.silo.mu.Unlock()

	for _, b := range slices.Backward(queue) {
		m, err := device.DecodeMessage(b)
		require.NoError(p.t, err)
		if m.HandIn != nil {
			last := m.HandIn.Changes[len(m.HandIn.Changes)-1]
			pushAnswer := &commit.Handed{Sequences: []commit.Answered{
				{Sequence: last.Sequence(), Receipt: commit.Receipt{Count: last.Number, Sum: last.Sum}},
			}}
			require.NoError(p.t, p.receive(device.Silo, p.silo, (&device.Message{Handed: pushAnswer}).Append(nil)))
			return
		}
	}
}

// paced writes with a pause after each write. The silo answers at once, and the state machine gets its ticks. It returns the
// 1-based numbers of the writes that were immediately followed by a push. No push may be sent later in a pause.
func (p page) paced(writes int, pause time.Duration) (followed []int) {
	p.step(func(*device.Machine) { p.startTicks(p.lifetime) })
	for i := 1; i <= writes; i++ {
		before := p.pushedCount()
		p.write(1)
		synctest.Wait()
		after := p.pushedCount()
		if after > before {
			require.Equal(p.t, i, after)
			followed = append(followed, i)
			p.answer()
		}

		time.Sleep(pause)
		require.Equal(p.t, after, p.pushedCount())
	}

	return followed
}

func TestAStreamIsHandedInSeldomAndRightAfterAWrite(t *testing.T) {
	for _, pause := range []time.Duration{3 * time.Millisecond, 16 * time.Millisecond, 45 * time.Millisecond} {
		inPage(t, func(p page) {
			held := int((maxPushDelay-1)/(pause+writeTime)) + 1
			first := burstPauses + 1
			writes := first + 2*held + 1
			require.Equal(t, []int{1, 2, 3, 4, first + held, first + 2*held}, p.paced(writes, pause))

			time.Sleep(burstGap - pause)
			synctest.Wait()
			require.Equal(t, writes, p.pushedCount(), "the stream has ended")
			p.answer()

			time.Sleep(device.TickTime)
			p.write(1)
			synctest.Wait()
			require.Equal(t, writes+1, p.pushedCount(), "a single write does not wait")
		})
	}
}

func TestSlowWritesAreNoStream(t *testing.T) {
	for _, pause := range []time.Duration{70 * time.Millisecond, time.Second} {
		inPage(t, func(p page) { require.Len(t, p.paced(20, pause), 20) })
	}
}

func TestAPageStoresAnAnswerBeforeTheNextWrite(t *testing.T) {
	inPage(t, func(p page) {
		p.write(1)
		synctest.Wait()
		p.answer()
		require.Zero(t, p.Status().Pending)

		synctest.Wait() // no time passes
		p.writer.mu.Lock()
		defer p.writer.mu.Unlock()

		require.Empty(t, p.writer.records)
	})
}

// tightStore is full for its first write, and takes a second for each later one.
type tightStore struct {
	store.Store
	atFirst func()
	writes  atomic.Int64 // that have ended
}

func (s *tightStore) Write(ctx context.Context, batch []store.Record, durable bool) error {
	defer s.writes.Add(1)

	if s.writes.Load() == 0 {
		s.atFirst()
		return store.ErrFull
	}

	time.Sleep(time.Second)
	return s.Store.Write(ctx, batch, durable)
}

func TestPersistWaitsForCopiesThatAreWrittenToMakeRoom(t *testing.T) {
	inPage(t, func(p page) {
		t := p.t
		p.write(1)
		require.NoError(t, p.writer.sync(t.Context()))
		tight := &tightStore{Store: p.writer.store, atFirst: func() { p.writer.add(device.Record{Key: "copy", Value: []byte("x")}) }}
		p.writer.store = tight
		written := make(chan error)
		go func() { written <- clicks.On(p).Add(t.Context(), 1) }()
		synctest.Wait()
		require.EqualValues(t, 1, tight.writes.Load(), "the copy is being written")
		require.NoError(t, (*engine)(p.Node).Persist(t.Context()))
		assert.Greater(t, tight.writes.Load(), int64(1))
		require.NoError(t, <-written)
	})
}
