// Package chirper is a small social network, modelled on the Orleans sample: accounts follow each other, and screens watch an
// account.
package chirper

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

//go:generate go tool grainc .

// timelineSize is how many chirps an account keeps.
const timelineSize = 100

// Chirp is a short message.
type Chirp struct {
	Text, By string
	At       time.Time
}

// Screen shows an account's chirps as they arrive.
type Screen interface {
	grains.Observer
	Chirped(ctx context.Context, c Chirp)
}

// Follower is any grain that receives chirps.
type Follower interface {
	grains.Keyed[string]
	Deliver(ctx context.Context, c Chirp) error
}

// Account is a user, whose name is the key.
type Account interface {
	Follower

	// Publish is reentrant, so that two accounts which follow each other can publish at the same time.
	//
	//grain:reentrant
	Publish(ctx context.Context, text string) error
	AddFollower(ctx context.Context, f Follower) error
	RemoveFollower(ctx context.Context, f Follower) error
	// Timeline returns the latest chirps that the account has received, the oldest first.
	//
	//grain:readonly
	Timeline(ctx context.Context) ([]Chirp, error)
	// Watch shows new chirps on a screen, for an hour or until the account is deactivated.
	Watch(ctx context.Context, s ScreenRef) error
}

type account struct {
	grains.Implements[Account]
	followers grains.State[map[string]Follower] // keyed by the grain id as a string
	timeline  grains.State[[]Chirp]
	screens   grains.Observers[ScreenRef]
}

func newAccount() *account {
	return &account{followers: grains.NewState(map[string]Follower{})}
}

func (a *account) Publish(ctx context.Context, text string) error {
	chirp := Chirp{Text: text, By: a.Key(), At: time.Now()}

	// Other calls may change the followers while Parallel waits, so the loop ends before the first delivery begins.
	var deliveries []func(context.Context) error
	for _, follower := range a.followers.Value {
		deliveries = append(deliveries, func(ctx context.Context) error { return follower.Deliver(ctx, chirp) })
	}

	return grains.Parallel(ctx, deliveries...)
}

func (a *account) Deliver(ctx context.Context, c Chirp) error {
	timeline := append(a.timeline.Value, c)
	a.timeline.Value = timeline[max(0, len(timeline)-timelineSize):]
	if err := a.timeline.Save(ctx); err != nil {
		return err
	}

	a.screens.Notify(func(s ScreenRef) error { return s.Chirped(ctx, c) })

	return nil
}

func (a *account) AddFollower(ctx context.Context, f Follower) error {
	a.followers.Value[f.GrainID().String()] = f
	return a.followers.Save(ctx)
}

func (a *account) RemoveFollower(ctx context.Context, f Follower) error {
	delete(a.followers.Value, f.GrainID().String())
	return a.followers.Save(ctx)
}

func (a *account) Timeline(context.Context) ([]Chirp, error) { return a.timeline.Value, nil }

func (a *account) Watch(_ context.Context, s ScreenRef) error {
	a.screens.Add(s, time.Hour)
	return nil
}
