// Package conceal redacts the errors that are sent to sessions, the connections of devices and of other callers to which rules
// apply, at every endpoint. It hides three things: the value of a panic, the addresses of silos, and the value of a counter. Each
// is replaced by an id, under which the silo logs the full text.
//
// It works on the text of an error, because errors come from other silos, from stored records, and wrapped in the application's
// own errors.
//
// In detail, it hides:
//   - the value of a panic, and the element at which a view has stopped;
//   - the address of a silo, and any IP address with a port;
//   - the value of a bounded counter that is too low for an operation. A session does see that value if it wrote to the counter
//     itself and may read it, or if reads have no rules or hooks.
//
// The type of the error, and the outcome of the call that it reports, are preserved. Clients on the silos' port see everything.
//
// The session's silo logs at most 20 warnings about redacted errors in ten seconds. The stack of a panic is in the log of the
// silo where it happened.
package conceal

import (
	"fmt"
	"hash/maphash"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Filter redacts errors for one incarnation of a silo. Its methods may be called from any goroutine. A nil Filter hides nothing.
type Filter struct {
	views  *view.Holder
	logger *slog.Logger
	seed   maphash.Seed
	logged [256]atomic.Uint64 // recently logged ids

	// Counters is true if every session may read every counter.
	Counters bool
	// Activity also receives the full text of each error. It may be nil.
	Activity *activity.Log
}

// New returns a filter that hides the addresses of the silos in the current membership.
func New(views *view.Holder, logger *slog.Logger) *Filter {
	return &Filter{views: views, logger: logger, seed: maphash.MakeSeed()}
}

var (
	// panics matches the text that the framework puts before the value of a panic. The end of the value cannot be detected.
	panics    = regexp.MustCompile(`panicked(: | at the element | while it served this device)|(^|: )panic: `)
	addresses = regexp.MustCompile(`\b(\d{1,3}(\.\d{1,3}){3}|\[[0-9a-fA-F:.]+(%\w+)?\]):\d+\b|\[[0-9a-fA-F:.]+\]:\d+\b`)
	// amounts matches the values of a bounded counter in crdt.NoRights and in a replica's refusal.
	amounts = regexp.MustCompile(`(the counter holds|got rights to only|has rights to) \d+|(: have) \d+( transferred by)`)
)

// maxLoggedBytes limits the length of an error in the log.
const maxLoggedBytes = 4 << 10

// redaction is the state for redacting one error. All hidden parts of the error get the same id.
type redaction struct {
	*Filter
	fullText       string // the error's text
	panicValue     string // the value with which a method panicked, if known
	mayReadCounter bool   // the session may read the counter
	replacement    string // the placeholder; empty until something is hidden
}

// placeholder returns the text that replaces the hidden parts. Within a minute, equal errors share one id and one log line.
func (r *redaction) placeholder() string {
	if r.replacement == "" {
		id := maphash.String(r.seed, r.fullText+time.Now().Truncate(time.Minute).String())
		r.replacement = fmt.Sprintf("[see %016x in the silo's log]", id)
		if r.logged[id%uint64(len(r.logged))].Swap(id) != id {
			r.logger.Warn("a session sees only a part of an error", "id", fmt.Sprintf("%016x", id), "error", wire.Cut(r.fullText, maxLoggedBytes))
			r.Activity.Add(activity.Request{At: time.Now(), Op: "error", Key: fmt.Sprintf("%016x", id), Result: "Details", Error: r.fullText})
		}
	}

	return r.replacement
}

// redact returns one of the error's texts, with placeholders for panics, addresses and the values of counters.
func (r *redaction) redact(text string) string {
	// A method's panic appears as its value, followed by this suffix. A known value is replaced exactly. If any occurrence of the
	// suffix is left without a placeholder before it, the start of the value is unknown, and the whole text is replaced.
	suffix := ": " + wire.ErrPanic.Error()
	if r.panicValue != "" && strings.Contains(text, r.panicValue+suffix) {
		text = strings.ReplaceAll(text, r.panicValue+suffix, r.placeholder()+suffix)
	}

	switch {
	case text == r.panicValue && text != "":
		return r.placeholder()
	case strings.Contains(text, suffix) && (r.replacement == "" || strings.Count(text, suffix) > strings.Count(text, r.replacement+suffix)):
		return r.placeholder() + suffix
	case panics.MatchString(text):
		return "code of the application has panicked " + r.placeholder()
	}

	if table := r.views.Current(); table != nil {
		for _, m := range table.Members {
			if m.Addr != "" && strings.Contains(text, m.Addr) {
				text = strings.ReplaceAll(text, m.Addr, r.placeholder())
			}
		}
	}

	text = addresses.ReplaceAllStringFunc(text, func(string) string { return r.placeholder() })
	if !r.mayReadCounter && !r.Counters && amounts.MatchString(text) {
		text = amounts.ReplaceAllString(text, "$1$2 "+r.placeholder()+"$3")
	}

	return text
}

// Text returns what a session may see of the text of an error.
func (f *Filter) Text(text string) string {
	if f == nil || text == "" {
		return text
	}
	return (&redaction{Filter: f, fullText: text}).redact(text)
}

// Operator returns what a session may see of the failure of a view. It hides the element, whose key the session may not read.
func (f *Filter) Operator(e *wire.OperatorError) *wire.OperatorError {
	if f == nil || e == nil || e.Place == (&wire.BuildError{}).Operator().Place { // a build error is not a panic
		return e
	}
	placeholder := (&redaction{Filter: f, fullText: e.Error()}).placeholder()
	return &wire.OperatorError{Operator: e.Operator, Place: "at the silo", Panic: placeholder}
}
