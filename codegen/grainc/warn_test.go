package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// warnings holds packages with what grainc takes for mistakes.
var warnings = []refusal{
	{name: "ignoredtimeouts", source: `import "github.com/martinelli-go/martinelli/txn"
func pay(context.Context, grains.Caller, *string) error { return nil }
func note(context.Context, grains.Caller, *string, int) error { return nil }
var G = txn.Signal[int]("g")
var payStep, wait = txn.Call(pay, nil), txn.Await(G, note, nil)
var A = txn.Saga("a", txn.Call(pay, nil).Pivot(), txn.Await(G, note, nil).Timeout(1))
var B = txn.Saga("b", payStep.Pivot(), wait.Timeout(2))
var C = txn.Saga("c", payStep.Pivot(), wait.Timeout(3).Else(func(*string, error) {}))
var D = txn.Saga("d", payStep.Pivot(), wait.PauseOnFailure().Timeout(4))
var E = txn.Saga("e", payStep.Pivot(), wait.Timeout(5).Timeout(0))
var F = txn.Saga("f", wait.Timeout(6), payStep.Pivot())
var H = txn.Saga("h", wait.Timeout(7).Pivot(), payStep.Timeout(8))`,
		want: []string{
			"9:83: warning: this Timeout is ignored, because a run cannot fail after its pivot, so the Await waits without limit: " +
				"add .Else(…) to go on without the signal, or .PauseOnFailure()",
			"10:53: warning: this Timeout is ignored",
		}},
	{name: "childtimeouts", source: `import "github.com/martinelli-go/martinelli/txn"
func pay(context.Context, grains.Caller, *string) error { return nil }
func next(*string, int) (string, bool) { return "", false }
var Child = txn.Saga("child", txn.Call(pay, nil).Timeout(1)).Timeout(2)
var A = txn.Saga("a", txn.Children(Child, 1, next, nil).Timeout(3))
var B = txn.Saga("b", txn.Children(Child, 1, next, nil)).Timeout(4)`,
		want: []string{"8:65: warning: this Timeout does not limit the children, only each transaction that starts and collects them: " +
			"to limit each child, put .Timeout(…) on the child's saga"}},
	{name: "foreignrounds", source: `import "github.com/martinelli-go/martinelli/txn"
var G, H = txn.Signal[int]("g"), txn.Signal[int]("h")
func note(context.Context, grains.Caller, *int, int) error { return nil }
func round(ctx context.Context) int { return H.Round(ctx) }
func askG(ctx context.Context, _ grains.Caller, n *int) error { *n = G.Round(ctx); return nil }
func askH(ctx context.Context, _ grains.Caller, n *int) error { *n = round(ctx); return nil }
func waitForG() txn.StepOf[int] { return txn.Await(G, note, nil) }
var A = txn.Saga("a", txn.Call(askG, askH), txn.Await(G, note, nil))
var B = txn.Saga("b", txn.Call(askH, nil), txn.Await(H, note, nil))
var C = txn.Saga("c", txn.Call(askG, nil), waitForG())`,
		want: []string{"7:46: warning: this Round means nothing in the saga a, which never awaits the signal h: call it in a step of the saga that does"}},
	{name: "contexts", source: `import "github.com/martinelli-go/martinelli/txn"
type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type holder struct { ctx context.Context }
type key struct{}
var root = context.Background()
func all(outer context.Context, c grains.Caller, h holder) error {
	later := func(ctx context.Context) error { return GetX(c, "f").F(outer) }
	return txn.Atomic(outer, c, func(ctx context.Context) error {
		_ = GetX(c, "a").F(outer)
		_ = GetX(c, "b").F(h.ctx)
		_ = GetX(c, "c").F(root)
		_ = GetX(c, "d").F(context.Background())
		inner, cancel := context.WithCancel(context.WithValue((outer), key{}, 1))
		defer cancel()
		_ = GetX(c, "e").F(inner)
		_ = GetX(c, "e").F(ctx)
		func(ctx context.Context) { _ = GetX(c, "g").F(ctx) }(ctx)
		_, err := txn.AtomicValue(ctx, c, func(context.Context) (int, error) { return 1, GetX(c, "h").F(ctx) })
		_ = err
		return txn.Atomic(ctx, c, later)
	})
}`, want: []string{
		"10:67: warning: outer comes from outside of the atomic block of txn.Atomic in which it is passed on, " +
			"so the call that receives it is not part of the transaction: pass ctx, which the atomic block receives",
		"warning: outer comes from", "warning: h.ctx comes from", "warning: root comes from", "warning: context.Background() comes from",
		"16:58: warning: outer comes from",
		"warning: ctx comes from outside of the atomic block of txn.AtomicValue in which it is passed on, " +
			"so the call that receives it is not part of the transaction: give the parameter of the atomic block a name, and pass that",
	}},
	{name: "readonlywrites", source: `import "github.com/martinelli-go/martinelli/grains/variable"
import "github.com/martinelli-go/martinelli/txn"
type X interface { grains.Keyed[string]
	//grain:readonly
	Peek(ctx context.Context) error
	//grain:readonly
	Look(ctx context.Context) (int, error)
	Put(ctx context.Context) error
}
var Likes = variable.By[string](variable.Set[string]("likes"))
var Visits = variable.List[string]("visits")
type x struct { grains.Implements[X]; n txn.State[int]; s grains.State[int] }
func (g *x) Peek(ctx context.Context) error {
	if err := g.s.Save(ctx); err != nil { return err }
	if err := Likes.At(g, "a").Add(ctx, "b"); err != nil { return err }
	if err := Visits.On(g).Append(ctx, "b"); err != nil { return err }
	return txn.Atomic(ctx, g, func(ctx context.Context) error {
		return g.n.Update(ctx, func(n *int) error { *n++; return nil })
	})
}
func (g *x) Look(ctx context.Context) (int, error) {
	if _, err := Likes.At(g, "a").Len(ctx); err != nil { return 0, err }
	return txn.AtomicValue(ctx, g, g.n.Read)
}
func (g *x) Put(ctx context.Context) error {
	return txn.Atomic(ctx, g, func(ctx context.Context) error {
		return g.n.Update(ctx, func(n *int) error { *n++; return nil })
	})
}`, want: []string{
		"warning: X.Peek is //grain:readonly and calls g.s.Save, which fails with txn.ErrReadOnly: take the directive off, or only read",
		"warning: X.Peek is //grain:readonly and writes Likes.At(g, \"a\"), again if its reply is lost: take the directive off, or only read",
		"warning: X.Peek is //grain:readonly and writes Visits.On(g), again if its reply is lost",
		"warning: X.Peek is //grain:readonly and updates g.n, which fails with txn.ErrReadOnly: take the directive off, or only read",
	}},
	{name: "goroutines", source: `import "sync"
import "time"
import "golang.org/x/sync/errgroup"
import "github.com/martinelli-go/martinelli/txn"
type X interface { grains.Keyed[string]
	//grain:reentrant
	Warned(ctx context.Context) error
	//grain:reentrant
	Quiet(ctx context.Context) error
	Plain(ctx context.Context) error
	//grain:oneway
	Poke(ctx context.Context) error
}
type x struct { grains.Implements[X] }
func (g *x) Warned(ctx context.Context) error {
	other := GetX(g, "a")
	var all sync.WaitGroup
	go other.Plain(ctx)
	all.Go(func() { _ = other.Plain(ctx) })
	group, inner := errgroup.WithContext(ctx)
	group.Go(func() error { return g.call(inner) })
	later := func() { grains.Receive(context.WithoutCancel(ctx), time.After(1)) }
	go later()
	spawn(func() { _ = other.Plain(ctx) })
	return g.fanOut(ctx, 3)
}
func spawn(f func()) { go f() }
func (g *x) call(ctx context.Context) error { return GetX(g, "b").Plain(ctx) }
func (g *x) fanOut(ctx context.Context, n int) error {
	go func(own context.Context) { _ = g.call(own) }(ctx)
	return g.fanOut(ctx, n-1)
}
func (g *x) tick(ctx context.Context) error { go g.call(ctx); return nil }
func (g *x) tock(ctx context.Context) error { go g.call(ctx); return nil }
func (g *x) OnActivate(context.Context) error {
	_, _ = grains.Every(g, time.Second, g.tick, grains.ReadOnly|grains.Reentrant)
	_, _ = grains.After(g, time.Second, g.tock, grains.ReadOnly)
	return nil
}
func (g *x) Quiet(ctx context.Context) error {
	go g.call(context.Background())
	go func() { <-ctx.Done(); _ = context.Cause(ctx) }()
	go GetX(g, "a").Poke(ctx)
	go func() { ctx := context.Background(); _ = g.call(ctx) }()
	_ = g.call(ctx)
	_ = grains.Parallel(ctx, g.call, func(context.Context) error { return g.call(ctx) })
	return txn.Atomic(ctx, g, func(ctx context.Context) error { return g.Plain(ctx) })
}
func (g *x) Plain(ctx context.Context) error { go g.call(ctx); return nil }
func (g *x) Poke(context.Context) error { return nil }`, want: []string{
		"21:2: warning: this goroutine makes a call with the context of the reentrant method X.Warned, so other calls of the grain can run while " +
			"the code that has started it is still running: make the calls with grains.Parallel, which gives up the turn once",
		"22:2: warning: this goroutine", "24:2: warning: this goroutine", "26:2: warning: this goroutine", "30:24: warning: this goroutine",
		"33:2: warning: this goroutine", "36:47: warning: this goroutine makes a call with the context of the callback of a reentrant timer",
	}},
	{name: "parallelfields", source: `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type x struct { grains.Implements[X]; a, b, c, d, copied int }
func (g *x) count(context.Context) error { g.c++; return nil }
func (g *x) F(ctx context.Context) error {
	copied := g.copied
	calls := make([]func(context.Context) error, 1)
	calls[0] = func(context.Context) error { g.a = copied; return nil }
	calls = append(calls, func(ctx context.Context) error { g.b++; return g.count(ctx) })
	_ = grains.Parallel(ctx, func(ctx context.Context) error { return GetX(g, g.Key()).F(ctx) }, func(context.Context) error { g.d++; return nil })
	return grains.Parallel(ctx, calls...)
}`, want: []string{
		"warning: a function of grains.Parallel uses the field g.a, which other code of the grain may use at the same time: " +
			"copy what the function needs before grains.Parallel, and change the field afterwards",
		"uses the field g.b", "uses the field g.c", "uses the field g.d",
	}},
	{name: "merged", source: `import "github.com/martinelli-go/martinelli/crdt/flow"
import "github.com/martinelli-go/martinelli/grains/variable"
var Set = variable.Set[int]("set")
var List = variable.List[int]("list")
func same(n int) int { return n }
func odd(n int) bool { return n%2 == 1 }
func add(a, b int) int { return a + b }
func first(p flow.Pair[int, int]) int { return p.A }
var halves = flow.Map("halves", flow.From(Set), func(n int) int { return n / 2 })
var some = flow.Filter("some", halves, odd)
var both = flow.Union("both", flow.From(Set), flow.From(List))
var unique = flow.Distinct("unique", halves)
var pairs = flow.Join("pairs", flow.From(Set), same, some, same)
var meant = flow.Join("meant", flow.From(Set), same, flow.Once(some), same)
var firsts = flow.Map("firsts", pairs, first)
var A = flow.SumBy("a", some, same, same)
var B = flow.CountBy("b", both, same)
var C = flow.AverageBy("c", flow.From(List), same, same)
var D = flow.FoldBy("d", halves, same, same, add)
var E = flow.CountBy("e", flow.All(firsts), same)
var F = flow.SumBy("f", flow.All(some), same, same)
var G = flow.SumBy("g", flow.Once(some), same, same)
var H = flow.SumBy("h", unique, same, same)
var I = flow.SumBy("i", flow.From(Set), same, same)
var J = flow.CountBy("j", flow.All(flow.From(List)), same)
var K = flow.CountBy("k", meant, first)`, want: []string{
		"warning: the SumBy A counts equal elements once, and the Map halves may give it equal ones: " +
			"write flow.All(some) to count every contribution, or flow.Once(some) if once is meant",
		"warning: the CountBy B counts equal elements once, and the Union both may",
		"warning: the AverageBy C counts equal elements once, and the list List may",
		"warning: the FoldBy D counts equal elements once, and the Map halves may give it equal ones: if each is to count in D, " +
			"keep an id in the elements; then write flow.Once(halves) in D",
		"warning: the Join pairs counts equal elements once, and the Map halves may give it equal ones: if each is to count in E, " +
			"keep an id in the elements; then write flow.Once(some) in pairs",
	}},
	{name: "newpointers", source: `import "time"
import "github.com/martinelli-go/martinelli/crdt/flow"
import "github.com/martinelli-go/martinelli/grains/variable"
type Sale struct { Shop string; Days [2]int }
type Key struct { Day *int }
var Sales = variable.Set[Sale]("sales")
func shop(s Sale) *string { return &s.Shop }
func (s *Sale) day() *int { return &s.Days[0] }
func day(s Sale) Key { return Key{s.day()} }
func to[T any](v T) *T { return &v }
func helped(s Sale) *string { return to(s.Shop) }
func copied(s Sale) *Sale { return &Sale{Shop: s.Shop} }
func zone(s Sale) *time.Location { return time.Unix(int64(*s.day()), 0).UTC().Location() }
func name(s Sale) string { return *shop(s) }
var A = flow.Join("a", flow.From(Sales), shop, flow.From(Sales), shop)
var B = flow.Join("b", flow.From(Sales), func(Sale) Key { return Key{} }, flow.From(Sales), day)
var C = flow.Join("c", flow.From(Sales), helped, flow.From(Sales), helped)
var D = flow.Join("d", flow.From(Sales), copied, flow.From(Sales), copied)
var E = flow.CountTogether("e", flow.From(Sales), func(s Sale) *string { return new(s.Shop) }, name, func(a, b string) int { return 0 })
var F = flow.Join("f", flow.From(Sales), zone, flow.From(Sales), zone)
var G = flow.Join("g", flow.From(Sales), name, flow.From(Sales), name)`, want: []string{
		"warning: a key of A (*string) contains &s.Shop, which has a new address in each call, so no two keys would match: use the value that it points to",
		"warning: a key of B (Key) contains &s.Days[0]", "warning: a key of C (*string) contains to(s.Shop)",
		"warning: a key of D (*Sale) contains &Sale{", "warning: a key of E (*string) contains new(s.Shop)",
	}},
	{name: "constrainedmigration", source: importVariable + `var A = variable.Register[string]("a")
var B = variable.Register[bool]("b")
//grain:migrate
func isSet(uint) bool { return false }`, want: []string{
		"warning: A is declared in builds that lack its migration named (//go:build !js), so they would not compile: " +
			"every silo and device must convert its values, so move named and its types into the file of A",
		"warning: B is declared in builds that lack its migration count (//go:build !js)",
	}},
	{name: "misplacedall", source: `import "github.com/martinelli-go/martinelli/crdt/flow"
import "github.com/martinelli-go/martinelli/grains/variable"
var Set = variable.Set[int]("set")
var A = flow.Distinct("a", flow.All(flow.From(Set)))
var B = flow.All(A)`, want: []string{
		"flow.Distinct cannot take flow.All: write it at the input of a CountBy, SumBy or AverageBy",
		"flow.All declares no node: remove B, and write the call where an operator takes its input",
	}},
	{name: "keyinconstructor", source: `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X]; name string; later func() string }
func newA() *a { g := &a{}; g.name = g.Key(); g.later = func() string { return g.Key() }; return g }
func (g *a) F(context.Context) error { g.name = g.Key(); return nil }`, want: []string{
		"warning: Key returns the zero value in the constructor newA: use it in OnActivate",
	}},
	{name: "exportedconstructor", source: `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func NewA(n int) (*a, error) { return nil, nil }
func (*a) F(context.Context) error { return nil }
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
type b struct { grains.Implements[Y] }
func newB() *b { return NewB(1) }
func NewB(int) *b { return nil }
func (*b) F(context.Context) error { return nil }
type c struct{}
func NewC() *c { return nil }`, want: []string{
		"warning: NewA is not called for grains: they are made by new(a), since there is no newA; call it newA, or write that",
	}},
}

