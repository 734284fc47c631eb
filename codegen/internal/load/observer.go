package load

import (
	"fmt"
	"go/types"
	"strings"
)

// IsObserver reports whether t is an interface that embeds grains.Observer, directly or through another interface.
func IsObserver(t types.Type) bool {
	iface, ok := t.Underlying().(*types.Interface)
	if !ok {
		return false
	}

	for e := range iface.EmbeddedTypes() {
		if _, ok := Is(e, grainsPath, "Observer"); ok || IsObserver(e) {
			return true
		}
	}

	return false
}

// observerStub returns the declarations for observer interfaces, whose methods are one-way callbacks, in the substitute for the
// generated file (stub.go). For an interface L, it declares the type LRef with the methods of L, and the function ObserveL.
func (l *loader) observerStub(firstPass *types.Package, qualify types.Qualifier, declare func(name, rest string)) string {
	var b strings.Builder
	name := func(path string) string { return qualify(types.NewPackage(path, "")) }
	for _, t := range TypeNames(l.fset, firstPass) {
		ref := t.Name() + "Ref"
		if !IsObserver(t.Type()) || isGeneric(t) || firstPass.Scope().Lookup(ref) != nil {
			continue
		}

		fmt.Fprintf(&b, "type %s struct { %s.ObserverRef }\n", ref, name(Module+"/grains/wire"))
		declare("Observe"+Upper(t.Name()), fmt.Sprintf("(%s.Caller, %s) (%s, func(), error) { panic(0) }", name(grainsPath), t.Name(), ref))

		for m := range t.Type().Underlying().(*types.Interface).Methods() {
			params := []string{name("context") + ".Context"}
			for i := 1; i < m.Signature().Params().Len(); i++ {
				params = append(params, types.TypeString(m.Signature().Params().At(i).Type(), qualify))
			}

			if method := fmt.Sprintf("func (%s) %s(%s) error { panic(0) }\n", ref, m.Name(),
				strings.Join(params, ", ")); !strings.Contains(method, "invalid type") {
				b.WriteString(method)
			}
		}
	}

	return b.String()
}
