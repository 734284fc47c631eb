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
	// Announce publishes addr as the address of a silo, and keeps it published until withdraw is called. ctx bounds the call of
	// Announce only. Withdraw returns the same result however often it is called. A process that dies withdraws nothing; each
	// source documents what happens to its address. Errors: *[SourceError], and *[FormError] if addr is not an address.
	Announce(ctx context.Context, addr string) (withdraw func(context.Context) error, err error)
}

// Source is what [Parse] returns. Its methods may be called from any goroutine. String returns the text that Parse
// reads, without passwords.
type Source interface {
	Seeder
	Watcher
	fmt.Stringer
}

// ErrNone means that a source answered, but knows of no silo yet.
var ErrNone = errors.New("it names no silo")

// SourceError means that a source could not be queried, or that its answer was unusable. Trying again later may help.
type SourceError struct {
	Source string // the result of the source's String method
	Cause  error
	Next   string // advice on what to do
}

func (e *SourceError) Error() string {
	return fmt.Sprintf("discovery: %s: %v: %s", e.Source, e.Cause, e.Next)
}

// Unwrap returns the cause.
func (e *SourceError) Unwrap() error { return e.Cause }

// FormError explains why a text is not a source or not an address, and what the right form is. Trying again does not help.
type FormError struct{ Text, Reason string }

func (e *FormError) Error() string { return fmt.Sprintf("%.100q: %s", e.Text, e.Reason) }

// maxSeeds limits the number of addresses that are read from a source.
const maxSeeds = 4096

// sortUnique sorts addresses and removes duplicates.
func sortUnique(addrs []string) []string {
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// changeFilter passes seeds and errors on to the caller of Watch, and leaves out repetitions.
type changeFilter struct {
	yield    func([]string, error) bool
	reported bool
	seeds    []string
	errText  string
}

// report passes on seeds or err if it differs from the last result. It returns false when the caller has stopped iterating.
func (f *changeFilter) report(seeds []string, err error) bool {
	errText := ""
	if err != nil {
		seeds = nil
		errText = err.Error()
	}

	if f.reported && f.errText == errText && slices.Equal(f.seeds, seeds) {
		return true
	}

	f.reported, f.seeds, f.errText = true, slices.Clone(seeds), errText
	return f.yield(seeds, err)
}

// poll watches a source by querying it at the given interval.
func poll(ctx context.Context, interval time.Duration, s Seeder) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		filter := changeFilter{yield: yield}
		for {
			seeds, err := s.Seeds(ctx)
			if ctx.Err() != nil || !filter.report(seeds, err) || !backoff.Sleep(ctx, interval) {
				return
			}
		}
	}
}
