package emit

import (
	"fmt"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// This file prints the code for //grain:indexed. An index is a dataflow source with one row for each grain. File calls
// writeIndexes for its declarations, XRow and XIndex. writeIndexKind adds its wire.Kind to the list that the generated function
// Shared returns.

// writeIndexes writes, for each index, the variable XIndex that dataflow graphs read, and the type XRow of its rows.
func (e *emitter) writeIndexes() {
	for _, n := range e.m.Nodes {
		index := n.Index
		if index == nil {
			continue
		}

		row := e.declare(index.Name + "Row")
		e.p("// %s is what is indexed of the state %s of one grain.", row, index.State.Name())
		e.p("%s", index.Row(index.Impl.Key, e.typ))
		e.p("// %s is a source of graphs. It has a row for each grain that has stored that state.", e.declare(n.Name))
		e.p("var %s = %s.Input[%s](%q)\n", n.Name, e.use(flowPath, "flow"), row, n.DeclaredName)
	}
}

// writeIndexKind writes the entry of an index in the list of Shared. It names the grain's state, and has a function that builds a
// row from a key and a state.
func (e *emitter) writeIndexKind(n *check.Node) {
	index := n.Index
	values := []string{"key"}
	for _, c := range index.Columns {
		value := "state"
		if c.Field != index.State {
			value += "." + c.Name
		}
		if c.Time {
			value += ".UnixMicro()"
		}

		values = append(values, value)
	}

	methods := ""
	if index.Impl.Local == nil {
		iface := types.Unalias(index.Impl.Iface).(*types.Named).Obj()
		methods = fmt.Sprintf(", %s.%sMethods()...", e.use(iface.Pkg().Path(), iface.Pkg().Name()), iface.Name())
	}

	// The fingerprint, a hash by which builds compare their indexes, does not cover migrations of the state, which may change the
	// rows. So the number of migrations is added to it.
	e.p("%s.NewIndex(%s, %s, %#016x, %[1]s.Index{Grain: %[5]q, State: %d, Durable: %t}, %s,",
		e.wire(), n.Name, e.codec(n.Elem), n.Fingerprint+index.Migrations(), index.Impl.Kind, index.IndexedState.Number,
		index.IndexedState.Durable, e.storedCodec(index.IndexedState.Type, index.IndexedState.History))
	e.p("func(key %s, state %s) %sRow { return %[3]sRow{%s} }%s).WithCode(%#016x),",
		e.typ(index.Impl.Key), e.typ(index.Of), index.Name, strings.Join(values, ", "), methods, e.m.Code(n.Name))
}
