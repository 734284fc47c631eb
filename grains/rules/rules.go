package rules

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the types that applications write rules with, and newRule, which all constructors call. newRule erases the
// types of the key and the items, so that a Book (book.go) can keep all rules together. Rule.admit parses the key and evaluates
// the Who. It returns a function that evaluates each Which for one item. wire.AskedOf returns the request that is being
// authorized.

type caller = wire.AtCaller

// Request is what a rule decides about. It is a grains.Caller, and reads variables as a grains.Hook does.
type Request[K comparable] struct {
	caller
	// Principal identifies the requester. It is "" for a client without a certificate or a login.
	Principal string
	// Key is the key of the variable, the grain, the stream or the group of a view's rows.
	Key K
	// Session reports whether the request came through Silo.Edges or Silo.API, rather than the silos' own port.
	Session bool
	// InBlock reports whether the request is part of a transaction.
	InBlock bool

	claims *wire.Claims
}

// Single is the key type of things that have no key: a single variable or stream, or a whole view.
type Single = struct{}

// Who decides to whom a rule applies. It runs during each request, on any goroutine, and may run twice. An error denies the
// request, and its text is sent to the client. An error from a failed read is not a denial: a device keeps its change, and
// retries.
type Who[K comparable] = func(ctx context.Context, r Request[K]) (bool, error)

// Which decides which elements, amounts or arguments a rule allows. If a rule has several Which functions, all of them must
// return true. A Which runs only if the rule's [Who] has returned true, and its errors mean the same as those of a Who.
type Which[K comparable, E any] = func(ctx context.Context, r Request[K], e E) (bool, error)

// Anybody is a [Who] that matches all clients and devices, including those without a principal.
func Anybody[K comparable](context.Context, Request[K]) (bool, error) { return true, nil }

// SignedIn is a [Who] that matches all clients and devices that have a principal.
func SignedIn[K comparable](_ context.Context, r Request[K]) (bool, error) {
	return r.Principal != "", nil
}

// Owner is a [Who] that matches the principal whose name equals the key.
func Owner[K ~string](_ context.Context, r Request[K]) (bool, error) {
	return r.Principal != "" && r.Principal == string(r.Key), nil
}

// ByPort is a [Who] that matches all clients at the silos' own port, such as your own servers and siloctl.
func ByPort[K comparable](_ context.Context, r Request[K]) (bool, error) { return !r.Session, nil }

// Declared is the declaration of a variable, a family, a stream or a saga. K is the type of its keys. T is the type of a
// variable's handle, a stream's events or a saga's data.
type Declared[K comparable, T any] interface {
	Declaration() (name string, key K, t T)
}

// Rule allows some requests. Use the functions of this package to create one.
type Rule struct {
	name string // the name of the constructor, such as "Read"
	kind string
	site callSite
	// actions returns the actions that the rule allows on its kind, or an error if the rule is invalid.
	actions func(wire.Kind) ([]action, error)
	// admit evaluates the rule's Who for the request and its key. If the Who returns true, admit returns the filter for the
	// request's items. Otherwise it returns nil.
	admit func(ctx context.Context, key string) (itemFilter, error)
	// items returns the items that the request adds and removes. It is nil if the rule decides about whole requests.
	items func(ctx context.Context) (added, removed []any, err error)
}

// Kinds returns the names of the kinds that the given rules are about, in the order of the rules. [Admin] and [Others] name no
// kind.
func Kinds(rules []Rule) (names []string) {
	for _, r := range rules {
		if r.kind != "" && !slices.Contains(names, r.kind) {
			names = append(names, r.kind)
		}
	}

	return names
}

// itemFilter reports whether one item of a request is allowed.
type itemFilter func(item any) (bool, error)

// action is what a request does: the name of a method, or one of the constants.
type action string

const (
	// These begin with a space, so that no method has such a name.
	actionRead   action = " read"
	actionList   action = " list"   // list the keys of a family
	actionRange  action = " range"  // hold a range of those keys
	actionFollow action = " follow" // read a whole view
	actionGroup  action = " group"  // read the rows of one key of a view
	actionWrite  action = " write"
	actionAdd    action = " add"
	actionRemove action = " remove"
	actionUpdate action = " update"
	actionCommit action = " commit" // write a grain's state in a transaction that the client commits
	actionLock   action = " lock"   // call a grain in the client's own transaction

	actionAdmin  action = " admin"
	actionOthers action = " others"
)

// fixedActions returns a Rule.actions function that returns the same actions for any kind.
func fixedActions(a ...action) func(wire.Kind) ([]action, error) {
	return func(wire.Kind) ([]action, error) { return a, nil }
}

func newRequest[K comparable](ctx context.Context, key K) Request[K] {
	a := wire.AskedOf(ctx)
	return Request[K]{wire.NewCaller(a.Place), a.Origin.Principal, key, a.Origin.Session, a.InBlock, a.Claims}
}

// keyedRule returns a rule whose Request.Key is parsed from the text of a key. For Single that text must be empty.
//
//go:noinline
func keyedRule[K comparable, E any](name, kind string, actions func(wire.Kind) ([]action, error), who Who[K], which ...Which[K, E]) Rule {
	keys, err := wire.KeyCodecFor[K]()
	var zero K
	_, single := any(zero).(Single)
	if err != nil && !single {
		return Rule{name: name, kind: kind, actions: func(wire.Kind) ([]action, error) { return nil, err }}
	}

	return newRule(name, kind, actions, who, which, func(_ context.Context, text string) (K, bool) {
		if single {
			return zero, text == ""
		}
		key, err := keys.Parse(text)
		return key, err == nil && keys.Text(key) == text // another spelling names another grain or variable
	})
}

//go:noinline
func newRule[K comparable, E any](name, kind string, actions func(wire.Kind) ([]action, error),
	who Who[K], which []Which[K, E], keyOf func(context.Context, string) (K, bool)) Rule {
	hasNil := who == nil
	for _, f := range which {
		hasNil = hasNil || f == nil
	}

	if hasNil {
		actions = func(wire.Kind) ([]action, error) {
			return nil, errors.New("it has a nil function. To allow all, pass rules.Anybody")
		}
	}

	return Rule{name: name, kind: kind, site: newCallSite(), actions: actions, admit: func(ctx context.Context, text string) (itemFilter, error) {
		key, ok := keyOf(ctx, text)
		if !ok {
			return nil, nil
		}

		r := newRequest(ctx, key)
		if ok, err := who(ctx, r); !ok || err != nil {
			return nil, err
		}
		if len(which) == 0 {
			return allowsAll, nil
		}

		return func(item any) (bool, error) {
			e, _ := item.(E) // a nil reference fails the assertion, and gives the zero E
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
	return newRule[Single, any]("Admin", "", fixedActions(actionAdmin), who, nil, anyKey)
}

// Others allows every request on the variables, grains, streams, sagas and views that have no rule. With Others(Anybody) these
// are left to Config.Authorize and Config.AuthorizeRead, so an application can adopt rules step by step.
//
// That includes a view, or any operator of a graph, over a variable that has rules.
func Others(who Who[Single]) Rule {
	return newRule[Single, any]("Others", "", fixedActions(actionOthers), who, nil, anyKey)
}
