package main

import "strings"

// refusals holds a package for each thing that grainc refuses.
var refusals = []refusal{
	{name: "embeddedreference", source: `type Party interface { grains.Keyed[string] }
type X interface { Party; F(ctx context.Context) error }
type Y interface { Party; G(ctx context.Context) error }
type E struct { Of []Party }
func (*E) Error() string { return "" }`,
		want: []string{"whose key does not tell its kind: keep the text of its GrainID, and pass that to the function of its kind, such as ParseX or ParseY"}},
	{"grpcstreams", `import "google.golang.org/grpc"
import pb "google.golang.org/protobuf/types/known/emptypb"
type FeedServer interface {
	Upload(grpc.ClientStreamingServer[pb.Empty, pb.Empty]) error
	Chat(grpc.BidiStreamingServer[pb.Empty, pb.Empty]) error
	Raw(*pb.Empty, grpc.ServerStream) error
	mustEmbedUnimplementedFeedServer()
}
type UnimplementedFeedServer struct{}
type X interface { grains.Keyed[string]; FeedServer }
type ListServer interface { List(*pb.Empty, grpc.ServerStreamingServer[pb.Empty]) error; mustEmbedUnimplementedListServer() }
type UnimplementedListServer struct{}
type Y interface { grains.Keyed[string]; ListServer }
//grain:worker 2
type y struct { grains.Implements[Y] }
func (*y) List(*pb.Empty, grpc.ServerStreamingServer[pb.Empty]) error { return nil }
type Z interface { grains.Keyed[string]; Odd(chan int, grpc.ServerStreamingServer[func()]) error }`,
		[]string{
			"method X.Upload is client-streaming, but a grain has only unary and server-streaming methods: declare the service's other methods",
			"method X.Chat is a bidirectional stream", "method X.Raw takes a gRPC stream in an unusual form",
			"y implements a gRPC service, whose servers must embed a struct: embed UnimplementedListServer", "method Y.List returns an iterator",
			"the request of Z.Odd: a channel", "the response of Z.Odd: a function",
		}},
	{"nocontext", `type X interface { grains.Keyed[string]; F(n int) error }`,
		[]string{"method X.F must take a context first: F(ctx context.Context, …)"}},
	{"noerror", `type X interface { grains.Keyed[string]; F(ctx context.Context) int; G(ctx context.Context) }`,
		[]string{
			"method X.F must return an error last, since every call can fail: (int, error)",
			"method X.G must return an error last, since every call can fail: add the result error",
		}},
	{"tworesults", `type X interface { grains.Keyed[string]; F(ctx context.Context) (int, int, error) }`,
		[]string{"method X.F returns 2 values and an error: return one struct of them and an error"}},
	{"resultorder", `type X interface { grains.Keyed[string]; F(ctx context.Context) (error, int) }`,
		[]string{"method X.F must return an error last, since every call can fail: (int, error)"}},
	{"ownkey", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func (*a) F(context.Context) error { return nil }
func (*a) Key() string { return "" }
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
type b struct { grains.Implements[Y]; Key string }
func (*b) F(context.Context) error { return nil }
type Z interface { grains.Keyed[string]; Key(ctx context.Context) (string, error) }
type c struct { grains.Implements[Z] }
func (*c) Key(context.Context) (string, error) { return "", nil }`,
		[]string{
			"7:11: method Key of a has the name of the method Key, which grainc writes for it and which returns the key of the grain: remove it, or rename it",
			"field Key of b has the name of the method Key, which grainc writes for it and which returns the key of the grain: rename it",
			"method Z.Key has the name of the method Key, which grainc writes for implementations and which returns the key of the grain: " +
				"rename it, say to ZKey",
		}},
	{"handsover", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func (*a) F(context.Context) error { return nil }
func (*a) HandOver(ctx context.Context) []byte { return nil }
func (*a) Takeover(ctx context.Context, memory []byte) error { return nil }
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
type b struct { grains.Implements[Y] }
func (*b) F(context.Context) error { return nil }
func (*b) HandOver(ctx context.Context) ([]byte, error) { return nil, nil }
type Z interface { grains.Keyed[string]; HandOver(ctx context.Context) error }
type c struct { grains.Implements[Z] }
func (*c) HandOver(context.Context) error { return nil }
type V interface { grains.Keyed[string]; F(ctx context.Context) error }
type d struct { grains.Implements[V] }
func (*d) F(context.Context) error { return nil }
func (d) TakeOver(ctx context.Context, memory []byte) error { return nil }`,
		[]string{
			"method HandOver(ctx context.Context) []byte of a would never be called: it should be func (*a) HandOver(ctx context.Context) ([]byte, error)",
			"method Takeover(ctx context.Context, memory []byte) error of a would never be called: " +
				"it should be func (*a) TakeOver(ctx context.Context, memory []byte) error",
			"b has HandOver and no TakeOver, so neither would be called: add func (*b) TakeOver(ctx context.Context, memory []byte) error",
			"method TakeOver of d gets a copy of the grain: it should be func (*d) TakeOver(ctx context.Context, memory []byte) error",
			"d has TakeOver and no HandOver, so neither would be called: add func (*d) HandOver(ctx context.Context) ([]byte, error)",
		}},
	{"variadic", `type X interface { grains.Keyed[string]; F(ctx context.Context, a ...int) error }`,
		[]string{"method X.F is variadic: take a slice"}},
	{"unexportedmethod", `type X interface { grains.Keyed[string]; f(ctx context.Context) error }`,
		[]string{"method X.f is not exported, so no other package could implement it: rename it to F"}},
	{"channel", `type X interface { grains.Keyed[string]; F(ctx context.Context, a chan int) error }`,
		[]string{"argument a of X.F: a channel (chan int) cannot be sent: return an iterator, iter.Seq2[T, error]"}},
	{"function", `type X interface { grains.Keyed[string]; F(ctx context.Context) (func(), error) }`,
		[]string{"the result of X.F: a function (func()) cannot be sent: send what it decides on as data"}},
	{"anything", `type X interface { grains.Keyed[string]; F(ctx context.Context, a any) error }`,
		[]string{"argument a of X.F: an interface (any) has no encoding, since what is in it is not known: use a struct with a field for each case"}},
	{"reference", `import "github.com/martinelli-go/martinelli/txn"
import "github.com/martinelli-go/martinelli/grains/variable"
type X interface { grains.Keyed[string]; F(ctx context.Context, a map[X]int, b interface { grains.Keyed[string] }) error }
type S struct { Of []X }
type E struct { Of *S }
func (*E) Error() string { return "" }
type a struct { grains.Implements[X]; s txn.State[S] }
func (*a) F(context.Context, map[X]int, interface { grains.Keyed[string] }) error { return nil }
var V = variable.Register[X]("v")`,
		[]string{
			"argument a of X.F: the key of map[X]int contains a reference to a grain, which is bound to its recipient: use its key (string)",
			"argument b of X.F: a reference to a grain is of a declared interface without type parameters, " +
				"and interface{grains.Keyed[string]} is not one: declare it under a name of its own",
			"error E holds a reference to a grain (X), which only calls and states can hold: keep its key (string), and call GetX with that",
			"the value of V holds a reference to a grain (X)",
		}},
	{"streams", `import "iter"
type X interface {
	grains.Keyed[string]
	A(ctx context.Context) iter.Seq[int]
	B(ctx context.Context) iter.Seq2[int, string]
	C(ctx context.Context) (iter.Seq2[int, error], error)
	D(ctx context.Context, s iter.Seq2[int, error]) error
	E(ctx context.Context) iter.Seq2[chan int, error]
	//grain:oneway
	F(ctx context.Context) iter.Seq2[int, error]
	G(ctx context.Context) Sq
}
type Sq iter.Seq2[int, error]`,
		[]string{
			"method X.A returns an iter.Seq, which has no place for an error, and every call can fail: return an iter.Seq2[int, error]",
			"method X.B returns an iterator whose second values are not errors: return an iter.Seq2[T, error], where T is a struct of the two, say",
			"method X.C returns more than an iterator: return the iter.Seq2[int, error] alone, whose elements have errors",
			"argument s of X.D: an iterator (iter.Seq2[int, error]) is what a method returns, alone: return it from a method, or send a slice",
			"an element of the iterator of X.E: a channel (chan int) cannot be sent",
			"method X.F is //grain:oneway and returns an iterator: nobody waits for it, so nobody could read it; remove the directive",
			"method X.G returns Sq, which is an iterator by another name: write iter.Seq2[int, error] itself",
		}},
	{"observers", `type L interface {
	grains.Observer
	A(ctx context.Context, n int) error
	B(n int)
	C(ctx context.Context, n ...int)
	D(ctx context.Context, f func())
	String(ctx context.Context)
}
type M[T any] interface { grains.Observer; Said(ctx context.Context, n T) }
type N interface { grains.Observer; grains.Keyed[string]; Said(ctx context.Context) error }`,
		[]string{
			"method L.A returns something, and nobody waits for an observer: remove the results, errors too",
			"method L.B must take a context first: B(ctx context.Context, …)",
			"method L.C is variadic: take a slice",
			"argument f of L.D: a function (func()) cannot be sent",
			"method L.String has the name of something that each reference has: rename it, say to OnString",
			"observer interface M is generic: declare an interface for each instance",
			"N embeds both grains.Keyed and grains.Observer: a grain replies to calls, but an observer only receives notifications; declare two interfaces",
		}},
	{"reminder", `type X interface {
	grains.Keyed[string]
	//grain:reminder
	A(ctx context.Context) error
	//grain:reminder
	//grain:readonly
	B(ctx context.Context, t grains.Tick) error
	//grain:reminder
	C(ctx context.Context, t grains.Tick) (int, error)
}`, []string{
		"method X.A is //grain:reminder, and silos could not call it: it should be A(ctx context.Context, t grains.Tick) error",
		"method X.B is //grain:reminder", "method X.C is //grain:reminder",
	}},
	{"durable", `type X interface {
	grains.Keyed[string]
	//grain:durable
	A(ctx context.Context) (int, error)
	//grain:durable
	//grain:oneway
	B(ctx context.Context) error
}`, []string{"method X.A is //grain:durable, so it runs when its caller has gone on: it returns an error alone", "method X.B is //grain:durable"}},
	{"limits", `type X interface {
	grains.Keyed[string]
	//grain:timeout 1h
	A(ctx context.Context) error
	//grain:durable
	//grain:timeout 90
	//grain:tries 0
	B(ctx context.Context) error
}`, []string{
		"//grain:timeout belongs directly above a method with //grain:durable",
		"//grain:timeout 90: write a duration",
		"//grain:tries 0: write a whole number",
	}},
	{"worker", `import "iter"
import "github.com/martinelli-go/martinelli/txn"
type X interface {
	grains.Keyed[string]
	A(ctx context.Context) iter.Seq2[int, error]
	//grain:reminder
	B(ctx context.Context, t grains.Tick) error
	//grain:durable
	C(ctx context.Context) error
}
//grain:worker 8
type a struct { grains.Implements[X]; s txn.State[int]; d grains.State[int] }
func (*a) A(context.Context) iter.Seq2[int, error] { return nil }
func (*a) B(context.Context, grains.Tick) error { return nil }
func (*a) C(context.Context) error { return nil }
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:worker many
type b struct { grains.Implements[Y] }
func (*b) F(context.Context) error { return nil }
func (*b) HandOver(ctx context.Context) ([]byte, error) { return nil, nil }
func (*b) TakeOver(ctx context.Context, memory []byte) error { return nil }
type Z interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:worker 0
type c struct { grains.Implements[Z] }
func (*c) F(context.Context) error { return nil }
//grain:worker 2
type V interface { grains.Keyed[string]; F(ctx context.Context) error }`, []string{
		"field s of a is saved, and a is a //grain:worker: its activations run at the same time, on all silos, " +
			"and would overwrite each other's: remove //grain:worker, or move it to a grain that the worker calls",
		"field d of a is saved",
		"method X.A returns an iterator, and a is a //grain:worker",
		"method X.B is called by what the grain has stored, and a is a //grain:worker", "method X.C is called by",
		"//grain:worker many: it says how many activations of a key may run at a time on a silo, from 1 to 1000: //grain:worker 8",
		"method HandOver of b would never be called, because a //grain:worker does not move",
		"//grain:worker 0: it says how many",
		"//grain:worker belongs directly above a struct that embeds grains.Implements",
	}},
	{"place", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:place gpu
type a struct { grains.Implements[X] }
func (*a) F(context.Context) error { return nil }
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:place label=zone=
type b struct { grains.Implements[Y] }
func (*b) F(context.Context) error { return nil }
type Z interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:place label=gpu
//grain:worker 2
type c struct { grains.Implements[Z] }
func (*c) F(context.Context) error { return nil }
//grain:place label=gpu
type V interface { grains.Keyed[string]; F(ctx context.Context) error }
type W interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:place
type d struct { grains.Implements[W] }
func (*d) F(context.Context) error { return nil }
type U interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:place label=` + strings.Repeat("x", 101) + `
type e struct { grains.Implements[U] }
func (*e) F(context.Context) error { return nil }
type T interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:place least-loaded=1
type f struct { grains.Implements[T] }
func (*f) F(context.Context) error { return nil }`, []string{
		"//grain:place gpu is not known: write ledger, local, least-loaded, or a label of silo.Config.Labels: label=gpu, or label=zone=eu",
		"//grain:place label=zone=: the label is a name, or a name and a value, without spaces: //grain:place label=gpu, or label=zone=eu",
		"c is a //grain:worker, which runs on the silo that calls it: remove that or //grain:place",
		"//grain:place belongs directly above a struct that embeds grains.Implements",
		"//grain:place needs something after it: //grain:place label=gpu",
		"//grain:place: a label of 101 bytes: 100 at most",
		"//grain:place least-loaded=1: it says how many silos are compared, from 2 to 16: //grain:place least-loaded=3",
	}},
	{"group", `type K struct { Tenant, User string }
type X interface { grains.Keyed[K]; F(ctx context.Context) error }
//grain:group Shop
type a struct { grains.Implements[X] }
func (*a) F(context.Context) error { return nil }
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:group Tenant
type b struct { grains.Implements[Y] }
func (*b) F(context.Context) error { return nil }
type Z interface { grains.Keyed[K]; F(ctx context.Context) error }
//grain:group Tenant
//grain:worker 2
type c struct { grains.Implements[Z] }
func (*c) F(context.Context) error { return nil }
type V interface { grains.Keyed[K]; F(ctx context.Context) error }
//grain:group Tenant
//grain:place local
type d struct { grains.Implements[V] }
func (*d) F(context.Context) error { return nil }
type Wide struct { A, B, C, D, E, F, G, H, I, J, K, L, M, N, O, P, Q, R, S, T, U, V, W, X, Y, Z, Last string }
type U interface { grains.Keyed[Wide]; F(ctx context.Context) error }
//grain:group Last
type e struct { grains.Implements[U] }
func (*e) F(context.Context) error { return nil }`, []string{
		"//grain:group Shop: the key of a has no such field: name one of Tenant, User",
		"//grain:group Tenant: the key of b is not a struct, so all of it names the group: //grain:group key",
		"c is a //grain:worker, which runs on the silo that calls it: remove that or //grain:group",
		"the first call chooses the silo of d, so its group cannot: remove //grain:place or //grain:group",
		"//grain:group Last: that is field 27 of the key: name one of the first 26",
	}},
	{"subscribe", `import "github.com/martinelli-go/martinelli/grains/stream"
var S = stream.By[int64](stream.Of[int]("s"))
type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func (*a) F(context.Context) error { return nil }
//grain:subscribe T
func (*a) g(context.Context, int, stream.Position) error { return nil }
//grain:subscribe S
func (*a) h(context.Context, int, stream.Position) error { return nil }
type Y interface { grains.Keyed[int64]; F(ctx context.Context) error }
type b struct { grains.Implements[Y] }
func (*b) F(context.Context) error { return nil }
//grain:subscribe S
func (*b) i(context.Context, string) error { return nil }
//grain:subscribe S
func k() {}`, []string{
		"//grain:subscribe T: there is no stream of that name",
		"//grain:subscribe S: its events have keys of type int64, and a has keys of type string",
		"method i of b cannot receive the events of S: it should be func (*b) i(ctx context.Context, e int, at stream.Position) error",
		"//grain:subscribe belongs directly above a method of a struct that embeds grains.Implements",
	}},
	{"streamnames", `import "github.com/martinelli-go/martinelli/grains/stream"
var S = stream.Of[int]("a b")
var T = stream.Of[func()]("t")
var u = stream.Of[int]("u")
var U = stream.By[string](u)`, []string{
		`the name of S is "a b": the name of a stream has up to 64 letters, digits, hyphens and underscores: stream.Of[int]("sales")`,
		"an event of T: a function (func()) cannot be sent",
		`U must be declared in one expression, stream.By[K](stream.Of[E]("name")), so that its name can be read`,
	}},
	{"directivesofmethods", `
//grain:version 0
type X interface {
	grains.Keyed[string]
	//grain:oneway
	A(ctx context.Context) (int, error)
	//grain:oneway
	//grain:readonly
	B(ctx context.Context) error
	//grain:readonly
	//grain:readonly
	C(ctx context.Context) error
	//grain:idle 5m
	D(ctx context.Context) error
	//grain:reentrant yes
	E(ctx context.Context) error
	//grain:oneway
	//grain:idempotent
	G(ctx context.Context) error
}
//grain:version two
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:kind x/y
type K interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:version
type Z interface { grains.Keyed[string]; F(ctx context.Context) error }
//grain:idle 5 minutes
type a struct { grains.Implements[Y] }
func (*a) F(context.Context) error { return nil }
//grain:idle -5m
type b struct { grains.Implements[Z] }
func (*b) F(context.Context) error { return nil }
//grain:idempotent
type s struct{
	//grain:oneway
	n int
}`,
		[]string{
			"//grain:version 0: a version is a whole number from 1 on: //grain:version 2",
			"method X.A is //grain:oneway and returns a result (int): nobody waits for it, so nobody would get it; return an error alone, " +
				"or remove the directive",
			"method X.B is both //grain:oneway and //grain:readonly: what nobody waits for and what changes nothing does nothing; remove one",
			"method X.G is both //grain:oneway and //grain:idempotent: what nobody waits for is sent once, and never again; remove one",
			"//grain:readonly is written twice: remove one",
			"//grain:idle belongs directly above a struct that embeds grains.Implements",
			"//grain:reentrant takes nothing after it: remove \"yes\"",
			"//grain:version two: a version is a whole number from 1 on",
			"//grain:kind x/y: a kind is a name, or several with dots between them: //grain:kind ",
			"//grain:version needs something after it: //grain:version 2",
			"//grain:idle 5 minutes: that is not a duration: write one as 30s, 5m or 1h30m",
			"//grain:idle -5m: a grain is kept for a second at least, and for a year at most: write a duration between, as 5m",
			"//grain:idempotent belongs directly above a method of a grain interface",
			"//grain:oneway belongs directly above a method of a grain interface",
		}},
	{"ordered", `
type X interface {
	grains.Keyed[string]
	//grain:ordered
	A(ctx context.Context) (int, error)
	//grain:ordered
	//grain:idempotent
	B(ctx context.Context) error
}
//grain:reentrant
type Y interface {
	grains.Keyed[string]
	//grain:ordered
	F(ctx context.Context) error
}
type Z interface {
	grains.Keyed[string]
	//grain:ordered
	F(ctx context.Context) error
}
//grain:worker 2
type z struct { grains.Implements[Z] }
func (*z) F(context.Context) error { return nil }`,
		[]string{
			"method X.A is //grain:ordered, so it runs when its caller has gone on: return an error alone, or remove the directive",
			"method X.B is both //grain:ordered and //grain:idempotent",
			"method Y.F is both //grain:ordered and //grain:reentrant",
			"method Z.F is //grain:ordered, and z is a //grain:worker",
		}},
	{"expiry", `type X interface{ grains.Keyed[string] }
type x struct {
	grains.Implements[X]
	a grains.State[int] //grain:expire 1d2h
	b grains.State[int] //grain:expire 99999d
	c int               //grain:expire 1h
}`,
		[]string{
			"//grain:expire 1d2h: write a duration between a second and 100 years",
			"//grain:expire 99999d: write a duration between a second and 100 years",
			"//grain:expire belongs directly above a txn.State or grains.State of a grain",
		}},
	{"pipelined", `type X interface {
	grains.Keyed[string]
	//grain:pipelined
	M(ctx context.Context) error
}
type Y interface{ X }
type x struct{ grains.Implements[X] }
type y struct {
	grains.Implements[Y]
	cache int
}
//grain:pipelined
func (*x) M(context.Context) error { return nil }
//grain:pipelined
func (*y) M(context.Context) error { return nil }`,
		[]string{
			"//grain:pipelined belongs directly above the implementation of a method",
			"method x.M is //grain:pipelined, so it must use its context only in",
			"method y.M is //grain:pipelined, but the field cache is not a txn.State",
		}},
	{"spelling", `type X interface {
	grains.Keyed[string]
	//grain:one-way
	F(ctx context.Context) error
	// grain:idempotent
	G(ctx context.Context) error
	//Grain:Version 3
	H(ctx context.Context) error
	// grain:version is for people, this is prose.
	I(ctx context.Context) error
	//grains:readonly
	J(ctx context.Context) error
	/*grain:readonly*/
	K(ctx context.Context) error
	//grain:readOnly
	L(ctx context.Context) error
	//grain:foo
	M(ctx context.Context) error
}`,
		[]string{
			"//grains:readonly is a plain comment to grainc: write //grain:readonly",
			"/*grain:readonly*/ is a plain comment to grainc: write //grain:readonly",
			"//grain:readOnly is a plain comment to grainc: write //grain:readonly",
			"//grain:foo is not known: the words are readonly, reentrant, oneway, ordered, idempotent, reminder, durable, version, kind, " +
				"idle, worker, place, group, subscribe, timeout, tries, indexed, was",
			"//grain:one-way is not known: did you mean //grain:oneway?",
			"// grain:idempotent is a plain comment to grainc: write //grain:idempotent",
			"//Grain:Version 3 is a plain comment to grainc: write //grain:version 3",
		}},
	{"complexnumber", `type X interface { grains.Keyed[string]; F(ctx context.Context, a complex128) error }`,
		[]string{"complex numbers (complex128) have no encoding: use a struct of two floats"}},
	{"pointers", `import "unsafe"
type X interface { grains.Keyed[string]; F(ctx context.Context, a unsafe.Pointer, b uintptr) error }`,
		[]string{"argument a of X.F: unsafe.Pointer is an address", "argument b of X.F: uintptr is an address"}},
	{"lost", `type S struct { A int; b int }
type T struct { Many []S }
type X interface { grains.Keyed[string]; F(ctx context.Context, a map[string]T) error }`,
		[]string{"argument a of X.F, in Many: field b of S is not exported, so it would be lost: export it"}},
	{"foreignlost", `import "strings"
type X interface { grains.Keyed[string]; F(ctx context.Context, a strings.Reader) error }`,
		[]string{"of strings.Reader is not exported, so it would be lost"}},
	{"marshalers", `import "math/big"
import "net/netip"
import "github.com/martinelli-go/martinelli/grains/stream"
import "github.com/martinelli-go/martinelli/grains/variable"
type Cents struct { n int64 }
func (Cents) MarshalText() ([]byte, error) { return nil, nil }
func (*Cents) UnmarshalText([]byte) error { return nil }
type ByValue struct { n int64 }
func (ByValue) MarshalText() ([]byte, error) { return nil, nil }
func (ByValue) UnmarshalText([]byte) error { return nil }
type Promoted struct { Cents; currency string }
type X interface {
	grains.Keyed[string]
	F(ctx context.Context, a big.Float, b ByValue, c Promoted, d map[Cents]int, e map[netip.Addr]int) error
}
var Prices = variable.Map[string, []Cents]("prices")
var Hosts = variable.Set[netip.Addr]("hosts")
var Sales = stream.Of[Cents]("sales")`,
		[]string{
			"argument a of X.F: the text of a big.Float lacks its precision",
			"field n of ByValue is not exported",
			"field currency of Promoted is not exported",
			"the key of map[Cents]int contains a Cents, which encodes itself",
			"the key of map[netip.Addr]int contains a netip.Addr, which encodes itself: use a string with its text",
			"of Prices holds a Cents, which encodes itself",
			"of Hosts (netip.Addr) contains a netip.Addr",
			"an event of Sales (Cents) encodes itself: make it a field of a struct",
		}},
	{"mutex", `import "sync"
type S struct { Mu sync.Mutex }
type X interface { grains.Keyed[string]; F(ctx context.Context, a *S) error }`,
		[]string{"argument a of X.F, in Mu: sync.Mutex holds a sync.Mutex, which must not be copied"}},
	{"anonymous", `type X interface { grains.Keyed[string]; F(ctx context.Context, a struct{ A int }) error }`,
		[]string{"a struct without a name has no place for its numbers in the lock file: declare a type for it"}},
	{"protovalue", `import "google.golang.org/protobuf/types/known/durationpb"
type X interface { grains.Keyed[string]; F(ctx context.Context, a durationpb.Duration) error }`,
		[]string{"durationpb.Duration is a protobuf message, which must not be copied: use *durationpb.Duration"}},
	{"floatkey", `type X interface { grains.Keyed[string]; F(ctx context.Context, a map[float64]int) error }`,
		[]string{"the key of map[float64]int contains a float64, and a NaN never equals itself: use an integer"}},
	{"generic", `type X[T any] interface { grains.Keyed[string]; F(ctx context.Context, a T) error }`,
		[]string{"grain interface X is generic: a kind of grains is one type"}},
	{"badkey", `type K struct { A string; F float64 }
type X interface { grains.Keyed[K]; F(ctx context.Context) error }
type Y interface { grains.Keyed[int32]; F(ctx context.Context) error }
type H struct { a string }
type Z interface { grains.Keyed[H]; F(ctx context.Context) error }`,
		[]string{
			"the key of X (K) contains a float64 (field F): a key is a string, an int64, a [16]byte",
			"the key of Y (int32) is a int32, not an int64",
			"the key of Z (H) has the field a, which is not exported",
		}},
	{"twoimpls", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func (*a) F(context.Context) error { return nil }
type b struct { grains.Implements[X] }
func (*b) F(context.Context) error { return nil }`,
		[]string{"X is implemented twice, by a and by b: a silo could not choose; remove one or move it to another package"}},
	{"lacking", `type X interface { grains.Keyed[string]; F(ctx context.Context) error; G(ctx context.Context, n int) (string, error) }
type a struct { grains.Implements[X] }
func (*a) F(context.Context, int) error { return nil }`,
		[]string{
			"a lacks method G of X: add func (*a) G(ctx context.Context, n int) (string, error)",
			"method F of a does not fit X: it should be func (*a) F(ctx context.Context) error",
		}},
	{"nograin", `type X interface { F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func (*a) F(context.Context) error { return nil }`,
		[]string{"a embeds grains.Implements[X], which is not a grain interface: embed grains.Keyed[K] in X"}},
	{"pointertograin", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[*X] }
func (*a) F(context.Context) error { return nil }`,
		[]string{"a embeds grains.Implements[*X], of a pointer: write grains.Implements[X]"}},
	{"implements", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { *grains.Implements[X] }
type b struct { grain grains.Implements[X] }`,
		[]string{
			"a holds a grains.Implements that is not embedded by value, so it implements no grain: write grains.Implements[X], without a name",
			"b holds a grains.Implements",
		}},
	{"twokeys", `type X interface { grains.Keyed[string]; Y }
type Y interface { grains.Keyed[int64]; F(ctx context.Context) error }`,
		[]string{"grain interface X has keys of two types, string and int64: embed one grains.Keyed"}},
	{"notkeyed", `type X interface { F(ctx context.Context) error }
type Y interface { grains.Keyed[string] }
var _ = GetX(nil, "a")`,
		[]string{"undefined: GetX: X is not a grain interface: embed grains.Keyed[K] in it"}},
	{"genericimpl", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a[T any] struct { grains.Implements[X]; t T }
func (*a[T]) F(context.Context) error { return nil }`,
		[]string{"a implements a grain and is generic: declare a struct for each instance"}},
	{"hiddenstate", `import "github.com/martinelli-go/martinelli/txn"
type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type inner struct { s txn.State[int] }
type a struct { grains.Implements[X]; in inner; all []txn.State[int] }
func (*a) F(context.Context) error { return nil }`,
		[]string{
			"field in of a holds a txn.State inside of another type, where no silo would find it: make the txn.State a field of a itself",
			"field all of a holds",
		}},
	{"hiddensaved", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X]; all map[string]*grains.State[int] }
func (*a) F(context.Context) error { return nil }`,
		[]string{"field all of a holds a grains.State inside of another type, where no silo would find it: make the grains.State a field of a itself"}},
	{"badstate", `import "github.com/martinelli-go/martinelli/txn"
type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X]; s txn.State[func()] }
func (*a) F(context.Context) error { return nil }`,
		[]string{"the state s of a: a function (func()) cannot be sent"}},
	{"badevent", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type sum int
func (s sum) Fold(func()) sum { return s }
type a struct { grains.Implements[X]; s grains.Journal[sum, func()] }
func (*a) F(context.Context) error { return nil }`,
		[]string{"the event of s of a: a function (func()) cannot be sent"}},
	{"lifecycle", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func (*a) F(context.Context) error { return nil }
func (*a) OnActivate() error { return nil }
func (*a) Ondeactivate(context.Context) error { return nil }
type Y interface { grains.Keyed[string]; OnActive(ctx context.Context) error }
type b struct { grains.Implements[Y] }
func (*b) OnActive(context.Context) error { return nil }
func (*b) OnActivated(ctx context.Context) {}
func (b) OnDeactivate(ctx context.Context) error { return nil }
func (*b) Deactivate(ctx context.Context) error { return nil }
func (*b) OnDeactivation(ctx context.Context) error { return nil }
type Z interface { grains.Keyed[string]; F(ctx context.Context) error }
type c struct { grains.Implements[Z] }
func (*c) F(context.Context) error { return nil }
func (c *c) OnActivate(ctx context.Context) error { return nil }`,
		[]string{
			"method OnActivated(ctx context.Context) of b would never be called: it should be func (*b) OnActivate(ctx context.Context) error",
			"method OnDeactivate of b gets a copy of the grain, and what it sets there is lost: it should be func (*b) OnDeactivate(ctx context.Context) error",
			"method OnDeactivation(ctx context.Context) error of b would never be called",
			"method OnActivate() error of a would never be called: it should be func (*a) OnActivate(ctx context.Context) error",
			"method Ondeactivate(context.Context) error of a would never be called: it should be func (*a) OnDeactivate(ctx context.Context) error",
		}},
	{"constructor", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func newA() (*a, error) { return nil, nil }
func (*a) F(context.Context) error { return nil }`,
		[]string{"newA is taken for the constructor of a and must return *a alone: what can fail belongs into OnActivate(ctx) error"}},
	{"constructorparams", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
type b struct { grains.Implements[Y] }
func newA(n int, _ string) *a { return nil }
func newB(n string) *b { return nil }
func (*a) F(context.Context) error { return nil }
func (*b) F(context.Context) error { return nil }`,
		[]string{"a parameter of constructor newA has no name", "constructors take n both as int and as string"}},
	{"constructorvariadic", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type a struct { grains.Implements[X] }
func newA(n ...int) *a { return nil }
func (*a) F(context.Context) error { return nil }`,
		[]string{"constructor newA is variadic or generic"}},
	{"directive", `type X interface { grains.Keyed[string]
	//grain:readonyl
	F(ctx context.Context) error
}
//grain:readonly
type S struct{}
//grain:was Old
func f() {}
//grain:was
var v int`,
		[]string{
			"//grain:readonyl is not known: did you mean //grain:readonly?",
			"//grain:readonly belongs directly above a method of a grain interface",
			"//grain:was belongs directly above what has a number",
			"//grain:was needs the old name",
		}},
	{"typeerror", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
var _ = GetX(nil, 7)
func f() { undefinedThing() }`,
		[]string{"undefined: undefinedThing", "cannot use 7"}},
	{"taken", `type X interface { grains.Keyed[string]; F(ctx context.Context, n int) error }
func GetX() {}
type xRef int
func codecInt() {}`,
		[]string{"GetX is a name that grainc declares in grain_gen.go: rename this one", "xRef is a name", "codecInt is a name"}},
	{"errorstruct", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type Bad struct { C chan int }
func (Bad) Error() string { return "" }`,
		[]string{"error Bad, in C: a channel (chan int) cannot be sent"}},
	{"elements", `import "time"
import "github.com/martinelli-go/martinelli/grains/variable"
type P struct { At time.Time }
var A = variable.Set[float64]("a")
var B = variable.By[string](variable.Set[P]("b"))
var C = variable.Set[*int]("c")
var D = variable.Set[any]("d")
var E = variable.By[bool](variable.Counter("e"))`,
		[]string{
			"an element of A (float64) contains a float64",
			"an element of B (P) contains a time.Time, whose == compares location and clock reading (At): keep t.Unix(), or t.UnixMicro(), " +
				"which hold for the zero time too",
			"an element of C (*int) contains a pointer, which compares by address: use the value",
			"an element of D (any) contains an interface",
			"the key of E (bool) is not a key: a key is a string",
		}},
	{"names", `import "github.com/martinelli-go/martinelli/grains/variable"
var name = "x"
var A = variable.Counter("a")
var B = variable.Set[string]("a")
var C = variable.Counter(name)
var D = variable.Counter("")
var _ = variable.Counter("e")
var F variable.Var[*variable.CounterHandle]
var G = make()
func make() variable.Var[*variable.CounterHandle] { return A }`,
		[]string{
			"A and B both have the name \"a\": names are unique in a cluster",
			"the name of C must be a constant",
			"D has an empty name",
			"assigned to _ cannot be hosted: give it a name",
			"F is not declared by a call of its own",
			"G must be declared by a direct call of package variable, flow, dataflow, stream, presence or files",
		}},
	{"stores", `import "github.com/martinelli-go/martinelli/grains/files"
var A = files.Of("a/b", files.Limits{})
var B = files.By[bool](files.Of("b", files.Limits{}))
var C = files.By[int64](A)`,
		[]string{"the name of a store has up to 64 letters", "the key of B (bool) is not a key", "C must be declared in one expression"}},
	{"rooms", `import "github.com/martinelli-go/martinelli/grains/presence"
type Tree struct{ Below []Tree }
var A = presence.Of[string]("a")
var B = presence.By[string](presence.Of[Tree]("b/c"))`,
		[]string{"the value of A (string) is not a struct", "the value of B has a type that contains itself", "the name of a room has up to 64 letters"}},
	{"captures", `import "github.com/martinelli-go/martinelli/grains/variable"
import "github.com/martinelli-go/martinelli/crdt/flow"
var least = 3
var A = variable.Set[int]("a")
var B = flow.Filter("b", flow.From(A), func(n int) bool { return n > least })
var C = flow.Filter("c", B, big)
func big(n int) bool { return bigger(n) }
func bigger(n int) bool { return n > least }
var D = flow.Filter("d", flow.Filter("e", B, big), over(5))
func over(m int) func(int) bool { return func(n int) bool { return n > m } }
type T int
func (t T) less(n int) bool { return n < int(t) }
var F = flow.Filter("f", B, T(7).less)`,
		[]string{
			"a function of B uses the variable least: functions of a graph are pure",
			"a function of C (in bigger) uses the variable least",
			"this input of D is a node without a variable, so it could not be hosted: declare a package-level variable for it",
			"a function of D is neither a function literal nor a declared function",
			"a function of F is a method of a value, which it captures",
		}},
	{"floatnode", `import "time"
import "github.com/martinelli-go/martinelli/grains/variable"
import "github.com/martinelli-go/martinelli/crdt/flow"
var A = variable.Set[int]("a")
var B = flow.Map("b", flow.From(A), func(n int) flow.Entry[float64, int] { return flow.Entry[float64, int]{Value: n} })
var C = flow.Map("c", flow.From(A), func(n int) flow.Entry[int, []float64] { return flow.Entry[int, []float64]{Key: n} })
type Expense struct { Trip *string; Day time.Time }
var D = flow.Map("d", flow.From(A), func(int) Expense { return Expense{} })
func trip(e Expense) *string { return e.Trip }
func day(e Expense) time.Time { return e.Day }
var E = flow.Join("e", D, trip, D, trip)
var F = flow.Join("f", D, day, D, day)
var G = flow.CountTogether("g", D, func(e Expense) [1]Expense { return [1]Expense{e} }, func(Expense) int { return 0 }, func(a, b int) int { return a - b })
func zone(n int) *time.Location { return time.Unix(int64(n), 0).UTC().Location() }
var H = flow.Join("h", flow.From(A), zone, flow.From(A), zone) // accepted: the pointer is not from an element
type Order struct { Items []*string }
var I = flow.Map("i", flow.From(A), func(int) Order { return Order{} })
var J = flow.Join("j", flow.From(A), func(int) *string { return nil }, I, func(o Order) *string { return o.Items[0] })`,
		[]string{
			"a key of B (float64) contains a float64",
			"a key of E (*string) contains a pointer",
			"a key of G ([1]Expense) contains a pointer",
			"a key of J (*string) contains a pointer",
		}},
	{"records", `import "time"
import "github.com/martinelli-go/martinelli/grains/variable"
import "github.com/martinelli-go/martinelli/grains/rules"
import "github.com/martinelli-go/martinelli/crdt/flow"
type Expense struct { Title string; Day time.Time; Among []string }
var A = variable.Set[Expense]("a")
var B = variable.By[string](variable.RWSet[Expense]("b"))
var C = variable.Map[string, Expense]("c")
var D = variable.List[[]error]("d")
var E = flow.Distinct("e", flow.From(A))
var _ = rules.Add(B, rules.SignedIn)`,
		[]string{
			"an element of A (Expense) contains a time.Time, whose == compares location and clock reading (Day)",
			"an element of A (Expense) contains a []string, which cannot be compared (Among)", "an element of D ([]error) holds an error or a protobuf message",
		}},
	{"elsewhere", `type hidden interface { grains.Keyed[string]; F(ctx context.Context) error }
type Open = hidden
type secret struct { A int }
type Secret = secret`, nil},
	{"hiddenelsewhere", `import e "SCRATCH/elsewhere"
type X interface { grains.Keyed[string]; F(ctx context.Context, s e.Secret) error }
type a struct { grains.Implements[e.Open] }
func (*a) F(ctx context.Context) error { return nil }`,
		[]string{
			"argument s of X.F: type x.secret of another package is not exported, so generated code cannot name it: export it, or use a type of your own",
			"a implements x.Open of another package, which is not exported: export it there",
		}},
	{"instance", `import "github.com/martinelli-go/martinelli/txn"
type X[T any] interface { grains.Keyed[string]; F(ctx context.Context, a T) error }
type a struct { grains.Implements[X[int]] }
func (*a) F(context.Context, int) error { return nil }
type Y interface { grains.Keyed[string]; F(ctx context.Context) error }
type b struct { grains.Implements[Y]; txn.State[int] }
func (*b) F(context.Context) error { return nil }
//grain:reentrant
type c struct{}`,
		[]string{
			"grain interface X is generic", "a implements X[int]: declare that interface under a name of its own, without type parameters",
			"the txn.State of b has no name of its own: give the field a name",
			"//grain:reentrant belongs directly above a method of a grain interface, or, for all its methods, a grain interface",
		}},
	{"families", `import "github.com/martinelli-go/martinelli/grains/variable"
import "github.com/martinelli-go/martinelli/crdt"
type S struct { A []string }
var A = variable.Set[string]("a")
var B = variable.By[string](A)
var C = variable.Map[float64, string]("c")
var D = variable.ORMap[float64, *crdt.CounterStore]("d")
var E = variable.Set[chan int]("e")
var F = variable.Set[S]("f")`,
		[]string{
			"B must be declared in one expression, variable.By[K](variable.Set[E](\"name\")), so that its name can be read",
			"a key of C (float64) contains a float64", "a key of D (float64) contains a float64",
			"an element of E (chan int) contains a channel: use a value",
			"an element of F (S) contains a []string, which cannot be compared (A): use a string, an array or a struct of such",
		}},
	{"latticegone", `import "github.com/martinelli-go/martinelli/crdt"
//crdt:lattice
type L struct { B *crdt.Counter }`,
		[]string{"field A of the lattice L is gone, so states that hold it could not be read: keep it, " +
			"or write //grain:was A above what it is called now (or, if nothing was ever stored or sent, delete its line in grain_gen.lock)"}},
	{"unknown", `type X interface { grains.Keyed[string]; F(ctx context.Context, a []grains.Unknown, s S) error }
type S struct { grains.Unknown; Rest grains.Unknown }`,
		[]string{
			"argument a of X.F: a grains.Unknown keeps the unknown fields of the struct that contains it: embed it in a struct",
			"argument s of X.F: S has two fields of type grains.Unknown, Unknown and Rest: keep only one",
		}},
	{"indexed", `type X interface { grains.Keyed[string]; F(ctx context.Context) error }
type S struct {
	Tags []string //grain:indexed
	Price float64 //grain:indexed
	Key string //grain:indexed
}
type XCountRow struct{}
type a struct {
	grains.Implements[X]
	s grains.State[S]
	count grains.State[int64] //grain:indexed
	plain int64 //grain:indexed
}
func (*a) F(context.Context) error { return nil }`,
		[]string{
			"the indexed field Tags contains a []string, which cannot be compared", "the indexed field Price contains a float64",
			"XSRow has a field Key of its own: rename the indexed one",
			"grainc writes XCountRow for the index of count: rename this one", "//grain:indexed belongs directly above",
		}},
	{"sagas", `import "github.com/martinelli-go/martinelli/txn"
func pay(context.Context, grains.Caller, *string) error { return nil }
func ship(context.Context, grains.Caller, *string) error { return nil }
func made() txn.SagaOf[string] { return A }
var A = txn.Saga("a b", txn.Step(pay, nil))
var B = txn.Saga("b", txn.Step(func(context.Context, grains.Caller, *string) error { return nil }, nil))
var C = txn.Saga[chan int]("c")
var D = txn.Saga("b", txn.Step(func(context.Context, grains.Caller, *string) error { return nil }, nil).Named("fine"))
var E = made()
var F = A.Keep(1)
var G = txn.Signal[func()]("g")`,
		[]string{
			`the name of A is "a b": give it one of up to 64 letters`, "a function literal has no name by which runs could find their step",
			"the data of C: a channel", `B and D both have the name "saga:b"`, "E must be declared by a direct call of package txn",
			"F must be declared in one expression", "the value of G: a function",
		}},
	{"sagasteps", `import "github.com/martinelli-go/martinelli/txn"
func pay(context.Context, grains.Caller, *string) error { return nil }
func ship(context.Context, grains.Caller, *string) error { return nil }
var A = txn.Saga("a", txn.Call(pay, nil).Pivot(), txn.Step(ship, nil))
var B = txn.Saga("b", txn.Call(pay, nil), txn.Step(ship, nil)).Version(2).Finishes(1, txn.Call(ship, nil).Named("pay"))
var C = txn.Saga("c", txn.Call(pay, nil)).Version(2).Finishes(1, txn.Step(pay, nil))
var D = txn.Saga("d", txn.Call(pay, nil))
var G = txn.Signal[int]("g")
var H = txn.Saga("h", txn.Call(pay, nil).Pivot(), txn.Step(ship, nil))`,
		[]string{
			"saga a: version1 was (call pay) and is now (call pay, step ship), so what was sent or stored before could not be read: " +
				"give the new steps .Version(2)",
			"saga c: version1 was (call pay) and is now (step pay)", "saga d: data was int and is now string",
			"signal g: value was string and is now int", `if pay is the renamed charge, add .Named("charge") to it; else give the new steps .Version(2)`,
		}},
	{"sagaloops", `import "github.com/martinelli-go/martinelli/txn"
func pay(context.Context, grains.Caller, *string) error { return nil }
func ship(context.Context, grains.Caller, *string) error { return nil }
func again(*string) bool { return false }
var payStep = txn.Call(pay, nil)
var A = txn.Saga("added", txn.Call(pay, nil).BackTo("pay", again))
var B = txn.Saga("removed", txn.Call(pay, nil))
var C = txn.Saga("retargeted", txn.Call(pay, nil), txn.Step(ship, nil).BackTo("ship", again))
var D = txn.Saga("extended", payStep.BackTo("pay", again))
var E = txn.Saga("reduced", payStep.Retry(1, 1))
var F = txn.Saga("raised", payStep).Version(2).Finishes(1, payStep.BackTo("pay", again).RateLimit(1, 1).PauseOnFailure())`,
		[]string{
			"saga added: version1 was (call pay) and is now (call pay, back to pay), so what was sent or stored before could not be read: " +
				"give the new steps .Version(2)",
			"saga removed: version1 was (call pay, back to pay) and is now (call pay),",
			"is now (call pay, step ship, back to ship), so what was sent or stored before could not be read: give the new steps .Version(2)",
			"saga extended: version1 was (call pay) and is now (call pay, back to pay)",
			"saga reduced: version1 was (call pay, back to pay) and is now (call pay),",
		}},
	{"sagachildren", `import "github.com/martinelli-go/martinelli/txn"
func next(*string, int) (string, bool) { return "", false }
var A = txn.Saga("a", txn.Children(B, 1, next, nil))
var B = txn.Saga("b", txn.Children(txn.Ref[string]("a"), 1, next, nil).Named("old"))`,
		[]string{`saga a: version1 was (children old) and is now (children b), so what was sent or stored before could not be read: if b is the renamed old, add .Named("old") to it`}},
	{"sagarefs", `import "github.com/martinelli-go/martinelli/txn"
func pay(context.Context, grains.Caller, *string) error { return nil }
var A = txn.Saga("a", txn.Step(pay, nil))
var B, Elsewhere = txn.Ref[int]("a"), txn.Ref[int]("elsewhere")
func inside() { _ = txn.Ref[bool]("a") }
func generic[T any]() txn.SagaOf[T] { return txn.Ref[T]("a") }
var C, D, E txn.SagaOf[string]
func init() { C, D, E = A, txn.Ref[string]("a"), txn.Saga("e", txn.Step(pay, nil)) }`,
		[]string{
			`txn.Ref[int] names the saga a, whose data has the type string: write txn.Ref[string]("a")`, "txn.Ref[bool] names the saga a",
			"E gets its saga from a call after it is declared, so no silo would host that saga: initialize it where it is declared",
		}},
	{"sagadependencies", `import "github.com/martinelli-go/martinelli/txn"
type Box[T any] struct{}
func get[D any](ctx context.Context) D { return txn.Dependency[D](ctx) }
func deep[E any](ctx context.Context) { txn.Dependency[map[string]func(*Box[E])](ctx) }
func pay(ctx context.Context, _ grains.Caller, _ *string) error {
	type local struct{}
	txn.Dependency[[]local](ctx)
	txn.Dependency[Box[error]](ctx)
	return nil
}
var A = txn.Saga("a", txn.Step(pay, nil))`,
		[]string{
			"depends on the type parameter D, so grainc cannot add a parameter for it to Grains: call txn.Dependency with a concrete type",
			"depends on the type parameter E", "the type local of this txn.Dependency is declared inside a function",
		}},
	{"syntax", `
//grain:version 2
type X interface {
	//grain:readonly`, []string{"expected '}'"}},
}
