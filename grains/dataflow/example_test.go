package dataflow_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// What each user likes, how many like each wine, and how many likes each user has given.
var (
	Favorites = variable.By[string](variable.Set[string]("favorites"))
	Likes     = flow.CountBy("likes", flow.Each(Favorites), func(e flow.Entry[string, string]) string { return e.Value })
	Given     = variable.By[string](variable.Register[int64]("given"))

	count = dataflow.ForEach("count", Favorites, func(ctx context.Context, t *dataflow.Turn, user string) error {
		n, err := Favorites.At(t, user).Len(ctx) // run again when that changes
		if err != nil {
			return err
		}
		return Given.At(t, user).Set(ctx, int64(n))
	})
)

// kinds is what grainc writes as the function Grains.
func kinds() []grains.Kind {
	text := wire.StringCodec[string]()
	number := wire.IntCodec[int64]()
	return []grains.Kind{
		variable.SetKindBy(Favorites, text), variable.RegisterKindBy(Given, number),
		wire.NewNode(Likes, flow.EntryCodec(text, number), 1), count.Kind(),
	}
}

func start(ctx context.Context, more ...grains.Kind) (*silo.Silo, error) {
	return silo.Start(ctx, silo.Config{Grains: append(kinds(), more...), Logger: slog.New(slog.DiscardHandler)})
}

// A view follows the variables that it is computed from.
func ExampleView_Watch() {
	ctx := context.Background()
	s, err := start(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Stop(ctx)

	_ = Favorites.At(s, "alice").Add(ctx, "barolo")
	_ = Favorites.At(s, "bob").Add(ctx, "barolo")

	for change, err := range dataflow.On(s, Likes).Watch(ctx) {
		if err != nil {
			fmt.Println(err)
			return
		}

		for _, e := range change.Born {
			if e.Value == 2 {
				fmt.Println(e.Key, "is liked by", e.Value)
				return
			}
		}
	}
	// Output: barolo is liked by 2
}

// A process writes variables, again whenever what it read has changed.
func ExampleForEach() {
	ctx := context.Background()
	s, err := start(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Stop(ctx)

	_ = Favorites.At(s, "alice").Add(ctx, "barolo", "syrah")
	for range dataflow.On(s, flow.Each(Given)).Watch(ctx) {
		if n, _, err := Given.At(s, "alice").Value(ctx); err != nil || n == 2 {
			fmt.Println("alice has given", n, "likes", err)
			return
		}
	}
	// Output: alice has given 2 likes <nil>
}

// An advertisement is withdrawn when it has been shown often enough.
func ExampleInvariant() {
	shown := variable.By[string](variable.GCounter("shown"))
	withdrawn := variable.GSet[string]("withdrawn")
	withdraw := dataflow.Invariant("withdraw", shown, variable.AtLeast(3), func(ctx context.Context, c grains.Caller, ad string) error {
		fmt.Println("crossing", dataflow.CrossingOf(ctx).ID)
		return withdrawn.On(c).Add(ctx, ad)
	})

	ctx := context.Background()
	s, err := start(ctx, variable.GCounterKindBy(shown), variable.GSetKind(withdrawn, wire.StringCodec[string]()), withdraw.Kind())
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Stop(ctx)

	for range 5 {
		_ = shown.At(s, "barolo").Add(ctx, 1)
	}

	_ = withdrawn.On(s).Holds("barolo").Await(ctx)
	// Output: crossing withdraw/barolo/1
}

// The output of an operator is kept in a variable.
func ExampleBind() {
	wines := flow.Map("wines", flow.Each(Favorites), func(e flow.Entry[string, string]) string { return e.Value })
	menu := variable.Set[string]("menu")
	text := wire.StringCodec[string]()
	keep := dataflow.Bind("keep", wines, menu)
	ctx := context.Background()
	s, err := start(ctx, wire.NewNode(wines, text, 1), variable.SetKind(menu, text), keep.Kind())
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Stop(ctx)

	_ = Favorites.At(s, "alice").Add(ctx, "barolo")
	for change, err := range menu.On(s).Watch(ctx, nil) {
		if err != nil || len(change.Added) > 0 {
			fmt.Println(change.Added, err)
			return
		}
	}
	// Output: [barolo] <nil>
}

// The wines of one initial, two on a page.
func ExampleGroup_Page() {
	menu := variable.Set[string]("menu")
	text := wire.StringCodec[string]()
	sorted := flow.OrderBy("sorted", flow.From(menu), func(wine string) string { return wine[:1] }, strings.Compare)
	ctx := context.Background()
	s, err := start(ctx, variable.SetKind(menu, text), wire.NewNode(sorted, flow.EntryCodec(text, text), 1))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Stop(ctx)

	_ = menu.On(s).Add(ctx, "brunello", "syrah", "barolo", "barbera")
	for change := range dataflow.On(s, sorted).Watch(ctx) { // the operator is a moment behind the write
		if len(change.Born) > 0 {
			break
		}
	}

	first, _ := dataflow.In(s, sorted, "b").Page(ctx, "", 2)
	second, _ := dataflow.In(s, sorted, "b").Page(ctx, first.Next, 2)
	fmt.Println(first.Items, second.Items, "of", first.Total)
	// Output: [barbera barolo] [brunello] of 3
}
