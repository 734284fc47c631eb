package rules

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo builds its Book when it starts. cluster/internal/guard then calls MayAccess or MayRead for each request of a client or a
// device, from any goroutine. These methods look up the rules for the request's kind and action. One rule may allow the whole
// request, or several rules may each allow some items of a write, such as some of the elements that it adds. The rules Admin and
// Others are tried last. wire.AskedOf returns the request that is being authorized, and its field Early is true while the
// request is not decoded yet.

// Book is the index of a silo's authorization rules. It is exported for silos, with no compatibility promise.
type Book struct {
	index    map[ruleKey][]*Rule
	hasRules map[string]bool // the kinds that have at least one rule
}

// ruleKey is the key by which rules are looked up. The kind is "" for Admin and Others.
type ruleKey struct {
	kind   string
	action action
}

// NewBook validates rules against the kinds that a silo hosts, and indexes them.
func NewBook(rules []Rule, kinds map[string]wire.Kind) (*Book, error) {
	// The variable record.Name, in which dataflow processes record their output, contains copies of the elements of other
	// variables, so Others must not cover them.
	b := &Book{index: map[ruleKey][]*Rule{}, hasRules: map[string]bool{record.Name: true}}
	for i, r := range rules {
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

		b.hasRules[r.kind] = true
		for _, a := range actions {
			b.index[ruleKey{r.kind, a}] = append(b.index[ruleKey{r.kind, a}], &r)
		}
	}

	return b, nil
}

// Leaves reports whether a kind has no rules of its own, and is covered by an [Others] rule instead.
func (b *Book) Leaves(kind string) bool {
	return !b.hasRules[kind] && len(b.index[ruleKey{"", actionOthers}]) > 0
}

var (
	errNoRule        = errors.New("no rule allows it")
	errInTransaction = errors.New("no rule allows it inside the caller's own atomic block. Call it outside, or add rules.InBlock, " +
		"or rules.InBlockOf for a saga or a stream")
)

// evaluation checks one request on the grain, variable or view id. It collects the reason why the rules have not allowed it.
type evaluation struct {
	*Book
	ctx    context.Context
	id     wire.ID
	reason error
}

// recordError keeps the first error, unless a later error means that a rule could not decide: that rule might have allowed the
// request.
func (v *evaluation) recordError(err error) {
	if err != nil && (v.reason == nil || Undecided(err) && !Undecided(v.reason)) {
		v.reason = err
	}
}

