// Package probe is how the application of command life says what it stores, and how that is checked.
//
// The application is used in rounds, which are numbered. In each round a feature writes the round's number at some keys.
// What a key shows afterwards is a function of the rounds that have written there.
package probe

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Kept is the key that all rounds write. Each round also writes a key of its own.
const Kept = "kept/ä"

// Feature is one kind of stored or carried data.
type Feature struct {
	// Name is the same in all builds.
	Name string
	// Write stores a round. It is called again after an error, so it must count once: see [Use.Steps].
	Write func(ctx context.Context, u Use) error
	// Of names the feature whose writes this one shows, in place of a Write.
	Of string
	// Read returns what a key shows, and Want what it must show after these rounds.
	Read func(ctx context.Context, u Use) ([]int64, error)
	Want func(rounds []int64) []int64
	// Stop ends work that costs time although nobody calls. The feature is not used afterwards. Most have none.
	Stop func(ctx context.Context, u Use) error

	// Lags says that Read may show a write late. Otherwise its first answer must be right.
	Lags bool
	// Single says that the feature uses only the key [Kept].
	Single bool
	// Fragile says that the feature works only while all silos are up and have one build.
	Fragile bool
	// OnDevice means that a device resubmits the changes that a backup lacks.
	OnDevice bool
}

// Writer names the feature that writes what f shows.
func (f Feature) Writer() string { return cmp.Or(f.Of, f.Name) }

// Site is a cluster, as the application sees it.
type Site interface {
	// DeadLetters lists dead letters as an administrator does.
	DeadLetters(ctx context.Context, q cluster.DeadLetterQuery) (cluster.DeadLetterPage, error)
	// RetryDeadLetters retries dead letters as an administrator does.
	RetryDeadLetters(ctx context.Context, ids ...string) error
	// Data shows and changes stored values as an administrator does.
	Data(ctx context.Context) (*cluster.Data, error)
	// Phone returns a device that stays open, and online if it can.
	Phone(ctx context.Context) (*edge.Node, error)
	// OnDevice opens the store of a device for the time of f.
	OnDevice(ctx context.Context, name string, online bool, f func(*edge.Node) error) error
	// Ticket returns a value that identifies the ticket with which a principal's devices meet their peers now.
	Ticket(ctx context.Context, principal string) (string, error)
	// SignIn returns the principal that package login has for a person.
	SignIn(ctx context.Context, person string) (principal string, err error)
	// Revoke calls that method of a silo.
	Revoke(ctx context.Context, principal string) error
	// Post sends JSON to Silo.API, with an idempotency key unless that is empty.
	Post(ctx context.Context, path, key, body string) (status int, answer string, err error)
	// Claim notes that an idempotency key was given to some work. No other work may ever get it.
	Claim(key, work string)
}

// Use is one feature at one key. It is a client too.
type Use struct {
	grains.Caller
	Site
	Key string
	// Rounds have written at Key. In a Write, the last one is that which writes now.
	Rounds []int64
	// Progress is kept between the tries of a Write.
	*Progress
}

// Progress is how far a Write has come.
type Progress struct {
	// Once is new for each step.
	Once *variable.Once
	done int
}

// Round returns the last round.
func (u Use) Round() int64 { return u.Rounds[len(u.Rounds)-1] }

// Before returns the round before the last, 0 if there is none.
func (u Use) Before() int64 {
	if len(u.Rounds) < 2 {
		return 0
	}
	return u.Rounds[len(u.Rounds)-2]
}

// Steps makes the steps of a Write that no earlier try has finished.
func (u Use) Steps(steps ...func() error) error {
	for ; u.done < len(steps); u.done, u.Once = u.done+1, new(variable.Once) {
		if err := steps[u.done](); err != nil {
			return err
		}
	}

	return nil
}

// Sure makes reads of variables show all writes that were made with it.
func Sure(ctx context.Context) context.Context { return variable.WithLevel(ctx, variable.Majority) }

// Each wants all rounds.
func Each(rounds []int64) []int64 { return rounds }

// Earlier wants all rounds but the last.
func Earlier(rounds []int64) []int64 { return rounds[:len(rounds)-1] }

// First wants the first round.
func First(rounds []int64) []int64 { return rounds[:1] }

// Last wants the last round.
func Last(rounds []int64) []int64 { return rounds[len(rounds)-1:] }

// Count wants the number of rounds.
func Count(rounds []int64) []int64 { return []int64{int64(len(rounds))} }

// Odd wants 1 after an odd number of rounds, and else 0.
func Odd(rounds []int64) []int64 { return []int64{int64(len(rounds) % 2)} }

// Yes wants 1.
func Yes([]int64) []int64 { return []int64{1} }

// Sum wants the sum of the rounds.
func Sum(rounds []int64) []int64 { return []int64{Total(rounds)} }

// Times wants a multiple of the sum.
func Times(n int64) func([]int64) []int64 {
	return func(rounds []int64) []int64 { return []int64{n * Total(rounds)} }
}

// Both wants one thing after another.
func Both(a, b func([]int64) []int64) func([]int64) []int64 {
	return func(rounds []int64) []int64 { return slices.Concat(a(rounds), b(rounds)) }
}

// Total adds rounds up.
func Total(rounds []int64) (sum int64) {
	for _, n := range rounds {
		sum += n
	}
	return sum
}

// One is the result of a Read that finds a number.
func One[N int | int64 | uint64](n N, err error) ([]int64, error) { return []int64{int64(n)}, err }

// Flag is the result of a Read that finds a truth value.
func Flag(on bool, err error) ([]int64, error) {
	if on {
		return One(1, err)
	}
	return One(0, err)
}

// Sorted is the result of a Read that finds elements in any order.
func Sorted(all iter.Seq[int64], err error) ([]int64, error) {
	if err != nil {
		return nil, err
	}
	return slices.Sorted(all), nil
}

// ValuesAt reads the values that a view or a set of entries has at a key.
func ValuesAt(ctx context.Context, read func(context.Context) (iter.Seq[flow.Entry[string, int64]], error), key string) (values []int64, _ error) {
	all, err := read(ctx)
	if err != nil {
		return nil, err
	}

	for e := range all {
		if e.Key == key {
			values = append(values, e.Value)
		}
	}

	slices.Sort(values)
	return values, nil
}

// With returns rounds that have n once.
func With(rounds []int64, n int64) []int64 {
	if slices.Contains(rounds, n) {
		return rounds
	}
	return append(rounds, n)
}
