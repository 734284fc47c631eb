package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	importTxn      = `import "github.com/martinelli-go/martinelli/txn"` + "\n"
	importVariable = `import "github.com/martinelli-go/martinelli/grains/variable"` + "\n"
	importStream   = `import "github.com/martinelli-go/martinelli/grains/stream"` + "\n"
	grainX         = "type X interface { grains.Keyed[string] }\n"
)

// storedChanges are changes that would misread or orphan what is stored. Their lock files are in otherFiles.
var storedChanges = []refusal{
	{"allgone", `var _ = 0`, []string{
		"variable v is gone, so its stored values would not be read", "stream s is gone", "process p is gone", "saga a is gone", "signal g is gone",
		"kind x.X is gone", "kind x.Y is gone",
	}},
	{"storeschanged", `import "github.com/martinelli-go/martinelli/grains/files"
//grain:dropped files old
var Scans = files.By[int64](files.Of("scans", files.Limits{}))`, []string{
		"files photos is gone, so its files would not be read",
		"files scans had keys of type string",
	}},
	{"signatures", `type X interface { grains.Keyed[string]; Ask(ctx context.Context, s string) error; Tell(ctx context.Context, n int8) error }
type L interface { grains.Observer; On(ctx context.Context, s string) }`, []string{"-accept x.X.Ask ./...", "-accept x.X.Tell ./...", "-accept x.L.On ./..."}},
	{"droppedwhat", `//grain:dropped everything`, []string{"//grain:dropped everything: write what is dropped"}},
	{"partsgone", `type X interface { grains.Keyed[string] }
type P struct { B int }
type a struct { grains.Implements[X]; p grains.State[P] }
//grain:dropped state X.p`, []string{
		"method X.Refund is gone, so its pending calls would not be made", "field P.A is gone", "state X.q is gone", "subscription X.OnSale is gone",
		"//grain:dropped state X.p, but the package still declares it",
	}},
	{"kinds", `type X interface { grains.Keyed[string]
	//grain:durable
	Pay(ctx context.Context, to, from string) error }
//grain:kind x.Old
type Y interface { grains.Keyed[Key] }
type Key struct { User, Tenant string }
//grain:dropped kind x.Y
//grain:dropped kind x.Old`, []string{
		"grains of X were of the kind shop.X and are now of the kind x.X, so what they have stored would not be found",
		"method X.Pay took (from, to) and now takes (to, from)", "the kind x.Old belongs to interface Old",
		"the key of Y had the fields Tenant, User and now has User, Tenant",
	}},
	{"retyped", importVariable + importStream + `var A = variable.Register[uint64]("a")
var B = variable.Set[int32]("b")
var C = variable.By[string](variable.Counter("c"))
var D = variable.GSet[string]("d")
var E = variable.Set[Task]("e")
type Task struct { Title string }
var S = stream.By[int64](stream.Of[int]("s"))
type Tree map[int64]Tree
var T = stream.Of[Tree]("t")`, []string{
		"variable a: its value was Register[int] and is now Register[uint]", "variable b: its value had an integer of 64 bits, which now has 32",
		"variable c had no key and now has keys of type string", "variable d: its value was Set[string] and is now GSet[string]",
		"if example.com/model.Task has moved and is Task now, replace that name everywhere", "stream s had keys of type string and now has keys of type int64",
		"type Tree: its definition was map[string]Tree and is now map[int]Tree",
	}},
	{"widened", `import "github.com/martinelli-go/martinelli/crdt"
` + importVariable + `var A = variable.Of[*crdt.GMap[int64, *crdt.MaxRegister[int32]]]("a")
var B = variable.Of[*crdt.GMap[int32, *crdt.MaxRegister[int64]]]("b")`, []string{"variable b: its value has a wider integer in a MaxRegister"}},
	{"resubscribed", importStream + grainX + `var S, T = stream.Of[int]("s"), stream.Of[int]("t")
type a struct { grains.Implements[X] }
//grain:subscribe T
func (*a) On(context.Context, int, stream.Position) error { return nil }
//grain:subscribe S
func (*a) First(context.Context, int, stream.Position) error { return nil }`, []string{
		"the stream of a.On was s and is now t", "the methods On and First of a both had the name First first",
	}},
	{"migratewords", `//grain:migrate forth
func a(int) string { return "" }
//grain:migrate back
func b(string) bool { return true }
//grain:migrate
func c(int, int) string { return "" }
//grain:migrate
func d(chan int) string { return "" }
//grain:migrate
type T struct{}`, []string{
		"//grain:migrate forth is not known", "b is the reverse of no migration", "the migration c must take one value and return one",
		"the argument of d: a channel", "//grain:migrate belongs directly above a function",
	}},
	{"migrations", importTxn + importStream + grainX + `type a struct { grains.Implements[X]; p txn.State[string]; q txn.State[bool]; r txn.State[bool] }
type (Cents int; V1 struct{ A int }; V2 struct{ B int })
//grain:migrate
func one(int) string { return "" }
//grain:migrate
func other(Cents) string { return "" }
//grain:migrate
func alike(int) Cents { return 0 }
//grain:migrate
func idle(V1) V2 { return V2{} }
var S = stream.Of[float64]("s")
//grain:migrate
func parse(string) float64 { return 0 }`, []string{
		"one and other both migrate int to string", "the migration from uint is gone, so values of version 1 of X.q could not be read", "lacks number 1",
		"alike would never run: int and Cents are stored alike", "idle would never run: no state, journal, stream, saga or signal was stored as V1",
		"parse migrates the events of stream s from or to a text or bytes",
	}},
	{"migratedvalues", importVariable + `var A = variable.Register[string]("a")
var B = variable.List[bool]("b")
var C = variable.Map[int32, []string]("c")
var D = variable.Map[int32, bool]("d")
//grain:dropped version 1 of b
//grain:migrate
func named(int) string { return "" }
//grain:migrate
func split(uint) []string { return nil }
//grain:migrate back
func count([]string) uint { return 0 }`, []string{
		"named migrates the values of variable a, which old silos and devices must go on reading",
		"a variable's values are never rewritten, so those of version 1 of b",
		"variable c: its value had an integer of 64 bits, which now has 32",
		"is now Map[int,bool], so what was sent or stored before could not be read: keep the type, or write a //grain:migrate",
	}},
	{"migrationwithoutlock", grainX + `//grain:migrate
func one(int) string { return "" }`, []string{"warning: one would never run, since there is no grain_gen.lock"}},
	{"constraints", `var _ = 0`, []string{"more than four different build constraints"}},
}