// Undecided reports whether the error of a rule or a hook means that it could not decide, as when a read has failed. Such an
// error is not a denial.
func Undecided(err error) bool {
	return errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// allowsWhole reports whether one rule allows all of the request.
func (v *evaluation) allowsWhole(kind string, a action) bool {
	for _, r := range v.index[ruleKey{kind, a}] {
		allows, err := r.admit(v.ctx, v.id.Key())
		v.recordError(err)
		if allows == nil {
			continue
		}
		if r.items == nil || wire.AskedOf(v.ctx).Early {
			return true
		}

		added, _, err := r.items(v.ctx)
		v.recordError(err)
		if err == nil && v.allowsEach(added, allows) {
			return true
		}
	}

	return false
}

// opaqueItem is an item that has no value to pass to a Which. It is allowed by any rule whose Who has returned true.
type opaqueItem struct{}

// allowsEach reports whether each item is allowed by at least one of the filters.
func (v *evaluation) allowsEach(items []any, filters ...itemFilter) bool {
	for _, item := range items {
		_, isOpaque := item.(opaqueItem)
		allowed := isOpaque && len(filters) > 0
		for i := 0; i < len(filters) && !allowed; i++ {
			var err error
			allowed, err = filters[i](item)
			v.recordError(err)
		}

		if !allowed {
			return false
		}
	}

	return true
}

// allowsByItems reports whether rules allow everything that a write adds and removes. Different rules may allow different items.
// The operation is decoded only if the Who of at least one such rule has returned true.
func (v *evaluation) allowsByItems() bool {
	addFilters, addRule := v.matchingRules(actionAdd)
	removeFilters, removeRule := v.matchingRules(actionRemove)
	rule := cmp.Or(removeRule, addRule)
	if rule == nil || wire.AskedOf(v.ctx).Early {
		return rule != nil
	}

	added, removed, err := rule.items(v.ctx)
	v.recordError(err)
	return err == nil && v.allowsEach(added, addFilters...) && v.allowsEach(removed, removeFilters...)
}

// allowsUpdate reports whether a write is an update of the records in a map with variable.MergeFields, and rules allow each field
// that it changes.
func (v *evaluation) allowsUpdate() bool {
	filters, rule := v.matchingRules(actionUpdate)
	if rule == nil || wire.AskedOf(v.ctx).Early {
		return rule != nil
	}

	fields, _, err := rule.items(v.ctx)
	v.recordError(err)

	for _, f := range fields {
		if !v.allowsEach([]any{f}, filters...) {
			v.recordError(fmt.Errorf("no rule allows this update of the field %s", f.(changedField).name))
			return false
		}
	}

	return err == nil && len(fields) > 0
}

// matchingRules evaluates the Who of each rule about an action on the variable. It returns the item filters of the rules whose
// Who has returned true, and the last such rule.
func (v *evaluation) matchingRules(a action) (filters []itemFilter, last *Rule) {
	for _, r := range v.index[ruleKey{v.id.Kind(), a}] {
		allows, err := r.admit(v.ctx, v.id.Key())
		v.recordError(err)
		if allows != nil {
			filters = append(filters, allows)
			last = r
		}
	}

	return filters, last
}

// result returns the error for a request, or nil if it is allowed. If the rules about its kind have not allowed it, an Admin rule
// still may. So may an Others rule, if the kind has no rules.
func (v *evaluation) result(allowed bool) error {
	if allowed || v.allowsWhole("", actionAdmin) || !v.hasRules[v.id.Kind()] && v.allowsWhole("", actionOthers) {
		return nil
	}
	if v.reason != nil {
		return v.reason
	}

	return errNoRule
}

// MayAccess returns nil if a call or a write is allowed, and otherwise the reason for the denial. ctx must carry a wire.Asked.
func (b *Book) MayAccess(ctx context.Context, a wire.Access) error {
	if !a.Variable.IsZero() {
		v := evaluation{Book: b, ctx: ctx, id: a.Variable}
		return v.result(v.allowsWhole(a.Variable.Kind(), actionWrite) || v.allowsUpdate() || v.allowsByItems())
	}

	v := evaluation{Book: b, ctx: ctx, id: a.Grain}
	if a.Method == "" {
		return v.result(v.allowsWhole(a.Grain.Kind(), actionCommit))
	}

	allowed := v.allowsWhole(a.Grain.Kind(), action(a.Method))
	if allowed && wire.AskedOf(ctx).InBlock {
		allowed = v.allowsWhole(a.Grain.Kind(), actionLock)
		if !allowed {
			v.recordError(errInTransaction)
		}
	}

	return v.result(allowed)
}

// MayRead returns nil if a read is allowed, and otherwise the reason for the denial. ctx must carry a wire.Asked.
func (b *Book) MayRead(ctx context.Context, r wire.Reading) error {
	v := evaluation{Book: b, ctx: ctx, id: r.Variable}
	switch {
	case r.View != "":
		v.id = wire.NewID(r.View, "")
		return v.result(v.allowsWhole(r.View, actionFollow) || v.allowsWhole(r.View, actionGroup))
	case r.Keys:
		if r.Variable.Key() != "" && v.allowsWhole(r.Variable.Kind(), actionRange) {
			return nil
		}
		v.id = wire.NewID(r.Variable.Kind(), "")
		return v.result(v.allowsWhole(r.Variable.Kind(), actionList))
	}

	return v.result(v.allowsWhole(r.Variable.Kind(), actionRead))
}
