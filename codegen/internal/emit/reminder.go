package emit

import "github.com/martinelli-go/martinelli/codegen/internal/check"

// writeReminder writes two functions for the method F of the interface X, which has //grain:reminder. SetXF stores a schedule on
// which silos call the method, and ClearXF removes it.
func (e *emitter) writeReminder(i *check.Interface, m *check.Method) {
	ctx, ref := e.use("context", "context"), "to"
	if stubRefExpr(i) != "r.Ref" { // the generated reference type does not embed its wire.Ref
		ref = "ref"
	}

	writeFunc := func(name, wireFunc, extraParams string) {
		e.p("func %s(ctx %s.Context, to %s%s) error {", name, ctx, i.Name, extraParams)
		if ref != "to" {
			e.p("var ref %s.Referrer = to\nif r, ok := to.(%s); ok {\nref = r.of\n}", e.wire(), stubName(i))
		}

		extraArgs := ""
		if extraParams != "" {
			extraArgs = ", s"
		}

		e.p("return %s.%s(ctx, %s, &%s%s)\n}\n", e.wire(), wireFunc, ref, e.methodName(i, m), extraArgs)
	}

	set := e.declare("Set" + i.Name + m.Name)
	clear := e.declare("Clear" + i.Name + m.Name)
	e.p("// %s has %s called by a schedule, which takes the place of the one before.", set, m.Name)
	writeFunc(set, "SetReminder", ", s "+e.grains()+".Schedule")
	e.p("// %s ends the schedule by which %s is called.", clear, m.Name)
	writeFunc(clear, "ClearReminder", "")
}
