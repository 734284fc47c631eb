package discovery

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// Seeder returns seeds.
type Seeder interface {
	// Seeds returns the addresses that the source has now, at least one. The caller owns the slice. Each call asks
	// the source again: nothing is cached. Errors: *[SourceError], which wraps [ErrNone] if the source answered but
	// has no address yet.
	Seeds(ctx context.Context) ([]string, error)
}

// Watcher follows the changes of seeds.
type Watcher interface {
	// Watch yields the current seeds and then each change of them, until ctx ends or the loop is left. If the source
	// fails, it yields the error once, without seeds, and continues. Keep using the last seeds meanwhile. It runs on
	// the caller's goroutine and blocks it between changes.
	Watch(ctx context.Context) iter.Seq2[[]string, error]
}

// Announcer announces the addresses of silos.
type Announcer interface {
	// Announce publishes addr as the address of a silo, and keeps it published until withdraw is called. ctx bounds
	// the call of Announce only. Withdraw returns the same result however often it is called. A process that dies
	// withdraws nothing; each source says what happens to its address. Errors: *[SourceError], and *[FormError] if
	// addr is not an address.
	Announce(ctx context.Context, addr string) (withdraw func(context.Context) error, err error)
}

// Source is what [Parse] returns. Its methods may be called from any goroutine. String returns the text that Parse
// reads, without passwords.
type Source interface {
	Seeder
	Watcher
	fmt.Stringer
}

// ErrNone says that a source answered, but knows of no silo yet.
var ErrNone = errors.New("it names no silo")

// SourceError says that a source could not be asked, or that its answer was of no use. Trying again later may help.
type SourceError struct {
	Source string // as in its String
	Cause  error
	Next   string // what to do
}

func (e *SourceError) Error() string {
	return fmt.Sprintf("discovery: %s: %v: %s", e.Source, e.Cause, e.Next)
}

// Unwrap returns the cause.
func (e *SourceError) Unwrap() error { return e.Cause }

// FormError says why a text is not a source or not an address, and what the right form is. Trying again does not
// help.
type FormError struct{ Text, Reason string }

func (e *FormError) Error() string { return fmt.Sprintf("%.100q: %s", e.Text, e.Reason) }

// maxSeeds bounds what is taken from a source.
const maxSeeds = 4096

// tidy sorts addresses and leaves each once.
func tidy(addrs []string) []string {
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// changeFilter passes seeds and errors on to the caller of Watch, and leaves out repetitions.
type changeFilter struct {
	yield func([]string, error) bool
	told  bool
	seeds []string
	wrong string
}

// tell passes seeds or err on if it is new; false when the listener has left.
func (n *changeFilter) tell(seeds []string, err error) bool {
	wrong := ""
	if err != nil {
		seeds = nil
		wrong = err.Error()
	}

	if n.told && n.wrong == wrong && slices.Equal(n.seeds, seeds) {
		return true
	}

	n.told, n.seeds, n.wrong = true, slices.Clone(seeds), wrong
	return n.yield(seeds, err)
}

// poll follows a source that has to be asked again and again.
func poll(ctx context.Context, every time.Duration, s Seeder) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		n := changeFilter{yield: yield}
		for {
			seeds, err := s.Seeds(ctx)
			if ctx.Err() != nil || !n.tell(seeds, err) || !backoff.Sleep(ctx, every) {
				return
			}
		}
	}
}
