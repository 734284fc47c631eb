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
	const sessions = 200
	f := start(t, 1, silo.Config{})
	server := httptest.NewTLSServer(f.silos[0].Edges(byToken))
	defer server.Close()

	dial := session.DialWith(server.Client())
	open := func() {
		c := must(dial(f.ctx, "wss"+strings.TrimPrefix(server.URL, "https")))
		t.Cleanup(func() { _ = c.Close() })
		must(session.Greet(f.ctx, c, session.Hello{Token: "alice"}))
	}

	used := func() (bytes, goroutines int) {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc + m.StackInuse), runtime.NumGoroutine()
	}

	open()
	bytes, goroutines := used()

	for range sessions {
		open()
	}

	moreBytes, moreGoroutines := used()
	t.Logf("%d bytes for both ends of a session", (moreBytes-bytes)/sessions)
	require.Less(t, (moreBytes-bytes)/sessions, 45_000)
	require.Less(t, moreGoroutines-goroutines, sessions*5/4)
}
