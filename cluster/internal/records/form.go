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

// FormColumn is a column with what its input needs.
type FormColumn struct {
	EntryColumn
	// HasWords says that the operator "words" of queries can search it.
	HasWords bool `json:"hasWords,omitempty"`
	// Example is a value with one element, if the column is a slice or a pointer to a struct.
	Example json.RawMessage `json:"example,omitempty"`
	// Constants are the choices of a picker. Only a schema from generated code has them.
	Constants []wire.Constant `json:"constants,omitempty"`
}

// WithConstants gives constants to the column at a path, if that is a text or an integer. It changes the columns in place.
func (f Form) WithConstants(constants []wire.Constant, path ...string) Form {
	for i, c := range f.Columns {
		if slices.Equal(c.Path, path) && (c.Type == Text || c.Type == Integer) {
			f.Columns[i].Constants = constants
		}
	}

	return f
}

// Form describes the present type of a state, of a saga's data or of a signal.
func (p *Part) Form() Form { return FormOf(p.Type()).WithConstants(p.Constants) }

// FormOf describes a value, or the arguments of a method.
func FormOf(t *transcode.Type) Form { return Form{Columns: formColumns(nil, t), Zero: zeroOf(t)} }

// RowOf is FormOf for the rows of a set or a view, whose JSON is {"value": …}, and for those of a map, which also have a "key".
func RowOf(of ...*transcode.Type) Form {
	f := Form{}
	zero := map[string]json.RawMessage{}
	for i, name := range []string{"key", "value"}[2-len(of):] {
		f.Columns = append(f.Columns, formColumns([]string{name}, of[i])...)
		zero[name] = zeroOf(of[i])
	}

	f.Zero, _ = marshal(zero) // It consists of JSON.
	return f
}

// Type returns the present type of the part.
func (p *Part) Type() *transcode.Type { return p.types[p.Version()] }

// Value returns the value of a variable, the element of a view, or the data of a saga. It is nil for a grain.
func (k *Kind) Value() *Part {
	return k.part(func(p *Part) bool { return isValue(p) || isData(p) })
}

// Signals returns those that a saga has or had.
func (k *Kind) Signals() []*Part {
	return slices.DeleteFunc(slices.Clone(k.Parts), func(p *Part) bool { return p.Is != wire.IsSignal })
}

func formColumns(path []string, t *transcode.Type) []FormColumn {
	all := []FormColumn{}
	if t.Class == transcode.Struct || t.Class == transcode.Entry || t.Class == transcode.Arguments {
		for _, f := range t.Fields {
			if f.Name != transcode.Hidden {
				at := append(slices.Clip(path), f.Name)
				field := Form{Columns: formColumns(at, f.Type)}.WithConstants(f.Constants, at...)
				all = append(all, field.Columns...)
			}
		}

		if len(all) > 0 || t.Class == transcode.Arguments {
			return all
		}
	}

	c := FormColumn{EntryColumn: EntryColumn{Column: Column{path, JSON}}}
	to := pointedTo(t)
	switch to.Class {
	case transcode.Struct:
		c.Example = zeroOf(to)
	case transcode.Slice:
		c.Example = array([][]byte{zeroOf(to.Of[0])})
		c.HasWords = to.Of[0].Class == transcode.String
	default:
		c.Type, c.HasWords = columns(nil, to)[0].Type, to.Class == transcode.String
		c.Optional = to != t && c.Type != JSON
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
