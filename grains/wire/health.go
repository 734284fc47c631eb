package wire

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// Background work reports its health through these types. Its silo asks it to add Troubles and Figures to a Findings.
// Failing is the helper for work that is tried again and again: the work notes each result, and Report turns a lasting
// failure into a Trouble.

// Findings is what background work says about itself when its silo asks. The silo shows it in its report, on the live
// page, in its log and in its metrics. It asks every few seconds, from any goroutine, and the answer must not wait for
// anything but a lock. So nobody has to end a trouble: one that is not found again has ended.
type Findings struct {
	Troubles []Trouble
	Figures  []Figure
}

// Trouble is background work that fails right now. Troubles with the same Area, Name and What are added up.
type Trouble struct {
	// Area is one of the Area constants. Name is the declared name of what fails, such as "shop.Order.Expire". It becomes
	// the label of a metric, so it holds no key.
	Area, Name string
	// What says what fails, and Next what an administrator can do. Both are short sentences without a full stop. They hold no
	// key, no number that changes and no text of an error.
	What, Next string
	// Cause is the last error, with the key that it concerns. Only administrators see it.
	Cause string
	// Count is how many keys, calls or runs are concerned, and zero where there is nothing to count.
	Count int
	// Since is when the first of them began to fail. If it is zero, the silo takes the time when it first found the trouble.
	Since time.Time
}

// The areas of troubles.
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

// Figure is one value of a metric. Figures with the same Name and Labels are added up.
type Figure struct {
	// Name begins with "martinelli_". That of a counter ends with "_total", and all others are gauges.
	Name, Help string
	Value      float64
	Labels     []string // names, each followed by its value
}

// Trouble adds a trouble.
func (f *Findings) Trouble(t Trouble) { f.Troubles = append(f.Troubles, t) }

// Figure adds a figure.
func (f *Findings) Figure(name, help string, value float64, labels ...string) {
	f.Figures = append(f.Figures, Figure{name, help, value, labels})
}

// Pinger is an EventLog or a provider of states that can tell whether its storage works. Silos ask every few seconds.
type Pinger interface {
	// Ping makes one round trip to the storage, and changes nothing there. It returns when ctx ends.
	Ping(ctx context.Context) error
}

// Failing remembers that a piece of work has failed at each try since some time. The zero value is work that succeeds. Its
// methods may be called from any goroutine.
type Failing struct{ last atomic.Pointer[lastFailure] }

type lastFailure struct {
	err          error
	since, until time.Time // until is zero if only a success ends it
	single       bool      // NoteFor has noted only this one failure, so Report leaves it out
}

// Note takes the result of a try. A nil error ends the failure.
func (f *Failing) Note(err error) { f.note(err, time.Time{}, false) }

// NoteFor is Note for work whose next success may never be noted: nobody may try again, or it runs until it fails. The
// failure ends by itself unless another follows within d. A single failure is no trouble.
func (f *Failing) NoteFor(err error, d time.Duration) { f.note(err, time.Now().Add(d), true) }

// NoteLasting is NoteFor for a failure that every further attempt would repeat. A single one is reported.
func (f *Failing) NoteLasting(err error, d time.Duration) { f.note(err, time.Now().Add(d), false) }

// NoteRun is NoteFor for work that has run for some time before it failed, and begins again after a pause. It has recovered
// when the next run lasts clearly longer, or ten minutes.
func (f *Failing) NoteRun(err error, ran, pause time.Duration) {
	f.NoteFor(err, pause+min(2*ran+2*time.Second, 10*time.Minute))
}

func (f *Failing) note(err error, until time.Time, ignoreSingle bool) {
	before := f.current()
	switch {
	case err != nil && before != nil:
		f.last.Store(&lastFailure{err, before.since, until, false})
	case err != nil:
		f.last.Store(&lastFailure{err, time.Now(), until, ignoreSingle})
	case before != nil:
		f.last.Store(nil)
	}
}

func (f *Failing) current() *lastFailure {
	if l := f.last.Load(); l != nil && (l.until.IsZero() || time.Now().Before(l.until)) {
		return l
	}
	return nil
}

// Err returns the last error, or nil if the work does not fail.
func (f *Failing) Err() error {
	if l := f.current(); l != nil {
		return l.err
	}
	return nil
}

// Report adds t to the findings if the work fails. It sets Since, and appends the last error to Cause.
func (f *Failing) Report(to *Findings, t Trouble) {
	l := f.current()
	if l == nil || l.single {
		return
	}

	if t.Cause != "" {
		t.Cause += ": "
	}

	t.Since, t.Cause = l.since, t.Cause+fmt.Sprint(l.err) // which survives a nil pointer
	to.Trouble(t)
}
