// Command handles measures variables and operators that hold structs. It prints one figure on each line, after its name and a
// tab. It builds in every release from 811117a on, with the code that was generated then.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"log/slog"
	"runtime"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Item is the element.
type Item struct {
	Owner, Title string
	Cents        int64
}

// The variables, and five operators behind the set.
var (
	Items = variable.Set[Item]("items")
	Named = variable.Map[string, Item]("named")

	priced  = flow.Filter("priced", flow.From(Items), func(i Item) bool { return i.Cents > 0 })
	taxed   = flow.Map("taxed", priced, func(i Item) Item { return Item{i.Owner, i.Title, i.Cents * 6 / 5} })
	dearest = flow.TopBy("dearest", taxed, func(i Item) string { return i.Owner }, 1000, func(a, b Item) int { return cmp.Compare(a.Cents, b.Cents) })
	sums    = flow.SumBy("sums", dearest, func(e flow.Entry[string, Item]) string { return e.Key }, func(e flow.Entry[string, Item]) int64 { return e.Value.Cents })
	Classes = flow.CountBy("classes", sums, func(e flow.Entry[string, int64]) int64 { return e.Value / 1000 })
)

const elements = 10_000

func item(i int) Item {
	return Item{"owner " + strconv.Itoa(i%100), "a thing with number " + strconv.Itoa(i), int64(100 + i)}
}

func main() {
	items, names := make([]Item, elements), make([]string, elements)
	for i := range items {
		items[i], names[i] = item(i), "key "+strconv.Itoa(i)
	}
	measureVariables(items, names)
	graph, codec := compileGraph()
	measureNetwork(graph, codec, items)
	measureOperators(graph, codec, items)
}

func measureVariables(items []Item, names []string) {
	ctx := context.Background()
	kinds := Shared()[:0:0]
	for _, k := range Shared() {
		if k.Variable() != nil {
			kinds = append(kinds, k)
		}
	}
	s := must(silo.Start(ctx, silo.Config{Grains: kinds, Logger: slog.New(slog.DiscardHandler)}))
	defer s.Stop(ctx)
	set, named := Items.On(s), Named.On(s)
	timed("Set.Add", 1, func(i int) { check(set.Add(ctx, items[i])) })
	timed("Map.Set", 1, func(i int) { check(named.Set(ctx, names[i], items[i])) })
	timed("Set.Contains", 20, func(i int) { expect(must(set.Contains(ctx, items[i]))) })
	timed("Map.Get", 20, func(i int) {
		got, _, err := named.Get(ctx, names[i])
		expect(err == nil && got == items[i])
	})
	timed("Set.All", 20, func(i int) {
		if i == 0 { // so the figure is for each element
			n := 0
			for range must(set.All(ctx)) {
				n++
			}
			expect(n == elements)
		}
	})
	for _, k := range kinds {
		var state []byte
		check(wire.Of(s).Read(ctx, wire.NewID(k.Name(), ""), func(o wire.Object) { state = o.State() }))
		held("bytes in "+k.Name(), func() any {
			replica := k.Variable().Lattice.New()
			must(replica.Join(state))
			return replica
		})
	}
}

func compileGraph() (_ *flow.Graph, codec wire.Codec[Item]) {
	var bound []flow.Bound
	for _, k := range Shared() {
		if k.Name() == "priced" {
			codec, _ = wire.NodeCodec[Item](k)
		}
		if k.Node() != nil {
			bound = append(bound, k.Node().Bound)
		} else if k.Name() == "items" {
			bound = append(bound, k.Variable().Source.Bound)
		}
	}
	return must(flow.Compile(bound)), codec
}

// measureNetwork removes each element of the set and adds it again. Each delta passes the variable's feed and the whole graph.
func measureNetwork(graph *flow.Graph, codec wire.Codec[Item], items []Item) {
	set, minter := crdt.NewSet[Item](), &crdt.Minter{Actor: 1}
	first := set.Add(minter, items...).Append(nil, codec)
	var deltas [][]byte
	for _, it := range items {
		deltas = append(deltas, set.Remove(it).Append(nil, codec), set.Add(minter, it).Append(nil, codec))
	}
	feed, network, number := variable.SetKind(Items, codec).Variable().NewFeed(), must(graph.NewNetwork()), uint64(0)
	push := func(delta []byte) {
		number++
		check(network.Push("items", number, must(feed.Join("", delta))))
		must(network.Run())
	}
	push(first)
	next := 0
	timed("a change through five operators", 2, func(int) {
		push(deltas[next])
		next++
	})
}

// measureOperators gives the same changes to the operators by hand, as batches.
func measureOperators(graph *flow.Graph, codec wire.Codec[Item], items []Item) {
	var operators []*flow.Operator
	push := func(batch []byte) {
		for _, o := range operators {
			batch = must(o.Apply(0, batch))
		}
	}
	var born, died [elements][]byte
	for i, it := range items {
		born[i] = flow.AppendBatch(nil, []flow.Weighted[Item]{{Elem: it, Weight: +1}}, codec)
		died[i] = flow.AppendBatch(nil, []flow.Weighted[Item]{{Elem: it, Weight: -1}}, codec)
	}
	held("bytes in five operators", func() any {
		for _, name := range []string{"priced", "taxed", "dearest", "sums", "classes"} {
			operators = append(operators, must(graph.New(name)))
		}
		for _, batch := range born {
			push(batch)
		}
		return operators
	})
	next := 0
	timed("five bare operators", 4, func(int) {
		if i := next / 2 % elements; next%2 == 0 {
			push(died[i])
		} else {
			push(born[i])
		}
		next++
	})
}

// timed prints the nanoseconds of a call of f, which gets each index in each round.
func timed(name string, rounds int, f func(i int)) {
	runtime.GC()
	began := time.Now()
	for range rounds {
		for i := range elements {
			f(i)
		}
	}
	fmt.Printf("%s\t%f\n", name, float64(time.Since(began))/float64(rounds*elements))
}

// held prints the bytes for each element that the result of build holds.
func held(name string, build func() any) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // pools are empty after two
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	before := heap()
	built := build()
	fmt.Printf("%s\t%f\n", name, (heap()-before)/elements)
	runtime.KeepAlive(built)
	runtime.KeepAlive(build)
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func expect(right bool) {
	if !right {
		log.Fatal("a read has a wrong result")
	}
}
