package emit

import (
	"cmp"
	"fmt"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file prints the code for grains whose interface is a gRPC service, and the code that converts protobuf messages to and
// from JSON for //grain:protojson. Only such code imports the packages grpcgrain and messagejson, so other programs link neither
// gRPC nor protobuf's JSON.

const grpcErrorTableName = "grpcErrorTable"

func useGRPCGrain(e *emitter) string { return e.use(grainsPath+"/grpcgrain", "grpcgrain") }

// errorTableOf returns the name of the table that encodes the errors of an interface's methods, or "" if they need none.
func errorTableOf(e *emitter, i *check.Interface) string {
	if i.GRPC {
		return grpcErrorTableName
	}
	return e.methodErrorTableName()
}

// writeGRPCErrorTable writes the table that lets errors keep their gRPC status, if an interface needs it.
func writeGRPCErrorTable(e *emitter) {
	if slices.ContainsFunc(e.m.Interfaces, func(i *check.Interface) bool { return i.GRPC }) {
		e.p("var %s = %s.ErrorTable(%s)\n", e.declare(grpcErrorTableName), useGRPCGrain(e), cmp.Or(e.methodErrorTableName(), "nil"))
	}
}

// embeddedInStub returns the fields that a stub (the generated reference type of an interface) has before its wire.Ref, each
// followed by a semicolon.
func embeddedInStub(e *emitter, i *check.Interface) (fields string) {
	for _, t := range i.Unimplemented() {
		fields += e.typ(t) + "; "
	}
	return fields
}

// stubOf returns the stub of a grain interface of this package, for the wire.Ref in the expression ref.
func stubOf(e *emitter, iface types.Type, ref string) string {
	index := slices.IndexFunc(e.m.Interfaces, func(i *check.Interface) bool { return types.Identical(i.Type, iface) })
	if index >= 0 && len(e.m.Interfaces[index].Unimplemented()) > 0 {
		ref = strings.TrimPrefix(stubRefExpr(e.m.Interfaces[index]), "r.") + ": " + ref
	}

	return load.Lower(types.Unalias(iface).(*types.Named).Obj().Name()) + "Ref{" + ref + "}"
}

// writeServerStreamStub writes the stub's method for a server-streaming method.
func writeServerStreamStub(e *emitter, i *check.Interface, m *check.Method) {
	e.p("func (r %s) %s(a1 %s, a2 %s) error {", stubName(i), m.Name, e.typ(m.Params[0].Type.Go), e.typ(m.ServerStream))
	e.p("return %s.Forward(%s.Stream(a2.Context(), %s, &%s, a1), a2)\n}\n", useGRPCGrain(e), e.wire(), stubRefExpr(i), e.methodName(i, m))
}

// writeMessageConverters writes the field Messages of a schema, if the package has //grain:protojson.
func writeMessageConverters(e *emitter, s *wire.Schema) {
	var entries []string
	for _, t := range e.m.Types.All {
		name := e.m.Types.Shape(t)
		if _, described := s.Types[name]; !t.ProtoJSON || !described {
			continue
		}

		converter := e.use(wirePath+"/messagejson", "messagejson")
		entries = append(entries, fmt.Sprintf("%q: %s.Of((%s)(nil)),\n", name, converter, e.typ(t.Go)))
	}
	if len(entries) == 0 {
		return
	}

	slices.Sort(entries)
	e.p("Messages: map[string]%s.MessageJSON{\n%s},", e.wire(), strings.Join(entries, ""))
}
