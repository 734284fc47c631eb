package edge

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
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
	silo *line
}

var clicks = variable.Counter("clicks")

func inPage(t *testing.T, test func(page)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection is a pause between writes
	synctest.Test(t, func(t *testing.T) {
		n, err := Open(t.Context(), Config{Grains: []grains.Kind{variable.CounterKind(clicks)}, Store: slowStore{store.NewMemory()}})
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()
		p := page{n, t, &line{sending: true}} // so its messages stay in the queue
		n.step(func(m *device.Machine) {
			n.writer.loop.enabled, n.lines[device.Silo] = true, p.silo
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

// handedIn counts changes, and lets no other goroutine run.
func (p page) handedIn() (changes int) {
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
	for _, writes := range []int{1, 200} {
		inPage(t, func(p page) {
			p.write(writes)
			synctest.Wait() // no time passes
			require.Equal(t, writes, p.handedIn())
		})
	}
}

func TestALoopHoldsHandInsBackForALimitedTime(t *testing.T) {
	inPage(t, func(p page) {
		const held = int(loopTime / writeTime)
		p.write(held)
		require.Zero(t, p.handedIn())
		p.write(1)
		require.Equal(t, held+1, p.handedIn())
	})
}
