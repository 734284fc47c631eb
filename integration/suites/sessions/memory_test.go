package sessions

import (
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// Both ends of each connection are in this process. The clients start no sessions, and still count with their TLS and
// their buffers, so the silo takes less than is measured.
func TestIdleSessionsAreCheap(t *testing.T) {
	// A session may take budget bytes, which include one stack. Stacks are checked separately, because the runtime reserves
	// their memory in spans, and keeps a varying number of spare ones.
	const sessions, budget, stackSize = 400, 45_000, 8 << 10

	f := start(t, 1, silo.Config{})
	server := httptest.NewTLSServer(f.silos[0].Edges(byToken))
	defer server.Close()

	dial := session.DialWith(server.Client())
	open := func() {
		c := must(dial(f.ctx, "wss"+strings.TrimPrefix(server.URL, "https")))
		t.Cleanup(func() { _ = c.Close() })
		must(session.Greet(f.ctx, c, session.Hello{Token: "alice"}))
	}

	used := func() (heap, stacks, goroutines int) {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc), int(m.StackInuse), runtime.NumGoroutine()
	}

	open()
	heap, stacks, goroutines := used()

	for range sessions {
		open()
	}

	moreHeap, moreStacks, moreGoroutines := used()
	t.Logf("%d bytes of heap and %d of stack for both ends of a session", (moreHeap-heap)/sessions, (moreStacks-stacks)/sessions)
	require.Less(t, (moreHeap-heap)/sessions, budget-stackSize)
	require.Less(t, (moreStacks-stacks)/sessions, stackSize*5/4) // The next size of a stack is twice as large.
	require.Less(t, moreGoroutines-goroutines, sessions*5/4)
}
