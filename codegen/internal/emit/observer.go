package emit

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// writeObserver writes the code of an observer interface L, whose methods are one-way callbacks. It consists of the type LRef,
// whose methods send one-way calls; a wire.ObserverMethod for each method, which dispatches them; and ObserveL, which registers an
// observer and returns its LRef. wire.Tell is the function that sends a one-way call to an observer.
func (e *emitter) writeObserver(o *check.Interface) {
	ref := e.declare(o.Name + "Ref")
	observe := e.declare("Observe" + load.Upper(o.Name))
	ctx := e.use("context", "context")
	e.p("// %s is a reference to a %s, to be sent and stored. Its methods do not wait; see grains.Observer.", ref, o.Name)
	e.p("type %s struct{ %s.ObserverRef }\n", ref, e.wire())

	var handlers []string
	for _, m := range o.Methods {
		params := []string{"ctx " + ctx + ".Context"}
		argExprs := []string{"ctx"}
		codec := e.wire() + ".EmptyCodec"
		bind := ""

		typ, value := e.argsType(o, m)
		for n, p := range m.Params {
			params = append(params, fmt.Sprintf("a%d %s", n+1, e.typ(p.Type.Go)))
			if len(m.Params) > 1 {
				argExprs = append(argExprs, fmt.Sprintf("args.A%d", n+1))
			}
		}

		args := "args"
		switch len(m.Params) {
		case 0:
			args = "_"
		case 1:
			argExprs = append(argExprs, "args")
			codec = e.codec(m.Params[0].Type)
			bind = e.needBind(m.Params[0].Type)
		default:
			codec, bind = e.writeArgsStruct(m, typ)
		}

		name := e.declare(e.methodName(o, m))
		handlers = append(handlers, "&"+name)
		e.p("func (r %s) %s(%s) error {\nreturn %s.Tell(ctx, r.ObserverRef, &%s, %s)\n}\n", ref, m.Name, strings.Join(params, ", "), e.wire(), name, value)
		e.p("var %s = %s.ObserverMethod[%s]{", name, e.wire(), typ)
		e.p("Number: %d, Name: %q, Args: %s,", m.Number, m.Name, codec)
		e.p("Do: func(ctx %s.Context, impl any, %s %s) { impl.(%s).%s(%s) },", ctx, args, typ, o.Name, m.Name, strings.Join(argExprs, ", "))

		if bind != "" {
			e.p("BindArgs: %s,", bind)
		}

		e.p("}\n")
	}

	e.p("// %s lets o be called through the reference that it returns, until stop, or until c ends.", observe)
	e.p("func %s(c %s.Caller, o %s) (ref %s, stop func(), err error) {", observe, e.grains(), o.Name, ref)
	e.p("ref.ObserverRef, stop, err = %s.Observe(c, o, %s)\nreturn ref, stop, err\n}\n", e.wire(), strings.Join(handlers, ", "))
}
