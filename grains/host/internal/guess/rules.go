// Package guess finds plans for atomic blocks that have none. The keys of the grains that a block calls are mostly among the
// arguments of its method. A [Method] learns from finished blocks where they are, and says when a plan pays.
//
// No result depends on a guess. The package has no clock and does no I/O.
package guess

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// path names a part of the arguments, by a hash of the fields that lead to it. All elements of a list have the same.
type path uint64

const (
	ownKey path = iota
	arguments
)

func (p path) field(i int) path { return (p+1)*1099511628211 + path(i) }

// deepest bounds the search in nested arguments.
const deepest = 8

// source has the values at one path, as the texts of keys.
type source struct {
	path path
	keys []string
}

// Call is a call of a method, with all of its arguments that could be keys.
type Call struct {
	own     wire.ID
	sources []source
}

// NewCall looks at the arguments of a call of the grain own. It calls no method of theirs.
func NewCall(own wire.ID, args any) Call {
	c := Call{own: own, sources: make([]source, 0, 4)}
	c.add(ownKey, own.Key())
	c.search(arguments, reflect.ValueOf(args), deepest)
	return c
}

func (c *Call) search(at path, v reflect.Value, depth int) {
	if depth--; depth < 0 {
		return
	}
	switch kind := v.Kind(); {
	case kind == reflect.String:
		c.add(at, v.String())
	case v.CanInt():
		c.add(at, strconv.FormatInt(v.Int(), 10))
	case v.CanUint():
		c.add(at, strconv.FormatUint(v.Uint(), 10))
	case kind == reflect.Pointer, kind == reflect.Interface:
		c.search(at, v.Elem(), depth)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			c.search(at.field(i), v.Field(i), depth)
		}
	case kind == reflect.Map:
		for key, value := range v.Seq2() {
			c.search(at.field(0), key, depth)
			c.search(at.field(1), value, depth)
		}
	case kind != reflect.Slice && kind != reflect.Array:
	case v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			c.search(at, v.Index(i), depth)
		}
	case v.Len() == 16:
		var key [16]byte
		for i := range key {
			key[i] = byte(v.Index(i).Uint())
		}
		c.add(at, wire.BytesKey(key))
	}
}

func (c *Call) add(at path, key string) {
	if s := c.source(at); s != nil {
		s.keys = append(s.keys, key)
		return
	}
	c.sources = append(c.sources, source{at, []string{key}})
}

func (c *Call) source(at path) *source {
	for i := range c.sources {
		if c.sources[i].path == at {
			return &c.sources[i]
		}
	}
	return nil
}

// rule says that a block calls a grain of one kind for each key at a path.
type rule struct {
	path path
	kind string
}

// rules make a plan of a call. Fixed has the grains that no argument names.
type rules struct {
	named []rule
	fixed []wire.ID
}

// plan leaves out the call's own grain.
func (r rules) plan(c Call) []wire.ID {
	plan := append(make([]wire.ID, 0, 4), r.fixed...)
	for _, one := range r.named {
		if s := c.source(one.path); s != nil {
			for _, key := range s.keys {
				plan = append(plan, wire.NewID(one.kind, key))
			}
		}
	}
	return slices.DeleteFunc(plan, func(id wire.ID) bool { return id == c.own })
}

// foresee says whether the plan for c has just the grains that were called.
func (r rules) foresee(c Call, called []wire.ID) bool {
	plan := r.plan(c)
	return len(plan) <= wire.MaxPlan && within(called, plan) && within(plan, called)
}

// learn returns rules that foresee a block. Long lists go first: a single number may equal a key by chance.
func learn(c Call, called []wire.ID) rules {
	var kinds []string
	for _, id := range called {
		if !slices.Contains(kinds, id.Kind()) {
			kinds = append(kinds, id.Kind())
		}
	}
	r := rules{fixed: slices.Clone(called)}
	longer := func(a, b source) int { return cmp.Compare(len(b.keys), len(a.keys)) }
	for _, s := range slices.SortedStableFunc(slices.Values(c.sources), longer) {
		for _, kind := range kinds {
			one := rule{s.path, kind}
			if named := (rules{named: []rule{one}}).plan(c); len(named) > 0 && within(named, r.fixed) {
				r.named = append(r.named, one)
				r.fixed = slices.DeleteFunc(r.fixed, func(id wire.ID) bool { return slices.Contains(named, id) })
			}
		}
	}
	return r
}

func within(some, all []wire.ID) bool {
	return !slices.ContainsFunc(some, func(id wire.ID) bool { return !slices.Contains(all, id) })
}

// crosses says whether a block has two grains of one kind. Other blocks of one method take their locks in one order anyway.
func crosses(own wire.ID, called []wire.ID) bool {
	for i, id := range called {
		if id.Kind() == own.Kind() || slices.ContainsFunc(called[:i], func(o wire.ID) bool { return o.Kind() == id.Kind() }) {
			return true
		}
	}
	return false
}
