// Package schema reports whether one build of an application can read what another has stored. It compares the schemas that the
// code generator grainc writes, kind by kind, and does no I/O. A kind is a declared grain type, variable, view or the like.
// Package builds decides from the differences whether a build may start.
//
// A part (wire.PartSchema) is what a kind stores under one name or number: a state, the arguments of a method, the value of a
// variable. It has a type for each of its versions, and each migration adds a version.
package schema

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Kind is the schema of one kind, with all types that it names.
type Kind struct {
	wire.KindSchema
	Types map[string]wire.TypeSchema `json:"types,omitempty"`
	// Lineage is set if a grain's interface is declared in another package. It is the fingerprint that the interface had when its
	// methods were first numbered. The earlier names of those methods are then unknown, and their numbers keep their meaning as
	// long as the lineage is unchanged.
	Lineage uint64 `json:"lineage,omitempty"`
	// Replicas is a variable's replica count, as in wire.VariableKind.
	Replicas int `json:"replicas,omitempty"`
	// Global reports whether a variable is global.
	Global bool `json:"global,omitempty"`
	// Group is a grain's setting of //grain:group, as in wire.KindOptions.
	Group wire.Grouping `json:"group,omitempty"`
}

// Of returns the schema of a kind. It returns false if the generated code has none.
func Of(k wire.Kind) (Kind, bool) {
	described, types := k.Schema()
	if described == nil {
		return Kind{}, false
	}

	s := Kind{KindSchema: *described, Types: map[string]wire.TypeSchema{}, Group: k.Grouping()}
	for _, p := range s.Parts {
		for _, name := range p.Types {
			s.include(name, types)
		}
	}

	if v := k.Variable(); v != nil {
		s.Replicas = v.Replicas
		s.Global = v.Global
	}

	if g := k.Grain(); s.Is == wire.IsGrain && g != nil && g.Of != nil && !slices.ContainsFunc(s.Parts, isMethod) {
		s.addForeignMethods(g)
	}

	return s, true
}

func (k *Kind) include(name string, types map[string]wire.TypeSchema) {
	t, composed := types[name]
	if _, known := k.Types[name]; known || !composed {
		return
	}

	k.Types[name] = t
	for _, typeArg := range t.Of {
		k.include(typeArg, types)
	}

	for _, f := range t.Fields {
		k.include(f.Type, types)
	}
}

// addForeignMethods adds the methods of an interface that is declared in another package. That package's lock file, in which
// grainc records numbers, has numbered them.
func (k *Kind) addForeignMethods(g *wire.GrainKind) {
	k.Lineage, k.Parts = g.Of.Lineage, slices.Clone(k.Parts)
	for _, m := range g.Methods {
		if m == nil {
			continue
		}

		info := m.Info()
		partType := wire.IsMethod
		if info.Durable || info.Reminder {
			partType = wire.IsCall
		}

		k.Parts = append(k.Parts, wire.PartSchema{Is: partType, Number: info.Number, Name: info.Name})
	}
}

// Encode returns the stored form, which is JSON. Equal schemas give equal bytes.
func (k Kind) Encode() []byte {
	b, err := json.Marshal(k)
	if err != nil {
		panic(err) // it holds strings and numbers only
	}
	return b
}

// Decode reads what Encode returned.
func Decode(b []byte) (k Kind, err error) {
	if err := json.Unmarshal(b, &k); err != nil {
		return Kind{}, fmt.Errorf("the schema of a kind: %w", err)
	}
	return k, nil
}

// ID is the same for equal schemas. It has 16 characters.
func (k Kind) ID() string {
	sum := sha256.Sum256(k.Encode())
	return hex.EncodeToString(sum[:8])
}

// HasMoreReplicas reports whether this build keeps a variable on more silos than another build does.
func (k Kind) HasMoreReplicas(other Kind) bool {
	return k.Is == other.Is && k.replicas() > other.replicas()
}

func (k Kind) replicas() int {
	if k.Replicas == wire.Everywhere {
		return math.MaxInt
	}
	return cmp.Or(k.Replicas, view.DefaultReplicas)
}

// IsState reports whether a part is a txn.State, a grains.State or a journal. These share their numbers.
func IsState(p wire.PartSchema) bool {
	return p.Is == wire.IsTxnState || p.Is == wire.IsState || p.Is == wire.IsJournal
}

func isMethod(p wire.PartSchema) bool { return p.Is == wire.IsMethod || p.Is == wire.IsCall }

// Part returns the part that reads what another build's part has stored.
func (k Kind) Part(other wire.PartSchema) (wire.PartSchema, bool) {
	i := slices.IndexFunc(k.Parts, func(p wire.PartSchema) bool {
		if other.Number == 0 {
			return p.Is == other.Is && p.Name == other.Name
		}
		return p.Number == other.Number && IsState(p) == IsState(other)
	})
	if i < 0 {
		return wire.PartSchema{}, false
	}

	return k.Parts[i], true
}