// otherFiles are the files of refused packages beside x.go.
var otherFiles = map[string]map[string]string{
	"constrainedmigration": {
		"grain_gen.lock": "variable a\n\t1 value Register[int]\nvariable b\n\t1 value Register[uint]\nvariable c\n\t1 value Register[int]\n",
		"silo.go": "//go:build !js\n\npackage x\n//grain:migrate\nfunc named(int) string { return \"\" }\n" +
			"//grain:migrate back\nfunc number(string) int { return 0 }\n//grain:migrate back\nfunc count(bool) uint { return 0 }\n",
		"server.go": "//go:build !js && !wasip1\n\npackage x\n" + importVariable + "var C = variable.Register[string](\"c\")\n", // only where its migration is
	},

	"jsonname": {"grain_gen.go": "// Code generated by grainc. DO NOT EDIT.\n\npackage x\n\nfunc GrainSchema() {}\n"},
	"globalchanged": locked("variable a\n\t1 value Counter\nvariable b\n\tglobal\n\t1 value Counter\nvariable c\n\tglobal\n\t1 value " +
		"Counter\nvariable d\n\tglobal\n\t1 value Counter\n"),
	"mergingchanged": locked("struct Task\n\t1 Title string\nvariable a\n\t1 value Map[string,Task]\nvariable b\n\t1 value MergingMap[string,Task]\n" +
		"variable c\n\t1 value MergingMap[string,Task]\n"),
	"storeschanged": locked("files old\n\tkey string\n\t1 file bytes\nfiles photos\n\tkey string\n\t1 file bytes\nfiles scans\n\tkey string\n\t1 file bytes\n"),
	"allgone": locked("variable v\n\t1 value Counter\nstream s\n\t1 event int\nprocess p\nsaga a\n\t1 data int\nsignal g\n\t1 value " +
		"int\nview w\n\t1 element int\n" +
		"state x.X\n\t1 p int\nplace x.X\n\t1 slot chosen\ninterface Y\n\tkind x.Y\n\t1 Pay (int) // durable\ninterface Z\n\tkind x.Z\n\t1 " +
		"Ask ()\nvariable old\n\tdropped\n\t1 value Counter\n"),
	"signatures": locked("interface X\n\tkind x.X\n\t1 Ask ()\n\t2 Tell (int)\nobserver L\n\t1 On (int)\n"),
	"partsgone": locked("interface X\n\tkind x.X\n\t1 Refund (int) // durable\n\t2 Ask ()\nstate x.X\n\t1 p saved P\n\t2 q int\nstruct " +
		"P\n\t1 A int\n\t2 B int\nsubscriptions x.X\n\t1 OnSale s\n"),
	"kinds": locked("interface X\n\tkind shop.X\n\t1 Pay (string, string) // durable; takes from to\ninterface Old\n\tkind x.Old\n\t1 Ring () // durable\n" +
		"interface Y\n\tkind x.Y\n\tkey (string string) // Tenant User\n"),
	"retyped": locked("variable a\n\t1 value Register[int]\nvariable b\n\t1 value Set[int]\nvariable c\n\t1 value Counter\nvariable d\n\t1 " +
		"value Set[string]\n" +
		"variable e\n\t1 value Set[example.com/model.Task]\nstruct example.com/model.Task\n\t1 Title string\nstream s\n\tkey string\n\t1 " +
		"event int\ntype Tree\n\t1 definition map[string]Tree\n"),
	"widened": locked("variable a\n\t1 value Of[GMap[int,MaxRegister[int]]] // bits 32 32\nvariable b\n\t1 value " +
		"Of[GMap[int,MaxRegister[int]]] // bits 32 32\n"),
	"resubscribed": locked("subscriptions x.X\n\t1 On s // was First\n"),
	"migrations": locked("state x.X\n\t1 p int\n\t2 q bool\n\t3 r bool\nversions of state x.X 2\n\t1 version1 uint\nversions of state " +
		"x.X 3\n\t2 version2 uint\nstream s\n\t1 event string\n"),
	"migratedvalues": locked("variable a\n\t1 value Register[int]\nvariable b\n\t1 value List[bool]\nversions of variable b 1\n\t1 version1 uint\n" +
		"variable c\n\t1 value Map[int,uint]\nvariable d\n\t1 value Map[int,string] // bits 32\n"),
	"constraints": {"y1.go": tagged("a"), "y2.go": tagged("b"), "y3.go": tagged("c"), "y4.go": tagged("d"), "y5.go": tagged("e")},
}