// A warning stops nothing, unless it is asked to.
func TestWarnings(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	write(t, `package x

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

type X interface {
	grains.Keyed[string]
	F(ctx context.Context) error
}

func buy(outer context.Context, c grains.Caller) error {
	return txn.Atomic(outer, c, func(ctx context.Context) error { return GetX(c, "a").F(outer) })
}
`, dir, "x.go")
	const warning = "x.go:16:86: warning: outer comes from outside of the atomic block of txn.Atomic"
	code, _, errs := command(t, dir, "-strict")
	require.Equal(t, 1, code)
	require.Contains(t, errs, warning)
	require.NoFileExists(t, dir+"/grain_gen.go")
	code, _, errs = command(t, dir)
	require.Zero(t, code)
	require.Contains(t, errs, warning)
	code, _, errs = command(t, dir, "-check")
	require.Zero(t, code)
	require.Contains(t, errs, warning)
}

// A package that release 0.5 accepted with -strict is still accepted, until it adopts location transparency.
func TestGoroutinesFailStrictOnlyWithLocationTransparency(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	write(t, `package x

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
)

//grain:reentrant
type X interface {
	grains.Keyed[string]
	F(ctx context.Context) error
}

type x struct{ grains.Implements[X] }

func (g *x) F(ctx context.Context) error {
	go GetX(g, "a").F(ctx)
	return nil
}
`, dir, "x.go")
	const warning = "x.go:18:2: warning: this goroutine makes a call"

	code, _, errs := command(t, dir, "-strict")
	require.Equal(t, 1, code)
	require.Contains(t, errs, warning)

	write(t, "interface X\n\tkey string\n\t1 F ()\n", dir, "grain_gen.lock")
	code, _, errs = command(t, dir, "-strict")
	require.Zero(t, code, errs)
	require.Contains(t, errs, warning)
}

