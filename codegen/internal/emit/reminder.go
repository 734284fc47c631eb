package emit

import "github.com/martinelli-go/martinelli/codegen/internal/check"

// reminder writes two functions for the method F of the interface X, which has //grain:reminder. SetXF stores a schedule by
// which silos call the method, and ClearXF removes it.
func (e *emitter) reminder(i *check.Interface, m *check.Method) {
	ctx, ref := e.use("context", "context"), "to"
	if ofRef(i) != "r.Ref" { // the stub does not embed its reference
		ref = "ref"
	}

	args := func(name, verb, more string) {
		e.p("func %s(ctx %s.Context, to %s%s) error {", name, ctx, i.Name, more)
		if ref != "to" {
			e.p("var ref %s.Referrer = to\nif r, ok := to.(%s); ok {\nref = r.of\n}", e.wire(), refName(i))
		}

		last := ""
		if more != "" {
			last = ", s"
		}

		e.p("return %s.%s(ctx, %s, &%s%s)\n}\n", e.wire(), verb, ref, e.methodName(i, m), last)
	}

	set := e.declare("Set" + i.Name + m.Name)
	clear := e.declare("Clear" + i.Name + m.Name)
	e.p("// %s has %s called by a schedule, which takes the place of the one before.", set, m.Name)
	args(set, "SetReminder", ", s "+e.grains()+".Schedule")
	e.p("// %s ends the schedule by which %s is called.", clear, m.Name)
	args(clear, "ClearReminder", "")
}
