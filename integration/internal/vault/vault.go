// Package vault has something of each sort that a caller must not see, or make the silo pay for. integration/suites/routers/grpc takes
// every endpoint through it.
package vault

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc -proto vault.proto .

// Secret is what the code of this package panics with.
const Secret = "555-0199"

// Line takes far more bytes in memory than in a request.
type Line struct{ Item, Note, Place, Buyer string }

// Entry is a note of somebody.
type Entry struct{ Owner, Note string }

var (
	// Notes belong to their key. Only Secret makes the view over them panic.
	Notes   = variable.By[string](variable.Set[string]("notes"))
	entries = flow.Map("entries", flow.Each(Notes), func(e flow.Entry[string, string]) Entry {
		if e.Value == Secret {
			panic("no phone numbers")
		}
		return Entry{e.Key, e.Value}
	})
	// Book has a group for each owner.
	Book = flow.OrderBy("book", entries, func(e Entry) string { return e.Owner }, func(a, b Entry) int { return cmp.Compare(a.Note, b.Note) })
	// Seats are taken by members, and read by the boss.
	Seats = variable.BoundedCounter("seats")
	// Expelled own nothing.
	Expelled = variable.Set[string]("expelled")
	// Posts are published by members.
	Posts = stream.Of[string]("posts")
	// Audit has a step that panics.
	Audit = txn.Saga("audit", txn.Step(check, nil))
)

func check(context.Context, grains.Caller, *Entry) error { panic(Secret) }

// Ear hears a vault.
type Ear interface {
	grains.Observer
	Hear(ctx context.Context)
}

// Vault belongs to its key.
type Vault interface {
	grains.Keyed[string]
	// Store begins a transaction.
	Store(ctx context.Context, lines []Line) error
	// Fail fails in the way that how names. Any other text is that of its error.
	Fail(ctx context.Context, how string) error
	// Ticks yields until its reader leaves. With a how it yields the error of Fail.
	Ticks(ctx context.Context, how string) iter.Seq2[int64, error]
	Ring(ctx context.Context, ear EarRef) error
}

// Arrived gets a channel from each call of Store with many lines, which goes on when that is closed.
var Arrived = make(chan chan struct{})

type vault struct {
	grains.Implements[Vault]
	lines txn.State[int64]
}

func (v *vault) Store(ctx context.Context, lines []Line) error {
	if len(lines) > 1000 {
		goOn := make(chan struct{})
		Arrived <- goOn
		<-goOn
	}

	return txn.Atomic(ctx, v, func(ctx context.Context) error {
		return v.lines.Update(ctx, func(n *int64) error {
			*n += int64(len(lines))
			return nil
		})
	})
}

func (v *vault) Fail(ctx context.Context, how string) error {
	switch how {
	case "panic":
		panic(Secret)
	case "another's panic":
		return fmt.Errorf("asking the neighbour: %v", GetVault(v, "neighbour").Fail(ctx, "panic"))
	case "seats":
		return fmt.Errorf("no seat (%w). Try later", Seats.On(v).Take(ctx, 10_000))
	case "a long panic":
		panic(strings.Repeat(Secret, 10_000))
	case "another's long panic":
		return fmt.Errorf("asking the neighbour: %w", GetVault(v, "neighbour").Fail(ctx, "a long panic"))
	}

	return fmt.Errorf("%s", how)
}

func (v *vault) Ticks(ctx context.Context, how string) iter.Seq2[int64, error] {
	return func(yield func(int64, error) bool) {
		if how != "" {
			yield(0, v.Fail(ctx, how))
			return
		}

		for n := int64(1); yield(n, nil); n++ {
			grains.Receive(ctx, time.After(10*time.Millisecond))
		}
	}
}

func (*vault) Ring(ctx context.Context, ear EarRef) error { return ear.Hear(ctx) }

// Rules let everybody but "eve" use the keys that begin with their name. They look at values too.
func Rules() []rules.Rule {
	owner := func(ctx context.Context, r rules.Request[string]) (bool, error) {
		expelled, err := Expelled.On(r).Contains(ctx, r.Principal)
		return r.Principal != "eve" && strings.HasPrefix(r.Key, r.Principal) && !expelled, err
	}

	member := func(_ context.Context, r rules.Request[rules.Single]) (bool, error) { return r.Principal != "eve", nil }
	return []rules.Rule{
		rules.CallWith(GetVault, Vault.Store, owner, func(_ context.Context, _ rules.Request[string], lines []Line) (bool, error) {
			return len(lines) != 1 || lines[0].Item != "forbidden", nil
		}),
		rules.Call(GetVault, Vault.Fail, owner), rules.Call(GetVault, Vault.Ticks, owner), rules.Call(GetVault, Vault.Ring, owner),
		rules.Read(Notes, owner),
		rules.Add(Notes, owner, func(_ context.Context, _ rules.Request[string], note string) (bool, error) {
			return note != "forbidden", nil
		}),
		rules.Group(Book, owner), rules.Write(Seats, member), rules.Publish(Posts, member),
		rules.Read(Seats, func(_ context.Context, r rules.Request[rules.Single]) (bool, error) {
			return r.Principal == "boss", nil
		}),
		rules.Start(Audit, owner), rules.Read(Audit, owner),
	}
}