func locked(text string) map[string]string {
	return map[string]string{"grain_gen.lock": "format 2\n" + text}
}

func tagged(tag string) string {
	return "//go:build !" + tag + "\n\npackage x\n" + importVariable + "var " + tag + ` = variable.Counter("` + tag + `")` + "\n"
}

// A state goes through three versions. Each migration stays until it is declared as dropped, and may come back.
func TestVersionsOfAState(t *testing.T) {
	t.Parallel()

	e := evolve(t)
	const (
		first  = "//grain:migrate\nfunc named(open bool) string { return `` }\n"
		back   = "//grain:migrate back\nfunc isOpen(string) bool { return true }\n"
		second = "type Phase struct{ Name string }\n//grain:migrate\nfunc phase(name string) Phase { return Phase{name} }\n"
	)

	generates := func(more, codec string) {
		t.Helper()

		base := e.src
		e.src += more
		e.ok()
		require.Contains(t, read(t, e.dir, "grain_gen.go"), "var migratedCodec1 = "+codec+"\n")

		e.src = base
	}

	e.change("txn.State[bool]", "txn.State[string]")
	generates(first+back, "wire.Migrated(2, codecBool, codecString, named, isOpen)")
	require.Contains(t, e.lock(), "versions of state bank.Account 2\n\t1 version1 bool\n")
	require.Contains(t, read(t, e.dir, "grain_gen.go"), `Name: "open", Types: []string{"bool", "string"}, Back: 1}`)

	e.change("txn.State[string]", "txn.State[Phase]")
	both := "wire.Migrated(3, wire.Migrated(2, codecBool, codecString, named, nil), codecPhase, phase, nil)"
	generates(first+second, both)
	generates(second+"//grain:dropped version 1 of Account.open\n", "wire.Migrated(3, wire.Since(2, codecString), codecPhase, phase, nil)")
	require.Contains(t, read(t, e.dir, "grain_gen.go"), `Types: []string{"", "string", "Phase"}}`)

	generates(second, "wire.Migrated(3, wire.Since(2, codecString), codecPhase, phase, nil)")
	generates(first+second, both)
	generates("type Phase struct{ Name string }\n//grain:dropped version 1 of Account.open\n//grain:dropped version 2 of Account.open\n",
		"wire.Since(3, codecPhase)")
}

