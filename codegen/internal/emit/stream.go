package emit

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file prints the code for streams of published events: their entries in the list that the generated function Shared returns,
// and the handlers of methods with //grain:subscribe in the list that Grains returns. lists.go calls it.

func (e *emitter) stream() string { return e.use(load.Module+"/grains/stream", "stream") }

// writeStreams writes the kinds of streams that grains publish to.
func (e *emitter) writeStreams() {
	for _, s := range e.m.Streams {
		codec := ""
		switch s.Elem.Class {
		case check.String:
			codec = fmt.Sprintf("%s.TextCodec[%s]()", e.stream(), e.typ(s.Elem.Go))
		case check.Bytes:
			codec = fmt.Sprintf("%s.BytesCodec[%s]()", e.stream(), e.typ(s.Elem.Go))
		default:
			codec = e.storedCodec(s.Elem, s.History)
		}

		e.p("%s.Kind%s(%s, %s),", e.stream(), keyedSuffix(s.Key != nil), s.Name, codec)
	}
}

// openSubscribed opens a call of stream.Subscribed around the kind of an implementation, if it has subscribed methods. It returns
// the rest of that call, with the handlers, which the caller prints after the kind.
func (e *emitter) openSubscribed(i *check.Impl) (closing string) {
	if len(i.Receives) == 0 {
		return ""
	}

	e.p("%s.Subscribed(", e.stream())
	var all []string
	for _, r := range i.Receives {
		name := r.Stream.Name()
		if r.Stream.Pkg() != e.m.Package.Types {
			name = e.use(r.Stream.Pkg().Path(), r.Stream.Pkg().Name()) + "." + name
		}

		handler := fmt.Sprintf("%s.Handle%s(%s, %q, (*%s).%s)", e.stream(), keyedSuffix(r.Keyed), name, r.First, i.Name, r.Method)
		if r.Limits != (check.Limits{}) {
			handler += ".Limited(" + e.limitsExpr(r.Limits) + ")"
		}

		all = append(all, handler+",\n")
	}

	return ",\n" + strings.Join(all, "") + ")"
}

// limitsExpr returns the wire.Limits expression for the values of //grain:timeout and //grain:tries.
func (e *emitter) limitsExpr(l check.Limits) string {
	var fields []string
	if l.Timeout != 0 {
		fields = append(fields, fmt.Sprintf("Timeout: %d /* %v */", l.Timeout, l.Timeout))
	}
	if l.Tries != 0 {
		fields = append(fields, fmt.Sprintf("Tries: %d", l.Tries))
	}

	return e.wire() + ".Limits{" + strings.Join(fields, ", ") + "}"
}

func keyedSuffix(keyed bool) string {
	if keyed {
		return "By"
	}
	return ""
}
