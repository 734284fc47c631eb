package rules

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Update allows updating the listed fields of the records in a map with variable.MergeFields. fields lists their Go names, and a
// silo refuses to start if the struct lacks one. An update is refused unless each field that it changes is allowed, by this rule
// or another. A handle's Patch changes each field that it names. Its Update and Patch also require [Read].
//
// Which runs only if the update changes a listed field. It sees the key and the changed fields, and not the rest of the record.
// So put the owner into the key, or into a field that no rule lists. Updates merge after they were allowed, so no rule can
// enforce a condition that spans two fields.
//
// A client with a newer or older build may change a field that the silos' build does not have, because the field was added
// or dropped in between. No Update rule can allow such an update.
//
// The silos store an allowed update even if its record does not exist. It takes up storage until that key of the map is set
// or removed. Quota.Written limits how much a principal can store in this way.
func Update[K, M comparable, V any](v Declared[K, *variable.MapHandle[M, V]], who Who[K], fields []string, which ...Which[K, variable.Patch[M, V]]) Rule {
	kind, _, _ := v.Declaration()
	fields = slices.Clone(fields)
	r := keyedRule("Update", kind, updateActions(fields), who, which...)
	r.items = func(ctx context.Context) (changed, _ []any, err error) {
		patches, err := variable.Patches[M, V](ctx)
		for _, p := range patches {
			changed = appendFields(changed, p.Fields, p)
		}
		return changed, nil, err
	}

	return r.onlyFields(fields)
}

// changedField is an item of an update: one field of a variable.Patch.
type changedField struct {
	name  string
	patch any
}

func appendFields(items []any, names []string, patch any) []any {
	for _, name := range names {
		items = append(items, changedField{name, patch})
	}
	return items
}

func updateActions(fields []string) func(wire.Kind) ([]action, error) {
	return func(k wire.Kind) ([]action, error) {
		var known []string
		if k.Variable() != nil {
			if l, ok := k.Variable().Lattice.(interface{ RecordFields() []string }); ok {
				known = l.RecordFields()
			}
		}

		if len(known) == 0 {
			return nil, errors.New("that is not a map with variable.MergeFields. Use Put")
		}
		if len(fields) == 0 {
			return nil, fmt.Errorf("it lists no field. Choose from %q", known)
		}

		for _, name := range fields {
			if !slices.Contains(known, name) {
				return nil, fmt.Errorf("the records have no field %q. Choose from %q", name, known)
			}
		}

		return []action{actionUpdate}, nil
	}
}

// onlyFields returns a rule that can allow only the changedField items with one of these names. It passes the whole patch to the
// filter of r.
func (r Rule) onlyFields(names []string) Rule {
	admit := r.admit
	r.admit = func(ctx context.Context, key string) (itemFilter, error) {
		allowsPatch, err := admit(ctx, key)
		if allowsPatch == nil {
			return nil, err
		}

		return func(item any) (bool, error) {
			if f := item.(changedField); slices.Contains(names, f.name) {
				return allowsPatch(f.patch)
			}
			return false, nil
		}, err
	}

	return r
}
