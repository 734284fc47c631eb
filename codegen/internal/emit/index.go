package emit

import (
	"fmt"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// This file prints the code for //grain:indexed. An index is a dataflow source with one row for each grain. File calls
// indexes for its declarations, XRow and XIndex. The list of Shared gets its kind from indexKind.

// indexes writes the sources that states of grains feed, and the types of their rows.
func (e *emitter) indexes() {
	for _, n := range e.m.Nodes {
		x := n.Index
		if x == nil {
			continue
		}

		row := e.declare(x.Name + "Row")
		e.p("// %s is what is indexed of the state %s of one grain.", row, x.State.Name())
		e.p("%s", x.Row(x.Impl.Key, e.typ))
		e.p("// %s is a source of graphs. It has a row for each grain that has stored that state.", e.declare(n.Name))
		e.p("var %s = %s.Input[%s](%q)\n", n.Name, e.use(flowPath, "flow"), row, n.DeclaredName)
	}
}

// indexKind writes the entry of an index in the list of Shared. It names the grain's state, and has a function that makes a
// row from a key and a state.
func (e *emitter) indexKind(n *check.Node) {
	x := n.Index
	values := []string{"key"}
	for _, c := range x.Columns {
		value := "state"
		if c.Field != x.State {
			value += "." + c.Name
		}
		if c.Time {
			value += ".UnixMicro()"
		}

		values = append(values, value)
	}

	methods := ""
	if x.Impl.Local == nil {
		of := types.Unalias(x.Impl.Iface).(*types.Named).Obj()
		methods = fmt.Sprintf(", %s.%sMethods()...", e.use(of.Pkg().Path(), of.Pkg().Name()), of.Name())
	}

	// The fingerprint does not cover migrations of the state, which may change the rows. So their number is added.
	e.p("%s.NewIndex(%s, %s, %#016x, %[1]s.Index{Grain: %[5]q, State: %d, Durable: %t}, %s,",
		e.wire(), n.Name, e.codec(n.Elem), n.Fingerprint+x.Migrations(), x.Impl.Kind, x.IndexedState.Number,
		x.IndexedState.Durable, e.storedCodec(x.IndexedState.Type, x.IndexedState.History))
	e.p("func(key %s, state %s) %sRow { return %[3]sRow{%s} }%s).WithCode(%#016x),",
		e.typ(x.Impl.Key), e.typ(x.Of), x.Name, strings.Join(values, ", "), methods, e.m.Code(n.Name))
}
