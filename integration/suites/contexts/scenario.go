package contexts

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// Tenant is the request value that the tests send.
var Tenant = grains.NewValue[string]("contexts.tenant")

// Written is set by the transaction that causes the caller or its work.
var Written = variable.By[int64](variable.Register[string]("contexts-written"))

// Mode says how the caller of a scenario runs.
type Mode string

// The modes. In the first two the caller is outside of transactions, and cancels its context after a second.
const (
	Direct     Mode = "a device calls the caller"
	Background Mode = "the caller is a durable call"
	Commits    Mode = "the caller's transaction commits"
	Aborts     Mode = "the caller's transaction aborts"
)

// Modes lists all modes.
var Modes = []Mode{Direct, Background, Commits, Aborts}

// Sight is what some code has found in its context.
type Sight struct {
	Silo        wire.EventLog // each silo has its own
	At          time.Time
	Tenant      string
	Origin      grains.Origin
	Claims      grains.Claims
	CallKey     string
	Deadline    time.Time    // zero for none
	Transaction wire.BlockID // zero for none
	Work        wire.Work
	HasCause    bool
	SeesWrite   bool
	IsCancelled bool // within three seconds
}

// sightOf returns all that a context tells without waiting.
func sightOf(ctx context.Context, c grains.Caller) Sight {
	sight := Sight{
		Silo: wire.EventsOf(wire.Of(c)), At: time.Now(), Tenant: Tenant.Of(ctx), Origin: grains.OriginOf(ctx), Claims: grains.ClaimsOf(ctx),
		CallKey: grains.CallKey(ctx), Work: wire.WorkOf(ctx), HasCause: wire.CauseOf(ctx) != nil,
	}
	sight.Deadline, _ = ctx.Deadline()

	if transaction := wire.BlockOf(ctx); transaction != nil {
		sight.Transaction = transaction.BlockID()
	}

	return sight
}

// Scenario is one caller, and the code that it causes to run. Its ID is the key of its grains, variables, events and runs.
type Scenario struct {
	ID    int64
	Place Place
	Mode  Mode
	// Timeout is that of the caller. NewScenario sets one that is shorter than all defaults.
	Timeout time.Duration

	mu      sync.Mutex
	outcome Outcome
}

// Outcome is what has happened in a scenario so far.
type Outcome struct {
	Caller   Sight
	Err      error     // of causing the code to run
	Finished time.Time // when the function of the caller's transaction returned
	Sights   []Sight   // of each run of the code
}

// scenarios has each *Scenario of this process by its ID. It stands for a system outside of the cluster.
var scenarios sync.Map

var lastID atomic.Int64

// NewID returns a key that no other test of this process uses.
func NewID() int64 { return lastID.Add(1) }

// NewScenario returns a scenario that has not begun.
func NewScenario(place Place, mode Mode) *Scenario {
	s := &Scenario{ID: NewID(), Place: place, Mode: mode, Timeout: 17 * time.Second}
	scenarios.Store(s.ID, s)

	return s
}

func scenarioOf(id int64) *Scenario {
	s, _ := scenarios.Load(id)
	return s.(*Scenario)
}

func (s *Scenario) String() string { return fmt.Sprintf("%s, where %s", s.Place, s.Mode) }

// Outcome returns what has happened so far.
func (s *Scenario) Outcome() Outcome {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.outcome
}

func (s *Scenario) record(change func(*Outcome)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	change(&s.outcome)
}

// look records a sight, if place is that of the scenario with that id.
func look(ctx context.Context, c grains.Caller, id int64, place Place) error {
	s := scenarioOf(id)
	if s.Place != place {
		return nil
	}

	sight := sightOf(ctx, c)

	var err error
	_, sight.SeesWrite, err = Written.At(c, id).Value(ctx)
	if err != nil {
		return err
	}

	if s.Mode == Direct || s.Mode == Background {
		sight.IsCancelled = !backoff.Sleep(ctx, 3*time.Second)
	}
	s.record(func(o *Outcome) { o.Sights = append(o.Sights, sight) })

	return nil
}

// Caller is the caller of the scenario with its key.
type Caller interface {
	grains.Keyed[int64]
	// Begin runs the scenario.
	Begin(ctx context.Context) error
	//grain:durable
	Continue(ctx context.Context) error
}

type caller struct{ grains.Implements[Caller] }

var errAborted = errors.New("aborted on purpose")

func (c *caller) Begin(ctx context.Context) error {
	s := scenarioOf(c.Key())
	if s.Mode != Background {
		return c.Continue(ctx)
	}

	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		return errors.Join(Written.At(c, s.ID).Set(ctx, "written"), GetCaller(c, s.ID).Continue(ctx))
	})
}

func (c *caller) Continue(ctx context.Context) error {
	s := scenarioOf(c.Key())

	cause, err := s.prepare(ctx, c)
	if err != nil {
		return err
	}

	// The caller poses as the work of an invariant, so that the test sees which places inherit that.
	ctx = wire.WithWork(ctx, wire.Work{Crossing: wire.Crossing{ID: "the caller's"}})
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()

	call := func(ctx context.Context) {
		sight := sightOf(ctx, c)
		err := cause(ctx)
		s.record(func(o *Outcome) {
			o.Caller = sight
			o.Err = err
		})
	}

	if s.Mode == Direct || s.Mode == Background {
		time.AfterFunc(time.Second, cancel)
		call(ctx)
		<-ctx.Done()

		return nil
	}

	err = txn.Atomic(ctx, c, func(ctx context.Context) error {
		call(ctx)
		time.Sleep(time.Second)
		s.record(func(o *Outcome) { o.Finished = time.Now() })

		if s.Mode == Aborts {
			return errAborted
		}

		return Written.At(c, s.ID).Set(ctx, "written")
	})
	if errors.Is(err, errAborted) {
		return nil
	}

	return err
}