// The values of a map go through three versions. The width of its key is no part of theirs, and views are of the migration's code.
func TestVersionsOfAVariable(t *testing.T) {
	t.Parallel()

	e := evolve(t)
	e.change("package bank\n", "package bank\n"+importVariable)
	e.src += "var Fees = variable.Map[int16, int32](`fees`)\n"
	e.ok()
	e.change("Map[int16, int32]", "Map[int16, []int8]")
	e.src += "//grain:migrate\nfunc listed(int32) []int8 { return nil }\n//grain:migrate back\nfunc summed([]int8) int32 { return 0 }\n"
	lock := e.ok()
	require.Contains(t, lock, "1 value Map[int,[]int] // bits 16 8\n")
	require.Contains(t, lock, "versions of variable fees 1\n\t1 version1 int // bits 32\n")
	require.Equal(t, lock, e.ok())

	e.change("Map[int16, []int8]", "Map[int16, float64]")
	e.src += "//grain:migrate\nfunc rated([]int8) float64 { return 1 }\n//grain:migrate back\nfunc unrated(float64) []int8 { return nil }\n"
	e.ok()
	code := read(t, e.dir, "grain_gen.go")
	require.Contains(t, code, "variable.MapKind(Fees, codecInt16, wire.WithoutNaN(wire.Converted(migratedCodec1)))")
	require.Contains(t, code, `Types: []string{"crdt.Map[int16,int32]", "crdt.Map[int16,[]int8]", "crdt.Map[int16,float64]"}, Back: 2}`)

	e.change("return 1 }\n//grain:migrate back", "return 2 }\n//grain:migrate back")
	e.ok()
	require.NotEqual(t, code, read(t, e.dir, "grain_gen.go"))
}

// A lock file of format 1 keeps its numbers. What it has of things that were gone before needs no directive, and what goes now does.
func TestLockOfFormat1(t *testing.T) {
	t.Parallel()
	e := evolve(t)
	const old = "interface Account\n\t3 Close ()\n\t5 Deposit (Amount)\n\t9 Balance () Amount\nstate bank.Account\n\t4 open bool\n\t7 balance Amount\n" +
		"state bank.Former\n\t1 n int\nstruct Amount\n\t2 Of string\n\t6 Units int\n"
	write(t, old, e.dir, "grain_gen.lock")
	e.change("package bank", "package purse")
	require.Contains(t, e.refused(), "write //grain:kind bank.Account above the interface")

	e.change("package purse", "package bank", "Units int64", "Units int32")
	lock := e.ok()
	require.Contains(t, lock, "interface Account\n\t3 Close ()\n\t5 Deposit (Amount)\n\t9 Balance () Amount\n")
	require.Contains(t, lock, "state bank.Account\n\t4 open bool\n\t7 balance Amount\n\nstate bank.Former\n\tdropped\n")
	require.Contains(t, lock, "struct Amount\n\t2 Of string\n\t6 Units int // bits 32\n")

	write(t, "format 3\n", e.dir, "grain_gen.lock")
	require.Contains(t, e.refused(), "the file has format 3, and this grainc reads up to format 2")
}

