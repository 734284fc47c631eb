package features

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// Notes collects what probes have seen, by their keys. One is shared by all silos of a test.
type Notes struct {
	mu  sync.Mutex
	all map[string][]string
}

// Add appends a note.
func (n *Notes) Add(key, note string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.all == nil {
		n.all = map[string][]string{}
	}
	n.all[key] = append(n.all[key], note)
}

// Take returns the notes of a key, and forgets them.
func (n *Notes) Take(key string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()

	notes := n.all[key]
	delete(n.all, key)

	return notes
}

// ErrDivision is the error of a division by zero.
var ErrDivision = errors.New("division by zero")

// Probe tells what its contexts have.
type Probe interface {
	grains.Keyed[string]
	// Silo returns its silo, as the method and OnActivate have seen it.
	Silo(ctx context.Context) ([2]string, error)
	// Silos yields its silo twice.
	Silos(ctx context.Context) iter.Seq2[string, error]
	// SiloOfOther returns the silo of another probe.
	SiloOfOther(ctx context.Context, key string) (string, error)
	Leave(ctx context.Context) error
	Save(ctx context.Context) error
	// Tick starts a timer that notes the time since this call.
	Tick(ctx context.Context, delay, period time.Duration) error
	Divide(ctx context.Context, a, b int) ([]int, error)
	//grain:durable
	Later(ctx context.Context, text string) error
}

// Witness is called by the hooks of probes.
type Witness interface {
	grains.Keyed[string]
	Reason(ctx context.Context) (string, error)
}

//grain:worker
type witness struct{ grains.Implements[Witness] }

func (w *witness) Reason(ctx context.Context) (string, error) {
	return string(grains.DeactivationReasonOf(ctx)), nil
}

//grain:idle 5m
type probe struct {
	grains.Implements[Probe]
	notes     *Notes
	activated string
	code      grains.State[int] //grain:expire 1m
}

func newProbe(notes *Notes) *probe { return &probe{notes: notes} }

func (p *probe) OnActivate(ctx context.Context) error {
	p.activated = grains.SiloOf(ctx)
	return nil
}

func (p *probe) OnDeactivate(ctx context.Context) error {
	p.notes.Add(p.Key(), string(grains.DeactivationReasonOf(ctx)))

	if leaked, _ := GetWitness(p, "").Reason(ctx); leaked != "" {
		p.notes.Add(p.Key(), "the witness has seen "+leaked)
	}

	return nil
}

func (p *probe) HandOver(ctx context.Context) ([]byte, error) {
	p.notes.Add(p.Key(), "hands over: "+string(grains.DeactivationReasonOf(ctx)))
	return nil, nil
}

func (p *probe) TakeOver(context.Context, []byte) error { return nil }

func (p *probe) Silo(ctx context.Context) ([2]string, error) {
	return [2]string{grains.SiloOf(ctx), p.activated}, nil
}

func (p *probe) Silos(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for range 2 {
			if !yield(grains.SiloOf(ctx), nil) {
				return
			}
		}
	}
}

func (p *probe) SiloOfOther(ctx context.Context, key string) (string, error) {
	silos, err := GetProbe(p, key).Silo(ctx)
	return silos[0], err
}

func (p *probe) Leave(context.Context) error {
	grains.Deactivate(p)
	return nil
}

func (p *probe) Save(ctx context.Context) error { return p.code.Save(ctx) }

func (p *probe) Tick(_ context.Context, delay, period time.Duration) error {
	began := time.Now()
	_, err := grains.EveryAfter(p, delay, period, func(ctx context.Context) error {
		p.notes.Add(p.Key(), time.Since(began).String()+" at "+grains.SiloOf(ctx))
		return nil
	})

	return err
}

func (p *probe) Divide(_ context.Context, a, b int) ([]int, error) {
	if b == 0 {
		return nil, ErrDivision
	}

	return []int{a / b, a % b}, nil
}

func (p *probe) Later(context.Context, string) error { return nil }

// Sleeper is a worker with the default number of activations.
type Sleeper interface {
	grains.Keyed[string]
	Sleep(ctx context.Context, d time.Duration) error
}

//grain:worker
type sleeper struct{ grains.Implements[Sleeper] }

func (s *sleeper) Sleep(_ context.Context, d time.Duration) error {
	time.Sleep(d)
	return nil
}
