package regenerated

import (
	"context"
	"io/fs"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// Shop relies on what only a local call keeps.
type Shop interface {
	grains.Keyed[int64]
	// Describe returns the zone of at, and the context's value for UserKey.
	Describe(ctx context.Context, at time.Time) (string, error)
	Echo(ctx context.Context, data []byte) ([]byte, error)
	// Open fails with an *fs.PathError, which cannot travel.
	Open(ctx context.Context) error
	// Pay fails with an *Overdrawn.
	Pay(ctx context.Context) error

	Add(ctx context.Context, n int64) (int64, error)
	Greet(ctx context.Context, name string) (string, error)
	Book(ctx context.Context, b Booking) (Booking, error)

	// Sell appends n events with the time at to a journal.
	Sell(ctx context.Context, at time.Time, n int) error
	// Sales returns the journal's state, and ends the activation.
	Sales(ctx context.Context) (string, error)
}

// UserKey is the key of a plain context value.
type UserKey struct{}

// Booking is a typical argument.
type Booking struct {
	Guest  string
	From   time.Time
	Nights []int
}

// Overdrawn is an error struct of this package.
type Overdrawn struct{ Accounts []string }

func (*Overdrawn) Error() string { return "overdrawn" }

// Busy is an error struct that is an error both as a value and as a pointer.
type Busy struct{ Seconds int }

func (Busy) Error() string { return "busy" }

// Sale is an event.
type Sale struct{ At time.Time }

// Sales records the zones in which its fold has seen times.
type Sales struct {
	Zones string
	Last  time.Time
}

// Fold adds the first letters of the zones of the event and of the state, and leaves a local time in the state.
func (s Sales) Fold(e Sale) Sales {
	s.Zones += e.At.Location().String()[:1] + s.Last.Location().String()[:1]
	s.Last = e.At.In(time.FixedZone("CET", 60*60))
	return s
}

type shop struct {
	grains.Implements[Shop]
	sales grains.Journal[Sales, Sale]
}

func (*shop) Describe(ctx context.Context, at time.Time) (string, error) {
	user, _ := ctx.Value(UserKey{}).(string)
	return at.Location().String() + " " + user, nil
}

func (*shop) Echo(_ context.Context, data []byte) ([]byte, error) { return data, nil }

func (*shop) Open(context.Context) error {
	return &fs.PathError{Op: "open", Path: "till", Err: fs.ErrClosed}
}

func (*shop) Pay(context.Context) error { return &Overdrawn{Accounts: []string{"ada"}} }

func (*shop) Add(_ context.Context, n int64) (int64, error) { return n + 1, nil }

func (*shop) Greet(_ context.Context, name string) (string, error) { return name, nil }

func (*shop) Book(_ context.Context, b Booking) (Booking, error) { return b, nil }

func (s *shop) Sell(ctx context.Context, at time.Time, n int) error {
	for range n {
		if err := s.sales.Append(ctx, Sale{at}); err != nil {
			return err
		}
	}

	return nil
}

func (s *shop) Sales(context.Context) (string, error) {
	grains.Deactivate(s)
	state := s.sales.State()
	return state.Zones + " " + state.Last.Location().String(), nil
}