// An instance of a generic struct keeps its numbers when its argument is renamed.
func TestLockRenameTypeArgument(t *testing.T) {
	t.Parallel()

	e := evolve(t)
	e.change("\topen ", "\tbox txn.State[Box[Amount]]\n\topen ", "type Amount", "type Box[T any] struct{ A, B T }\n\ntype Amount")
	e.ok()
	e.change("A, B T", "B, A T", "Amount", "Sum", "type Sum", "//grain:was Amount\ntype Sum")
	require.Contains(t, e.ok(), "struct Box[Sum]\n\t1 A Sum\n\t2 B Sum\n")
}

// Each way in which build constraints can hold gets a file, with what is declared there.
func TestCodeFollowsBuildTags(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, counter+"type Kept struct {\n\tN int //grain:indexed\n}\n", dir, "counter.go")

	silo := "//go:build !js\n\npackage counter\nimport (\n\"context\"\n\"errors\"\n\"github.com/martinelli-go/martinelli/grains\"\n)\n" + importVariable + `
var ErrFull = errors.New("full")
var Audit = variable.Counter("audit")
type counter struct { grains.Implements[Counter]; kept grains.State[Kept] }
func newCounter(limit int) *counter { return nil }
func (*counter) Add(context.Context, int) error { return nil }
func (*counter) Get(context.Context) (Value, error) { return Value{}, nil }
`

	write(t, silo, dir, "silo.go")
	generate := func() {
		t.Helper()
		code, _, errs := command(t, dir, "-strict")
		require.Zero(t, code, errs)
	}

	generate()
	whole := read(t, dir, "grain_gen.go")
	page := read(t, dir, "grain_gen.2.go")
	require.Contains(t, whole, "\n//go:build !js\n")
	require.Contains(t, whole, "func Grains(limit int)")
	require.Contains(t, page, "\n//go:build js\n")
	require.Contains(t, page, "wire.NewIndex(CounterKeptIndex")

	for _, name := range []string{"newCounter", "ErrFull", "(Audit"} {
		require.Contains(t, whole, name)
		require.NotContains(t, page, name)
	}

	goIn(t, dir, nil, "build", ".")
	goIn(t, dir, []string{"GOOS=js", "GOARCH=wasm"}, "build", ".")

	// What every build declares, in one file or another, has no constraint.
	write(t, strings.Replace(silo, "!js", "js", 1), dir, "page.go")
	generate()
	require.NotContains(t, read(t, dir, "grain_gen.go"), "go:build")

	_, err := os.Stat(filepath.Join(dir, "grain_gen.2.go"))
	require.ErrorIs(t, err, os.ErrNotExist)
}

// Old generated code would encode the struct without its new field.
func TestANewFieldDoesNotCompileUntilItIsGenerated(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	write(t, counter, dir, "counter.go")
	code, _, errs := command(t, dir)
	require.Zero(t, code, errs)

	write(t, strings.Replace(counter, "type Value struct {", "type Value struct {\n\tMemo string", 1), dir, "counter.go")
	build := exec.CommandContext(t.Context(), "go", "build", ".")
	build.Dir = dir
	said, err := build.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(said), "runGoGenerate")

	code, _, errs = command(t, dir)
	require.Zero(t, code, errs)
	goIn(t, dir, nil, "build", ".")
}

func goIn(t *testing.T, dir string, env []string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	said, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", said)
}

// The generated file has the old name of the package, and may be the first that the go command reads.
func TestRenamedPackage(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, bank, dir, "zoo.go")
	code, _, errs := command(t, dir)
	require.Zero(t, code, errs)

	write(t, strings.NewReplacer("package bank", "package purse", "type Account", "//grain:kind bank.Account\ntype Account").Replace(bank), dir, "zoo.go")
	code, _, errs = command(t, dir, "-strict")
	require.Zero(t, code, errs)
	require.Contains(t, read(t, dir, "grain_gen.go"), "\npackage purse\n")
}
