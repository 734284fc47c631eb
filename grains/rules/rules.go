package rules

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the types that applications write rules with, and newRule, in which all constructors end. newRule erases the
// types of the key and the parts, so that a Book (book.go) can keep all rules together. Rule.admit parses the key and asks
// the Who. It returns a function that asks each Which about one part.

type caller = wire.AtCaller

// Request is what a rule decides about. It is a grains.Caller, and reads variables as a grains.Hook does.
type Request[K comparable] struct {
	caller
	// Principal is who asks; "" for a client without a certificate or a login.
	Principal string
	// Key is that of the variable, the grain, the stream or the group.
	Key K
	// Session says that the request has come through Silo.Edges or Silo.API, and not to the silos' own port.
	Session bool
	// InBlock says that it is a part of an atomic block.
	InBlock bool

	claims *wire.Claims
}

// Single is the type of the key of what has none: a single variable or stream, or a whole view.
type Single = struct{}

// Who says whom a rule is for. It runs during each request, on any goroutine, and may run twice. An error refuses the request,
// and its text goes to the client. The error of a read is no refusal: a device keeps its change, and tries again.
type Who[K comparable] = func(ctx context.Context, r Request[K]) (bool, error)

// Which says which elements, amounts or arguments a rule allows. All of a rule's must allow one. It runs only if the rule's
// [Who] has said yes, and its errors mean the same.
type Which[K comparable, E any] = func(ctx context.Context, r Request[K], e E) (bool, error)

// Anybody is the [Who] of all clients and devices, also those without a principal.
func Anybody[K comparable](context.Context, Request[K]) (bool, error) { return true, nil }

// SignedIn is the [Who] of all that have a principal.
func SignedIn[K comparable](_ context.Context, r Request[K]) (bool, error) {
	return r.Principal != "", nil
}

// Owner is the [Who] of the principal whose name is the key.
func Owner[K ~string](_ context.Context, r Request[K]) (bool, error) {
	return r.Principal != "" && r.Principal == string(r.Key), nil
}

// ByPort is the [Who] of all clients at the silos' own port, such as your own servers and siloctl.
func ByPort[K comparable](_ context.Context, r Request[K]) (bool, error) { return !r.Session, nil }

// Declared is the declaration of a variable, a family, a stream or a saga. K is the type of its keys. T is that of a
// variable's handle, a stream's events or a saga's data.
type Declared[K comparable, T any] interface {
	Declaration() (name string, key K, t T)
}

// Rule allows something. The functions of this package make one.
type Rule struct {
	name string // of the function that has made it
	kind string
	site callSite
	// actions returns what the rule allows of its kind, or what is wrong with the rule.
	actions func(wire.Kind) ([]action, error)
	// admit asks the rule's Who about the request and its key. After a yes it returns the function that decides about parts,
	// and else nil.
	admit func(ctx context.Context, key string) (allows, error)
	// parts returns what the request gives and what it takes away. It is nil if the rule decides about whole requests.
	parts func(ctx context.Context) (given, taken []any, err error)
}

// Kinds returns the names of the kinds that some rules are about, in their order. [Admin] and [Others] name none.
func Kinds(all []Rule) (names []string) {
	for _, r := range all {
		if r.kind != "" && !slices.Contains(names, r.kind) {
			names = append(names, r.kind)
		}
	}

	return names
}

// allows decides about one part of a request.
type allows func(part any) (bool, error)

// action is what a request does: the name of a method, or one of the constants.
type action string

const (
	// These begin with a space, so that no method has such a name.
	reads   action = " read"
	lists   action = " list"
	ranges  action = " range"
	follows action = " follow"
	groups  action = " group"
	writes  action = " write"
	gives   action = " give"
	takes   action = " take"
	updates action = " update"
	commits action = " commit"
	locks   action = " lock"

	everything action = " everything"
	unruled    action = " unruled"
)

func always(a ...action) func(wire.Kind) ([]action, error) {
	return func(wire.Kind) ([]action, error) { return a, nil }
}

func request[K comparable](ctx context.Context, key K) Request[K] {
	a := wire.AskedOf(ctx)
	return Request[K]{wire.NewCaller(a.Place), a.Origin.Principal, key, a.Origin.Session, a.InBlock, a.Claims}
}

// keyed returns a rule whose Request.Key is parsed from the text of a key. For Single that text must be empty.
//
//go:noinline
func keyed[K comparable, E any](name, kind string, actions func(wire.Kind) ([]action, error), who Who[K], which ...Which[K, E]) Rule {
	keys, err := wire.KeyCodecFor[K]()
	var none K
	_, single := any(none).(Single)
	if err != nil && !single {
		return Rule{name: name, kind: kind, actions: func(wire.Kind) ([]action, error) { return nil, err }}
	}

	return newRule(name, kind, actions, who, which, func(_ context.Context, text string) (K, bool) {
		if single {
			return none, text == ""
		}
		key, err := keys.Parse(text)
		return key, err == nil && keys.Text(key) == text // another spelling names another grain or variable
	})
}

//go:noinline
func newRule[K comparable, E any](name, kind string, actions func(wire.Kind) ([]action, error),
	who Who[K], which []Which[K, E], keyOf func(context.Context, string) (K, bool)) Rule {
	lacks := who == nil
	for _, f := range which {
		lacks = lacks || f == nil
	}

	if lacks {
		actions = func(wire.Kind) ([]action, error) {
			return nil, errors.New("it has a nil function. To allow all, pass rules.Anybody")
		}
	}

	return Rule{name: name, kind: kind, site: newCallSite(), actions: actions, admit: func(ctx context.Context, text string) (allows, error) {
		key, ok := keyOf(ctx, text)
		if !ok {
			return nil, nil
		}

		r := request(ctx, key)
		if ok, err := who(ctx, r); !ok || err != nil {
			return nil, err
		}
		if len(which) == 0 {
			return allowsAll, nil
		}

		return func(part any) (bool, error) {
			e, _ := part.(E) // a nil reference is no E
			for _, f := range which {
				if ok, err := f(ctx, r, e); !ok || err != nil {
					return false, err
				}
			}

			return true, nil
		}, nil
	}}
}

func allowsAll(any) (bool, error) { return true, nil }

func anyKey(context.Context, string) (Single, bool) { return Single{}, true }

// Admin allows everything to some principals, such as your own servers and administrators.
func Admin(who Who[Single]) Rule {
	return newRule[Single, any]("Admin", "", always(everything), who, nil, anyKey)
}

// Others allows everything with the variables, grains, streams, sagas and views that no rule is about. With Others(Anybody) these
// are left to Config.Authorize and Config.AuthorizeRead, so an application can move to rules step by step.
//
// That includes a view, or any operator of a graph, over a variable that has rules.
func Others(who Who[Single]) Rule {
	return newRule[Single, any]("Others", "", always(unruled), who, nil, anyKey)
}
