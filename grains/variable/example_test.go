package variable_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// Package bank declares a set and a counter for each account:
//
//	var (
//		Journal = variable.By[AccountID](variable.Set[string]("bank.journal"))
//		Sent    = variable.By[AccountID](variable.Counter("bank.sent"))
//	)
func Example() {
	ctx := context.Background()
	s, err := silo.Start(ctx, silo.Config{Grains: bank.Shared(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Stop(ctx)

	journal := bank.Journal.At(s, "alice")
	sent := bank.Sent.At(s, "alice")
	fmt.Println(journal.Add(ctx, "rent", "wine"), journal.Remove(ctx, "rent"), sent.Add(ctx, 2))

	notes, err := journal.All(ctx)
	fmt.Println(slices.Collect(notes), err)
	n, err := sent.Value(ctx)
	fmt.Println(n, err)
	for account, err := range bank.Journal.Keys(ctx, s) {
		fmt.Println(account, err)
	}
	// Output:
	// <nil> <nil> <nil>
	// [wine] <nil>
	// 2 <nil>
	// alice <nil>
}

// A struct of lattices of one's own, which grainc makes a lattice of:
//
//	//crdt:lattice
//	type Card struct {
//		Name   *crdt.Register[string]
//		Phones *crdt.Set[string]
//		Visits *crdt.Counter
//	}
//
//	var Cards = variable.By[AccountID](variable.Of[*Card]("bank.cards"))
func ExampleOf() {
	ctx := context.Background()
	s, err := silo.Start(ctx, silo.Config{Grains: bank.Shared(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Stop(ctx)

	card := bank.Cards.At(s, "alice")
	visit := func(phone string) func(*bank.Card, *crdt.Minter) (*bank.Card, error) {
		return func(c *bank.Card, as *crdt.Minter) (*bank.Card, error) { return c.Visit(as, "Alice", phone), nil }
	}
	fmt.Println(card.Mutate(ctx, visit("555-0100")))
	fmt.Println(card.Mutate(ctx, visit("555-0199"))) // in a transaction, too

	fmt.Println(card.Read(ctx, func(c *bank.Card) {
		name, _ := c.Name.Get()
		fmt.Println(name, slices.Sorted(c.Phones.All()), c.Visits.Value())
	}))
	// Output:
	// <nil>
	// <nil>
	// Alice [555-0100 555-0199] 2
	// <nil>
}

// start starts a silo with the variables of the examples below:
//
//	var (
//		tags  = variable.Set[string]("test.tags")
//		shown = variable.GCounter("test.shown")
//		stock = variable.BoundedCounter("test.stock")
//	)
func start(ctx context.Context) *silo.Silo {
	s, err := silo.Start(ctx, silo.Config{Grains: allKinds(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err)
	}
	return s
}

func ExampleWithSession() {
	ctx := context.Background()
	s := start(ctx)
	defer s.Stop(ctx)

	var session variable.Session
	fmt.Println(tags.On(s).Add(variable.WithSession(ctx, &session), "red"))
	cookie := session.Token()

	// The next request sees that write, at any silo.
	resumed, err := variable.ResumeSession(cookie)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(tags.On(s).Contains(variable.WithSession(ctx, resumed), "red"))
	// Output:
	// <nil>
	// true <nil>
}

func ExampleOnce() {
	ctx := context.Background()
	s := start(ctx)
	defer s.Stop(ctx)

	var once variable.Once
	fmt.Println(shown.On(s).AddOnce(ctx, &once, 1))
	fmt.Println(shown.On(s).AddOnce(ctx, &once, 1)) // as after grains.ErrUnknown
	fmt.Println(shown.On(s).Value(variable.WithLevel(ctx, variable.All)))
	// Output:
	// <nil>
	// <nil>
	// 1 <nil>
}

func ExampleCursor() {
	ctx := context.Background()
	s := start(ctx)
	defer s.Stop(ctx)

	set := tags.On(s)
	var at variable.Cursor
	printNext := func() {
		for change, err := range set.Watch(ctx, &at) {
			fmt.Printf("%+v %v\n", change, err)
			break
		}
	}

	printNext() // the present value
	fmt.Println(set.Add(ctx, "red"), set.Remove(ctx, "red"))
	printNext()
	printNext()
	// Output:
	// {Added:[] Removed:[]} <nil>
	// <nil> <nil>
	// {Added:[red] Removed:[]} <nil>
	// {Added:[] Removed:[red]} <nil>
}

func ExampleAwaitAny() {
	ctx := context.Background()
	s := start(ctx)
	defer s.Stop(ctx)

	soldOut := stock.On(s).Reaches(variable.AtLeast(10))
	shownEnough := shown.On(s).Reaches(variable.AtLeast(500))
	fmt.Println(shown.On(s).Add(ctx, 501))
	fmt.Println(variable.AwaitAny(ctx, soldOut, shownEnough))
	// Output:
	// <nil>
	// 1 <nil>
}