// changes holds packages that differ from their lock files.
var changes = []refusal{
	{name: "changes", source: `import "github.com/martinelli-go/martinelli/txn"
import "errors"
type X interface { grains.Keyed[string]
	F(ctx context.Context, s S) (int, error)
	//grain:was Gone
	G(ctx context.Context) error
}
type S struct { A string }
type a struct { grains.Implements[X]; s txn.State[string] }
func (*a) F(context.Context, S) (int, error) { return 0, nil }
func (*a) G(context.Context) error { return nil }
var ErrBad = errors.New("bad")`,
		want: []string{
			"method X.F was (S) and is now (S) int, so what was sent or stored before could not be read: " +
				"leave it as it was and add a method under another name, say F2 (or, if nothing ever was, delete its line in grain_gen.lock)",
			"method X.G: //grain:was Gone, but grain_gen.lock has no Gone there: correct the old name, or remove the comment",
			"field S.A was int and is now string", "state a.s was int and is now string", "error ErrBad was struct and is now variable",
		}},
	{name: "renames", source: `import "errors"
type X interface { grains.Keyed[string]
	//grain:was B
	A(ctx context.Context) error
	//grain:was A
	B(ctx context.Context) error
}
type Y interface { grains.Keyed[string]
	A(ctx context.Context) error
	//grain:was A
	B(ctx context.Context) error
}
type V interface { grains.Keyed[string]
	//grain:was A
	B(ctx context.Context) error
}
//grain:was Gone
type Z interface { grains.Keyed[string]
	F(ctx context.Context, s S) error
}
//grain:was T
type S struct {
	//grain:was B
	C int
	//grain:was B
	D int
}
//grain:was ErrOld
var ErrA = errors.New("a")
var ErrOld = errors.New("old")`,
		want: []string{
			"method X.A: the //grain:was of A and B form a cycle, which reads the same before and after: " +
				"give one of them a third name, run grainc, and rename it once more",
			"method X.B: the //grain:was of B and A form a cycle",
			"method Y.B: //grain:was A, but A is still there, and a number has one name: remove the comment; or, " +
				"if this A is something new, leave it out, run grainc, and add it then",
			"method V.B: //grain:was A, but grain_gen.lock has both: if the comment is done with, remove it; if this is A, " +
				"and the old B is gone, remove that first, without renaming, run grainc, and rename then",
			"interface Z: //grain:was Gone, but grain_gen.lock has no Gone there",
			"field S.D: //grain:was B, as above C, and a number has one name: remove the comment from one of them",
			"error ErrA: //grain:was ErrOld, but ErrOld is still there",
		}},
	{name: "jsonname", source: `type X interface { grains.Keyed[string]; F(ctx context.Context, s S) error }
type S struct { A int "json:\"b\""; C int "json:\"d\"" }`,
		want: []string{`warning: field A of struct S was "a" in JSON and is now "b"`}},
	{name: "places", source: `type X interface { grains.Keyed[string]; F(ctx context.Context, to, from int) error; G(ctx context.Context, a, b int) error }`,
		want: []string{
			"warning: parameters of method F of interface X have changed places",
			"warning: parameters a and b of method G of interface X both have new names",
		}},
	{name: "keys", source: `type X interface { grains.Keyed[int64]; F(ctx context.Context) error }`,
		want: []string{"the key of X was string and is now int64, so neither callers nor what is stored would find its grains: " +
			"keep the key, and declare another interface for grains with the new one (or, if there never were any, " +
			"delete the section of X in grain_gen.lock)"}},
	{name: "placement", source: `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:place local
type x struct { grains.Implements[X] }
func (*x) F(context.Context) error { return nil }`,
		want: []string{"were placed by a hash and are now placed by their first call"}},
	{name: "regroups", source: `type K struct { Tenant, User string }
type X interface { grains.Keyed[K]; F(ctx context.Context) error }
//grain:group User
type x struct { grains.Implements[X] }
func (*x) F(context.Context) error { return nil }`,
		want: []string{"were placed in groups by field 1 of their key and are now placed in groups by field 2 of their key"}},
	{name: "renamedtypes", source: `type X interface { grains.Keyed[string]; F(ctx context.Context, y Z, a New) (Two, error) }
type Z interface { grains.Keyed[string]; G(ctx context.Context) error }
type New struct { A int; Next []New }
type Two struct { A, B int }`,
		want: []string{"method X.F was (&Y, Old) One and is now (&Z, New) Two, so what was sent or stored before could not be read: " +
			"leave it as it was and add a method under another name, say F2"}},
	{name: "renamedtype", source: `type X interface { grains.Keyed[string]; F(ctx context.Context, y Z, a *New) error }
type Z interface { grains.Keyed[string]; G(ctx context.Context) error }
type New struct { A int; Next []New }`,
		want: []string{"method X.F was (&Y, *Old) and is now (&Z, *New), so what was sent or stored before could not be read: " +
			"if New is what was called Old, write //grain:was Old directly above it, if Z is what was called Y, " +
			"write //grain:was Y directly above it; else leave it as it was and add a method under another name, say F2"}},
	{name: "renamedinterface", source: `//grain:was Y
type X interface { grains.Keyed[string]; F(ctx context.Context, x X) error }`,
		want: []string{"warning: grains of X were of the kind x.Y and are now of the kind x.X, so builds that run would call other grains: " +
			"write //grain:kind x.Y above the interface"}},
}

