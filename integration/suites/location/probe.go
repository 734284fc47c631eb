package location

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Probe reports what arrives at a grain, and returns what a test asks for.
type Probe interface {
	grains.Keyed[int64]
	Add(ctx context.Context, n int64) (int64, error)
	Greet(ctx context.Context, name string) (string, error)
	Book(ctx context.Context, b Booking) (Booking, error)

	// Zones returns the zones of the times that have arrived.
	Zones(ctx context.Context, at time.Time, s Schedule) ([]string, error)
	// Schedule returns a schedule of local times.
	Schedule(ctx context.Context) (Schedule, error)
	// Times yields the argument's zone as an error, and then a local time.
	Times(ctx context.Context, at time.Time) iter.Seq2[time.Time, error]
	//grain:oneway
	Remember(ctx context.Context, at time.Time, data []byte) error
	// Remembered returns the zone that Remember has got.
	Remembered(ctx context.Context) (string, error)

	// Run calls a function of the test in the grain's turn.
	Run(ctx context.Context) error
	// Yield yields the error of that function.
	Yield(ctx context.Context) iter.Seq2[int, error]

	Upload(ctx context.Context, data []byte, tree *Schedule) error
	Download(ctx context.Context, size int) ([]byte, error)
	// Chunks yields a chunk of each size. It ignores data.
	Chunks(ctx context.Context, data []byte, sizes []int) iter.Seq2[[]byte, error]
}

// Worker is a stateless worker.
type Worker interface {
	grains.Keyed[int64]
	// Inspect returns the zone of at, and the error of the test's function.
	Inspect(ctx context.Context, at time.Time) (string, error)
}

// Booking is a typical argument.
type Booking struct {
	Guest  string
	From   time.Time
	Nights []int
}

// Schedule has times in each place where they can be nested.
type Schedule struct {
	At      time.Time
	Pointer *time.Time
	List    []time.Time
	Pair    [2]time.Time
	ByName  map[string]time.Time
	Next    *Schedule
	Failure error
}

// NewSchedule returns a schedule with at in each place.
func NewSchedule(at time.Time) Schedule {
	return Schedule{
		At: at, Pointer: &at, List: []time.Time{at}, Pair: [2]time.Time{at, at}, ByName: map[string]time.Time{"a": at},
		Next: &Schedule{At: at},
	}
}

// Times returns the times of a schedule that NewSchedule has made.
func (s Schedule) Times() []time.Time {
	return []time.Time{s.At, *s.Pointer, s.List[0], s.Pair[0], s.Pair[1], s.ByName["a"], s.Next.At}
}

// ErrClosed is a sentinel of the interface's package.
var ErrClosed = errors.New("closed")

// Rejected is an error struct of the interface's package.
type Rejected struct {
	Fields []string
	Cause  error
}

func (e *Rejected) Error() string { return "rejected: " + strings.Join(e.Fields, ", ") }

// Unwrap returns Cause.
func (e *Rejected) Unwrap() error { return e.Cause }

// Diary keeps a time in transactional state.
type Diary interface {
	grains.Keyed[int64]
	// Note stores a time, and returns the zone in which a later transaction reads it.
	Note(ctx context.Context) (string, error)
}

type diary struct {
	grains.Implements[Diary]
	last txn.State[time.Time]
}

func (d *diary) Note(ctx context.Context) (string, error) {
	err := txn.Atomic(ctx, d, func(ctx context.Context) error {
		return d.last.Update(ctx, func(t *time.Time) error {
			*t = time.Now().In(Tokyo)
			return nil
		})
	})
	if err != nil {
		return "", err
	}

	last, err := txn.AtomicValue(ctx, d, d.last.Read)
	return last.Location().String(), err
}

// Tokyo is a zone other than UTC.
var Tokyo = time.FixedZone("JST", 9*60*60)
