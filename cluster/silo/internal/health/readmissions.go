package health

import (
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// StableAfter is how long a readmitted silo must remain a member before its earlier removals are forgotten.
const StableAfter = time.Minute

// Readmissions detects a silo that flaps: the others remove it, it rejoins, and they soon remove it again. Each incarnation
// looks healthy, so the silo keeps this record across them. A restarted process begins with an empty record, so restarts
// never count. The zero value is ready for use from any goroutine.
type Readmissions struct {
	mu    sync.Mutex
	count int       // removals in the current series
	first time.Time // the first removal of the series
	last  time.Time // the latest readmission
}

// Note records that the silo serves again, after it learned of its removal at the given time. The time that it took to
// rejoin does not count towards StableAfter.
func (r *Readmissions) Note(removed time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if removed.Sub(r.last) >= StableAfter {
		r.count = 0
		r.first = removed
	}

	r.count++
	r.last = time.Now()
}

// Examine reports a series of two removals or more, until the silo is stable.
func (r *Readmissions) Examine(f *wire.Findings) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.count < 2 || time.Since(r.last) >= StableAfter {
		return
	}

	f.Trouble(wire.Trouble{
		Area: wire.AreaSilo, Name: "flapping", What: "it is repeatedly removed from the cluster and readmitted, and calls to its grains fail each time",
		Next:  "Check its links for latency and packet loss, and its process for pauses. If that takes long, and the other silos are a majority, stop it",
		Cause: fmt.Sprintf("it was removed %d times", r.count), Since: r.first,
	})
}
