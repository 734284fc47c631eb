package records

import (
	"encoding/json"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Form describes a type for the dashboard's tables and forms.
type Form struct {
	Columns []FormColumn `json:"columns"`
	// Zero is the JSON of the zero value.
	Zero json.RawMessage `json:"zero"`
}

// FormColumn is a column with the information that its input field needs.
type FormColumn struct {
	EntryColumn
	// HasWords reports whether the operator "words" of queries can search it.
	HasWords bool `json:"hasWords,omitempty"`
	// Example is a value with one element, if the column is a slice or a pointer to a struct.
	Example json.RawMessage `json:"example,omitempty"`
	// Constants are the choices of a drop-down list. Only a schema from generated code has them.
	Constants []wire.Constant `json:"constants,omitempty"`
}

// WithConstants sets the constants of the column at a path, if that column is a text or an integer. It changes the columns in
// place.
func (f Form) WithConstants(constants []wire.Constant, path ...string) Form {
	for i, c := range f.Columns {
		if slices.Equal(c.Path, path) && (c.Type == Text || c.Type == Integer) {
			f.Columns[i].Constants = constants
		}
	}

	return f
}

// Form describes the current type of a state, of a saga's data or of a signal.
func (p *Part) Form() Form { return FormOf(p.Type()).WithConstants(p.Constants) }

// FormOf describes a value, or the arguments of a method.
func FormOf(t *transcode.Type) Form { return Form{Columns: formColumns(nil, t), Zero: zeroOf(t)} }

// RowOf is like FormOf, for the rows of a set or a view, whose JSON is {"value": …}, and for the rows of a map, which also have a
// "key".
func RowOf(types ...*transcode.Type) Form {
	f := Form{}
	zero := map[string]json.RawMessage{}
	for i, name := range []string{"key", "value"}[2-len(types):] {
		f.Columns = append(f.Columns, formColumns([]string{name}, types[i])...)
		zero[name] = zeroOf(types[i])
	}

	f.Zero, _ = marshal(zero) // cannot fail: the values are already JSON
	return f
}

// Type returns the current type of the part, which is one of the things that a kind stores, such as a state.
func (p *Part) Type() *transcode.Type { return p.types[p.Version()] }

// Value returns the value of a variable, the element of a view, or the data of a saga. It is nil for a grain.
func (k *Kind) Value() *Part {
	return k.findPart(func(p *Part) bool { return isValue(p) || isData(p) })
}

// Signals returns the current and former signals of a saga.
func (k *Kind) Signals() []*Part {
	return slices.DeleteFunc(slices.Clone(k.Parts), func(p *Part) bool { return p.Is != wire.IsSignal })
}

func formColumns(path []string, t *transcode.Type) []FormColumn {
	all := []FormColumn{}
	if t.Class == transcode.Struct || t.Class == transcode.Entry || t.Class == transcode.Arguments {
		for _, f := range t.Fields {
			if f.Name != transcode.Hidden {
				fieldPath := append(slices.Clip(path), f.Name)
				field := Form{Columns: formColumns(fieldPath, f.Type)}.WithConstants(f.Constants, fieldPath...)
				all = append(all, field.Columns...)
			}
		}

		if len(all) > 0 || t.Class == transcode.Arguments {
			return all
		}
	}

	c := FormColumn{EntryColumn: EntryColumn{Column: Column{path, JSON}}}
	target := derefType(t)
	switch target.Class {
	case transcode.Struct:
		c.Example = zeroOf(target)
	case transcode.Slice:
		c.Example = array([][]byte{zeroOf(target.Of[0])})
		c.HasWords = target.Of[0].Class == transcode.String
	default:
		c.Type, c.HasWords = columns(nil, target)[0].Type, target.Class == transcode.String
		c.Optional = target != t && c.Type != JSON
	}

	return append(all, c)
}

func zeroOf(t *transcode.Type) json.RawMessage {
	if t.Class == transcode.Lattice {
		return json.RawMessage("null")
	}

	zero, err := t.ToJSON(nil, nil)
	if err != nil {
		return json.RawMessage("null")
	}

	return zero
}
