// Package conceal decides what a session may see of an error, at every endpoint. Three things are hidden: what a
// panic says, the addresses of silos, and the value of a counter. The silo logs the whole text, under an id that takes their place.
//
// It goes by texts, because errors come from other silos, from stored records, and through the application's own errors.
//
// The exact list: the value of a panic, and the element at which a view has stopped; the address of a silo, and any IP address
// with a port; and the value of a bounded counter that has too little. A session sees that value if it has written to the
// counter itself and may read it, or if reads have no rules or hooks. The type and the fate of the error stay. Clients at the
// silos' port see everything.
//
// The session's silo logs at most 20 such warnings in ten seconds. The stack of a panic is in the log of the silo where it
// happened.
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

// Filter hides things for one incarnation of a silo. Its methods may be called from any goroutine. A nil Filter hides nothing.
type Filter struct {
	views  *view.Holder
	logger *slog.Logger
	seed   maphash.Seed
	logged [256]atomic.Uint64 // recent ids

	// Counters says that every session may read every counter.
	Counters bool
	// Activity also gets the whole text of each error. It may be nil.
	Activity *activity.Log
}

// New returns a filter that hides the addresses of a membership.
func New(views *view.Holder, logger *slog.Logger) *Filter {
	return &Filter{views: views, logger: logger, seed: maphash.MakeSeed()}
}

var (
	// What the framework says before the value of a panic. The value has no end that could be found.
	panics    = regexp.MustCompile(`panicked(: | at the element | while it served this device)|(^|: )panic: `)
	addresses = regexp.MustCompile(`\b(\d{1,3}(\.\d{1,3}){3}|\[[0-9a-fA-F:.]+(%\w+)?\]):\d+\b|\[[0-9a-fA-F:.]+\]:\d+\b`)
	// What crdt.NoRights and a replica's refusal say of a bounded counter.
	amounts = regexp.MustCompile(`(the counter holds|got rights to only|has rights to) \d+|(: have) \d+( transferred by)`)
)

// mostLogged bounds an error in the log, in bytes.
const mostLogged = 4 << 10

// redaction is the work on one error, whose parts all get the same id.
type redaction struct {
	*Filter
	whole          string // the error's text
	panic          string // what a method has panicked with, if that is known
	mayReadCounter bool   // the session may read the counter
	mark           string // the placeholder; empty until something is hidden
}

// placeholder returns what stands for the hidden parts. Within a minute, equal errors have one id and one line in the log.
func (h *redaction) placeholder() string {
	if h.mark == "" {
		id := maphash.String(h.seed, h.whole+time.Now().Truncate(time.Minute).String())
		h.mark = fmt.Sprintf("[see %016x in the silo's log]", id)
		if h.logged[id%uint64(len(h.logged))].Swap(id) != id {
			h.logger.Warn("a session sees only a part of an error", "id", fmt.Sprintf("%016x", id), "error", wire.Cut(h.whole, mostLogged))
			h.Activity.Add(activity.Request{At: time.Now(), Op: "error", Key: fmt.Sprintf("%016x", id), Result: "Details", Error: h.whole})
		}
	}

	return h.mark
}

// text returns a text of the error with placeholders for panics, addresses and the values of counters.
func (h *redaction) text(text string) string {
	// The panic of a method reads as its value, followed by this text. A known value is replaced exactly. If any such ending
	// is left without a placeholder before it, the value's start is unknown, and the whole text is replaced.
	method := ": " + wire.ErrPanic.Error()
	if h.panic != "" && strings.Contains(text, h.panic+method) {
		text = strings.ReplaceAll(text, h.panic+method, h.placeholder()+method)
	}

	switch {
	case text == h.panic && text != "":
		return h.placeholder()
	case strings.Contains(text, method) && (h.mark == "" || strings.Count(text, method) > strings.Count(text, h.mark+method)):
		return h.placeholder() + method
	case panics.MatchString(text):
		return "code of the application has panicked " + h.placeholder()
	}

	if table := h.views.Current(); table != nil {
		for _, m := range table.Members {
			if m.Addr != "" && strings.Contains(text, m.Addr) {
				text = strings.ReplaceAll(text, m.Addr, h.placeholder())
			}
		}
	}

	text = addresses.ReplaceAllStringFunc(text, func(string) string { return h.placeholder() })
	if !h.mayReadCounter && !h.Counters && amounts.MatchString(text) {
		text = amounts.ReplaceAllString(text, "$1$2 "+h.placeholder()+"$3")
	}

	return text
}

// Text returns what a session may see of the text of an error.
func (f *Filter) Text(text string) string {
	if f == nil || text == "" {
		return text
	}
	return (&redaction{Filter: f, whole: text}).text(text)
}

// Operator returns what a session may see of the failure of a view. It hides the element, whose key the session may not read.
func (f *Filter) Operator(e *wire.OperatorError) *wire.OperatorError {
	if f == nil || e == nil || e.Place == (&wire.BuildError{}).Operator().Place { // that is no panic
		return e
	}
	mark := (&redaction{Filter: f, whole: e.Error()}).placeholder()
	return &wire.OperatorError{Operator: e.Operator, Place: "at the silo", Panic: mark}
}
