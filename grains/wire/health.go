package wire

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// Background work reports its health through these types. Its silo asks it to add health warnings (Trouble) and metric values
// (Figure) to a Findings. Failing is a helper for work that is retried repeatedly: the work records each result, and Report turns
// a persistent failure into a health warning.

// Findings is the health report that background work fills in when its silo polls it. The silo shows it in its status report, on
// its dashboard, in its log and in its metrics. The silo polls every few seconds, from any goroutine, and the answer must
// not wait for anything but a lock. Health warnings therefore need not be cleared explicitly: a warning that is not reported
// again has ended.
type Findings struct {
	Troubles []Trouble
	Figures  []Figure
}

// Trouble is a health warning about background work that is currently failing. Warnings with the same Area, Name and What are
// aggregated.
type Trouble struct {
	// Area is one of the Area constants. Name is the declared name of the failing item, such as "shop.Order.Expire". It becomes
	// the label of a metric, so it must not contain a key.
	Area, Name string
	// What describes what is failing, and Next what an administrator can do. Both are short sentences without a full stop. They must
	// not contain a key, a changing number or the text of an error.
	What, Next string
	// Cause is the last error, with the key that it concerns. Only administrators see it.
	Cause string
	// Count is the number of affected keys, calls or runs, or zero if there is nothing to count.
	Count int
	// Since is when the first of them began to fail. If it is zero, the silo uses the time when it first saw the warning.
	Since time.Time
}

// The areas of health warnings.
const (
	AreaStream      = "stream"
	AreaProvider    = "provider"
	AreaReminder    = "reminder"
	AreaDurableCall = "durable call"
	AreaDeadLetter  = "dead letter"
	AreaSaga        = "saga"
	AreaProcess     = "process"
	AreaView        = "view"
	AreaMigration   = "migration"
	AreaTimer       = "timer"
	AreaService     = "service"
	AreaSilo        = "silo"
	AreaTransaction = "transaction"
)

// Figure is one value of a metric. Figures with the same Name and Labels are summed.
type Figure struct {
	// Name begins with "martinelli_". The name of a counter ends with "_total", and all other metrics are gauges.
	Name, Help string
	Value      float64
	Labels     []string // names, each followed by its value
}

// Trouble adds a health warning.
func (f *Findings) Trouble(t Trouble) { f.Troubles = append(f.Troubles, t) }

// Figure adds a metric value.
func (f *Findings) Figure(name, help string, value float64, labels ...string) {
	f.Figures = append(f.Figures, Figure{name, help, value, labels})
}

// Pinger is an EventLog or a provider of states that can tell whether its storage works. Silos ping it every few seconds.
type Pinger interface {
	// Ping makes one round trip to the storage, and changes nothing there. It returns when ctx ends.
	Ping(ctx context.Context) error
}

// Failing records that every attempt of a piece of work has failed since some point in time. The zero value represents work that
// succeeds. Its methods may be called from any goroutine.
type Failing struct{ last atomic.Pointer[lastFailure] }

type lastFailure struct {
	err          error
	since, until time.Time // until is zero if only a success ends the failure
	single       bool      // NoteFor has recorded only this one failure, so Report leaves it out
}

// Note records the result of an attempt. A nil error ends the failure.
func (f *Failing) Note(err error) { f.recordResult(err, time.Time{}, false) }

// NoteFor is like Note, for work whose next success may never be recorded, because it may not be retried or because it runs until
// it fails. The failure expires unless another one follows within d. A single failure does not raise a health warning.
func (f *Failing) NoteFor(err error, d time.Duration) { f.recordResult(err, time.Now().Add(d), true) }

// NoteLasting is like NoteFor, for a failure that every further attempt would repeat. Even a single such failure is reported.
func (f *Failing) NoteLasting(err error, d time.Duration) {
	f.recordResult(err, time.Now().Add(d), false)
}

// NoteRun is like NoteFor, for work that failed after running for runTime, and restarts after delay. The work counts as recovered
// once the next run has lasted clearly longer, or for ten minutes.
func (f *Failing) NoteRun(err error, runTime, delay time.Duration) {
	f.NoteFor(err, delay+min(2*runTime+2*time.Second, 10*time.Minute))
}

func (f *Failing) recordResult(err error, until time.Time, ignoreSingle bool) {
	previous := f.current()
	switch {
	case err != nil && previous != nil:
		f.last.Store(&lastFailure{err, previous.since, until, false})
	case err != nil:
		f.last.Store(&lastFailure{err, time.Now(), until, ignoreSingle})
	case previous != nil:
		f.last.Store(nil)
	}
}

func (f *Failing) current() *lastFailure {
	if l := f.last.Load(); l != nil && (l.until.IsZero() || time.Now().Before(l.until)) {
		return l
	}
	return nil
}

// Err returns the last error, or nil if the work is not failing.
func (f *Failing) Err() error {
	if l := f.current(); l != nil {
		return l.err
	}
	return nil
}

// Report adds t to the findings if the work is failing. It sets Since, and appends the last error to Cause.
func (f *Failing) Report(findings *Findings, t Trouble) {
	failure := f.current()
	if failure == nil || failure.single {
		return
	}

	if t.Cause != "" {
		t.Cause += ": "
	}

	t.Since, t.Cause = failure.since, t.Cause+fmt.Sprint(failure.err) // fmt.Sprint does not panic on a nil pointer
	findings.Trouble(t)
}
