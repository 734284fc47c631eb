package rules

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo makes its Book when it starts. cluster/internal/guard then calls MayAccess or MayRead for each request of a client
// or a device, from any goroutine. They look up the rules for the request's kind and action. One rule may allow the whole
// request, or several may allow the parts of a write between them. The rules Admin and Others are tried last.

// Book is the rules of a silo. It is exported for silos, with no compatibility promise.
type Book struct {
	about map[subject][]*Rule
	ruled map[string]bool // the kinds that a rule is about
}

// subject is what rules are looked up by. The kind is "" for Admin and Others.
type subject struct {
	kind   string
	action action
}

// NewBook checks rules against the kinds of a silo.
func NewBook(all []Rule, kinds map[string]wire.Kind) (*Book, error) {
	// The records of processes repeat the elements of other variables, so Others is not about them.
	b := &Book{about: map[subject][]*Rule{}, ruled: map[string]bool{record.Name: true}}
	for i, r := range all {
		if r.actions == nil {
			return nil, fmt.Errorf("has a zero Rule at index %d. Remove it", i)
		}

		k, hosted := kinds[r.kind]
		if !hosted && r.kind != "" {
			return nil, fmt.Errorf("has a rule %s about %s, which is not in Config.Grains. Add the Grains() of its package", r.name, r.kind)
		}

		actions, err := r.actions(k)
		if err != nil {
			return nil, fmt.Errorf("has a wrong rule %s at index %d, about %q: %w", r.name, i, r.kind, err)
		}

		b.ruled[r.kind] = true
		for _, a := range actions {
			b.about[subject{r.kind, a}] = append(b.about[subject{r.kind, a}], &r)
		}
	}

	return b, nil
}

// Leaves says whether a kind is left to a rule [Others].
func (b *Book) Leaves(kind string) bool {
	return !b.ruled[kind] && len(b.about[subject{"", unruled}]) > 0
}

var (
	errNoRule  = errors.New("no rule allows it")
	errInBlock = errors.New("no rule allows it inside the caller's own atomic block. Call it outside, or add rules.InBlock, " +
		"or rules.InBlockOf for a saga or a stream")
)

// verdict is the decision about one request, on the grain, variable or view id. It collects why rules have not allowed it.
type verdict struct {
	*Book
	ctx context.Context
	id  wire.ID
	why error
}

// note keeps the first error, unless a later one says that a rule could not decide: that rule might have allowed the request.
func (v *verdict) note(err error) {
	if err != nil && (v.why == nil || Undecided(err) && !Undecided(v.why)) {
		v.why = err
	}
}

// Undecided says whether the error of a rule or a hook means that it could not decide, as when a read has failed. That is no
// refusal.
func Undecided(err error) bool {
	return errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// allowsWhole says whether one rule allows all of the request.
func (v *verdict) allowsWhole(kind string, a action) bool {
	for _, r := range v.about[subject{kind, a}] {
		allows, err := r.admit(v.ctx, v.id.Key())
		v.note(err)
		if allows == nil {
			continue
		}
		if r.parts == nil || wire.AskedOf(v.ctx).Early {
			return true
		}

		given, _, err := r.parts(v.ctx)
		v.note(err)
		if err == nil && v.allowsEach(given, allows) {
			return true
		}
	}

	return false
}

// blank is a part that has no value to show to a Which. Any rule allows it whose Who has said yes.
type blank struct{}

// allowsEach says whether each part is allowed by one of some rules.
func (v *verdict) allowsEach(parts []any, some ...allows) bool {
	for _, part := range parts {
		_, isBlank := part.(blank)
		allowed := isBlank && len(some) > 0
		for i := 0; i < len(some) && !allowed; i++ {
			var err error
			allowed, err = some[i](part)
			v.note(err)
		}

		if !allowed {
			return false
		}
	}

	return true
}

// allowsByParts says whether rules allow all that a write adds (gives) and removes (takes). Different rules may allow
// different parts. The operation is decoded only if the Who of at least one such rule has said yes.
func (v *verdict) allowsByParts() bool {
	givers, giver := v.admitted(gives)
	takers, taker := v.admitted(takes)
	one := cmp.Or(taker, giver)
	if one == nil || wire.AskedOf(v.ctx).Early {
		return one != nil
	}

	given, taken, err := one.parts(v.ctx)
	v.note(err)
	return err == nil && v.allowsEach(given, givers...) && v.allowsEach(taken, takers...)
}

// allowsUpdate says whether a write is an update of records, and rules allow each field that it changes.
func (v *verdict) allowsUpdate() bool {
	some, one := v.admitted(updates)
	if one == nil || wire.AskedOf(v.ctx).Early {
		return one != nil
	}

	fields, _, err := one.parts(v.ctx)
	v.note(err)

	for _, f := range fields {
		if !v.allowsEach([]any{f}, some...) {
			v.note(fmt.Errorf("no rule allows this update of the field %s", f.(changedField).name))
			return false
		}
	}

	return err == nil && len(fields) > 0
}

// admitted asks the Who of each rule about an action on the variable. It returns the functions of those that have said yes,
// and the last such rule.
func (v *verdict) admitted(a action) (some []allows, last *Rule) {
	for _, r := range v.about[subject{v.id.Kind(), a}] {
		allows, err := r.admit(v.ctx, v.id.Key())
		v.note(err)
		if allows != nil {
			some = append(some, allows)
			last = r
		}
	}

	return some, last
}

// end returns the error for a request, or nil if it is allowed. If the rules about its kind have not allowed it, Admin may.
// Others may too, for a kind without rules.
func (v *verdict) end(allowed bool) error {
	if allowed || v.allowsWhole("", everything) || !v.ruled[v.id.Kind()] && v.allowsWhole("", unruled) {
		return nil
	}
	if v.why != nil {
		return v.why
	}

	return errNoRule
}

// MayAccess says why a call or a write is not allowed. ctx has a wire.Asked.
func (b *Book) MayAccess(ctx context.Context, a wire.Access) error {
	if !a.Variable.IsZero() {
		v := verdict{Book: b, ctx: ctx, id: a.Variable}
		return v.end(v.allowsWhole(a.Variable.Kind(), writes) || v.allowsUpdate() || v.allowsByParts())
	}

	v := verdict{Book: b, ctx: ctx, id: a.Grain}
	if a.Method == "" {
		return v.end(v.allowsWhole(a.Grain.Kind(), commits))
	}

	allowed := v.allowsWhole(a.Grain.Kind(), action(a.Method))
	if allowed && wire.AskedOf(ctx).InBlock {
		allowed = v.allowsWhole(a.Grain.Kind(), locks)
		if !allowed {
			v.note(errInBlock)
		}
	}

	return v.end(allowed)
}

// MayRead says why a read is not allowed. ctx has a wire.Asked.
func (b *Book) MayRead(ctx context.Context, r wire.Reading) error {
	v := verdict{Book: b, ctx: ctx, id: r.Variable}
	switch {
	case r.View != "":
		v.id = wire.NewID(r.View, "")
		return v.end(v.allowsWhole(r.View, follows) || v.allowsWhole(r.View, groups))
	case r.Keys:
		if r.Variable.Key() != "" && v.allowsWhole(r.Variable.Kind(), ranges) {
			return nil
		}
		v.id = wire.NewID(r.Variable.Kind(), "")
		return v.end(v.allowsWhole(r.Variable.Kind(), lists))
	}

	return v.end(v.allowsWhole(r.Variable.Kind(), reads))
}
