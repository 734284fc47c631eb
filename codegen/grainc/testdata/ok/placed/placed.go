// Package placed has grains that are not on any silo.
package placed

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go run ../../.. .

// Model needs a graphics card.
type Model interface {
	grains.Keyed[string]
	// Train adds n steps and returns how many there were.
	Train(ctx context.Context, n int64) (int64, error)
}

//grain:place label=gpu
type model struct {
	grains.Implements[Model]
	steps txn.State[int64]
}

//grain:pipelined
func (m *model) Train(ctx context.Context, n int64) (int64, error) {
	return txn.AtomicValue(ctx, m, func(ctx context.Context) (all int64, err error) {
		return all, m.steps.Update(ctx, func(v *int64) error {
			*v += n
			all = *v
			return nil
		})
	})
}

// Citizen lives in one zone.
type Citizen interface {
	grains.Keyed[string]
	Greet(ctx context.Context) (string, error)
}

//grain:place label=zone=eu
type citizen struct{ grains.Implements[Citizen] }

func (c *citizen) Greet(context.Context) (string, error) { return "hello " + c.Key(), nil }

// Session stays near its first caller.
type Session interface {
	grains.Keyed[int64]
	// Count counts its calls, in durable state and in memory.
	Count(ctx context.Context) (Counts, error)
	// Spend adds to transactional state, and returns the sum.
	Spend(ctx context.Context, n int64) (int64, error)
	//grain:reminder
	Expire(ctx context.Context, t grains.Tick) error
}

// Counts are how many calls a session has had.
type Counts struct{ Saved, InMemory int64 }

//grain:place local
type session struct {
	grains.Implements[Session]
	saved    grains.State[int64]
	spent    txn.State[int64]
	inMemory byte
}

func (s *session) Count(ctx context.Context) (Counts, error) {
	s.saved.Value++
	s.inMemory++
	return Counts{s.saved.Value, int64(s.inMemory)}, s.saved.Save(ctx)
}

func (s *session) Spend(ctx context.Context, n int64) (int64, error) {
	return txn.AtomicValue(ctx, s, func(ctx context.Context) (int64, error) {
		if err := s.spent.Update(ctx, func(v *int64) error { *v += n; return nil }); err != nil {
			return 0, err
		}
		return s.spent.Read(ctx)
	})
}

func (s *session) Expire(ctx context.Context, _ grains.Tick) error { return s.saved.Clear(ctx) }

func (s *session) HandOver(context.Context) ([]byte, error) { return []byte{s.inMemory}, nil }

func (s *session) TakeOver(_ context.Context, b []byte) error {
	s.inMemory = b[0]
	return nil
}

// Job goes where there is room.
type Job interface {
	grains.Keyed[int64]
	Run(ctx context.Context) error
}

//grain:place least-loaded=3
type job struct{ grains.Implements[Job] }

func (*job) Run(context.Context) error { return nil }
