package web

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// This file has the grain on which clients try each sort of call: plain, read-only, one-way, durable, failing, with an
// iterator, and with an observer.

// Parcel has values that JSON makes hard.
type Parcel struct {
	Name   string
	Big    int64
	Ratio  float64
	Sent   time.Time
	Data   []byte
	Cards  []Card
	Counts map[string]int32
	Note   *string
}

// Listener hears what is said in a room.
type Listener interface {
	grains.Observer
	Said(ctx context.Context, who, text string)
}

// Room has a method of each sort. It stores nothing, and begins no atomic block.
type Room interface {
	grains.Keyed[string]
	//grain:readonly
	Echo(ctx context.Context, parcel Parcel) (Parcel, error)
	// Who returns the caller's principal and the room's key.
	//grain:readonly
	Who(ctx context.Context) ([]string, error)
	// Knock waits, and returns the number of knocks so far. Poke and Mail knock too.
	Knock(ctx context.Context, millis int32) (int32, error)
	//grain:oneway
	Poke(ctx context.Context) error
	//grain:durable
	Mail(ctx context.Context) error
	// Fail panics if how is "panic", and else returns an error with that text.
	Fail(ctx context.Context, how string) error
	// Count yields 1 to n, with a pause after each.
	Count(ctx context.Context, n, millis int32) iter.Seq2[int32, error]
	Join(ctx context.Context, listener ListenerRef) error
	Say(ctx context.Context, text string) error
}

type room struct {
	grains.Implements[Room]
	knocks    int32
	listeners grains.Observers[ListenerRef]
}

func (r *room) Echo(_ context.Context, parcel Parcel) (Parcel, error) { return parcel, nil }

func (r *room) Who(ctx context.Context) ([]string, error) {
	return []string{grains.OriginOf(ctx).Principal, r.Key()}, nil
}

func (r *room) Knock(_ context.Context, millis int32) (int32, error) {
	time.Sleep(time.Duration(millis) * time.Millisecond)
	r.knocks++
	return r.knocks, nil
}

func (r *room) Poke(context.Context) error {
	r.knocks++
	return nil
}

func (r *room) Mail(ctx context.Context) error { return r.Poke(ctx) }

func (r *room) Fail(_ context.Context, how string) error {
	if how == "panic" {
		panic("as asked")
	}
	return errors.New(how)
}

func (r *room) Count(_ context.Context, n, millis int32) iter.Seq2[int32, error] {
	return func(yield func(int32, error) bool) {
		for i := int32(1); i <= n && yield(i, nil); i++ {
			time.Sleep(time.Duration(millis) * time.Millisecond)
		}
	}
}

func (r *room) Join(_ context.Context, listener ListenerRef) error {
	r.listeners.Add(listener, 0)
	return nil
}

func (r *room) Say(ctx context.Context, text string) error {
	r.listeners.Notify(func(l ListenerRef) error { return l.Said(ctx, grains.OriginOf(ctx).Principal, text) })
	return nil
}
