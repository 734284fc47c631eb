package check

import (
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// This file reads grain interfaces that embed the server interface of a gRPC service, as protoc-gen-go-grpc writes it. Unary
// methods already have the form of grain methods. A server-streaming method becomes a method that returns an iterator. The
// unexported method mustEmbedUnimplementedXServer, which protoc-gen-go-grpc adds, is not a method of the grain. The generated
// stub gets it by embedding the struct UnimplementedXServer, as the implementation does.

// isGRPC reports whether the errors of a grain interface keep their gRPC status. That is so if the interface has the unexported
// method or a streaming method, because earlier releases rejected such interfaces, so no existing program is affected. They
// accepted an interface with neither, so its errors keep their status only if it has //grain:grpc.
func isGRPC(c *checker, i *Interface) bool {
	streams := slices.ContainsFunc(i.Methods, func(m *Method) bool { return m.ServerStream != nil })
	return hasGRPCDirective(c, i.Type) || streams || len(i.Unimplemented()) > 0
}

// hasGRPCDirective reports whether an interface has //grain:grpc, itself or through one that it embeds.
func hasGRPCDirective(c *checker, t types.Type) bool {
	if named, ok := types.Unalias(t).(*types.Named); ok && c.directives.has(named.Obj().Pos(), "//grain:", "grpc") {
		return true
	}

	iface, ok := t.Underlying().(*types.Interface)
	if !ok {
		return false
	}
	for embedded := range iface.EmbeddedTypes() {
		if hasGRPCDirective(c, embedded) {
			return true
		}
	}
	return false
}

// unimplementedOf returns the struct UnimplementedXServer if f is the method mustEmbedUnimplementedXServer, and nil otherwise.
func unimplementedOf(f *types.Func) *types.TypeName {
	name, ok := strings.CutPrefix(f.Name(), "mustEmbed")
	if !ok || !strings.HasPrefix(name, "Unimplemented") {
		return nil
	}

	t, _ := f.Pkg().Scope().Lookup(name).(*types.TypeName)
	return t
}

// Unimplemented returns the structs that the stub of the interface must embed.
func (i *Interface) Unimplemented() (all []types.Type) {
	for f := range i.Type.Underlying().(*types.Interface).Methods() {
		if t := unimplementedOf(f); t != nil {
			all = append(all, t.Type())
		}
	}

	return all
}

// isUnimplemented reports whether a field is the Unimplemented struct of a service, which holds no data.
func isUnimplemented(f *types.Var) bool {
	s, ok := f.Type().Underlying().(*types.Struct)
	return ok && s.NumFields() == 0 && f.Embedded() && strings.HasPrefix(f.Name(), "Unimplemented")
}

// checkEmbedsUnimplemented reports an implementation of a service that does not embed its Unimplemented struct.
func checkEmbedsUnimplemented(c *checker, t *types.TypeName, iface *types.Named) {
	for f := range iface.Underlying().(*types.Interface).Methods() {
		required := unimplementedOf(f)
		if required == nil {
			continue
		}

		if found, _, _ := types.LookupFieldOrMethod(types.NewPointer(t.Type()), false, f.Pkg(), f.Name()); found == nil {
			c.report(t.Pos(), "%s implements a gRPC service, whose servers must embed a struct: embed %s", t.Name(), c.typeString(required.Type()))
		}
	}
}

// grpcStream returns the last parameter of a method if that is a gRPC stream, and nil otherwise.
func grpcStream(sig *types.Signature) types.Type {
	if sig.Params().Len() == 0 {
		return nil
	}

	last := sig.Params().At(sig.Params().Len() - 1).Type()
	if !types.IsInterface(last) || methodOf(last, "SendMsg") == nil || methodOf(last, "SetTrailer") == nil {
		return nil
	}
	return last
}

func methodOf(t types.Type, name string) *types.Signature {
	found, _, _ := types.LookupFieldOrMethod(t, false, nil, name)
	if f, ok := found.(*types.Func); ok {
		return f.Signature()
	}
	return nil
}

// readStreamingMethod completes m, a method with a gRPC stream. fullName is its name, qualified by the interface. It returns nil
// after reporting an error.
func readStreamingMethod(c *checker, pos token.Pos, fullName string, m *Method, sig *types.Signature) *Method {
	stream := grpcStream(sig)
	send := methodOf(stream, "Send")
	receive := methodOf(stream, "Recv")

	const fix = "declare the service's other methods in the grain interface instead of embedding it, and write //grain:grpc above the interface"
	switch {
	case receive != nil && send != nil:
		c.report(pos, "method %s is a bidirectional stream, but a grain has only unary and server-streaming methods: %s", fullName, fix)
		return nil
	case receive != nil:
		c.report(pos, "method %s is client-streaming, but a grain has only unary and server-streaming methods: %s", fullName, fix)
		return nil
	case send == nil || send.Params().Len() != 1 || sig.Params().Len() != 2 || sig.Results().Len() != 1 || !isError(sig.Results().At(0).Type()):
		c.report(pos, "method %s takes a gRPC stream in an unusual form: write %s(*Request, grpc.ServerStreamingServer[Response]) error", fullName, m.Name)
		return nil
	}

	problemsBefore := len(c.problems)
	request := sig.Params().At(0)
	m.Stream, m.ServerStream = true, stream
	m.Params = []Param{{request.Name(), c.typeOf(pos, "the request of "+fullName, request.Type())}}
	m.Result = c.typeOf(pos, "the response of "+fullName, send.Params().At(0).Type())
	if len(c.problems) == problemsBefore {
		c.checkConflicts(pos, fullName, m)
	}

	if len(c.problems) > problemsBefore {
		return nil
	}
	return m
}

// nameRequests names the only parameter of each method, which protoc-gen-go-grpc leaves without a name. JSON shows that name.
func nameRequests(i *Interface) {
	for _, m := range i.Methods {
		if len(m.Params) == 1 && m.Params[0].Name == "" {
			m.Params[0].Name = "request"
		}
	}
}