// lockFiles are those of some of the packages.
var lockFiles = map[string]string{
	"renames": "errors\n\t1 ErrOld variable\n\ninterface X\n\t1 A ()\n\t2 B ()\n\ninterface Y\n\t1 A ()\n\ninterface V\n\t1 A ()\n\t2 B " +
		"()\n\nstruct S\n\t1 B int\n",
	"jsonname":  "struct S\n\t1 A int\n",
	"places":    "interface X\n\tkey string\n\t1 F (int, int) // json from to\n\t2 G (int, int) // json from to\n",
	"placement": "interface X\n\tkey string\n\t1 F ()\n",
	"regroups":  "group x.X\n\t1 field 1\n",
	"sagasteps": "saga a\n\t1 data string\n\t2 version1 (call pay)\n\nsaga b\n\t1 data string\n\t2 version1 (call pay)\n\nsaga c\n\t1 data " +
		"string\n\t2 version1 (call pay)\n\nsaga d\n\t1 data int\n\t2 version1 (call pay)\n\nsaga h\n\t1 data string\n\t2 version1 (call " +
		"charge, step ship)\n\nsignal g\n\t1 value string\n",
	"sagaloops": "saga added\n\t1 data string\n\t2 version1 (call pay)\nsaga removed\n\t1 data string\n\t2 version1 (call pay, " +
		"back to pay)\nsaga retargeted\n\t1 data string\n\t2 version1 (call pay, step ship, back to pay)\n" +
		"saga extended\n\t1 data string\n\t2 version1 (call pay)\nsaga reduced\n\t1 data string\n\t2 version1 (call pay, " +
		"back to pay)\nsaga raised\n\t1 data string\n\t2 version1 (call pay, back to pay)\n",
	"sagachildren": "saga a\n\t1 data string\n\t2 version1 (children old)\nsaga b\n\t1 data string\n\t2 version1 (children old)\n",
	"keys":         "interface X\n\tkey string\n\t1 F ()\n",
	"renamedtypes": "interface X\n\tkey string\n\t1 F (&Y, Old) One\n\ninterface Y\n\t1 G ()\n\nstruct Old\n\t1 A int\n\t2 Next " +
		"[]Old\n\nstruct One\n\t1 A int\n\t2 B int\n\nstruct Other\n\t1 A int\n\t2 B int\n",
	"renamedtype":      "interface X\n\tkey string\n\t1 F (&Y, *Old)\n\ninterface Y\n\t1 G ()\n\nstruct Old\n\t1 A int\n\t2 Next []Old\n",
	"renamedinterface": "interface Y\n\tkey string\n\t1 F (&Y)\n",
	"latticegone":      "lattice L\n\t2 A Counter\n\t3 B Counter\n",
	"changes":          "errors\n\t1 ErrBad struct\n\ninterface X\n\t1 F (S)\n\nstate x.X\n\t1 s int\n\nstruct S\n\t1 A int\n",
}
