package check

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file reads streams of published events, and the methods of grains that receive them with //grain:subscribe.
// checker.variables calls streamDeclaration for each stream. checker.impl calls receivers, which checks that the keys and
// the events of the stream fit the grain and the method. stored.go locks both. Methods that return an iterator are also
// called streams; they are in traits.go.

const streamPath = load.Module + "/grains/stream"

// Stream is a package-level stream.Stream or stream.Family.
type Stream struct {
	Name         string // of the Go variable
	DeclaredName string
	Pos          token.Pos
	Elem         *Type
	Key          types.Type // nil for a stream without keys
	History      History
}

// Receiver is a method that is called with the events of a stream.
type Receiver struct {
	Method, Was string
	Pos         token.Pos
	// First is the name that the method had first. Its position in the stream is stored under it.
	First        string
	Stream       *types.Var
	DeclaredName string // of the stream; the name of its Go variable if it is another module's
	Keyed        bool
	Limits       Limits
}

// streamDeclaration reads a stream.Stream or stream.Family, and returns its declared name.
func (c *checker) streamDeclaration(v *types.Var, call *ast.CallExpr) string {
	called, key, of := c.keyedDeclaration(v, call, "stream", "stream", "sales")
	if of == nil {
		return ""
	}

	elem := c.storedType(v.Pos(), "an event of "+v.Name(), of)
	if elem != nil && elem.Class.Marshaled() { // The schema would describe it like a string, which is stored without a message.
		c.report(v.Pos(), "an event of %s (%s) encodes itself: make it a field of a struct", v.Name(), c.show(of))
	} else if elem != nil {
		c.m.Streams = append(c.m.Streams, &Stream{Name: v.Name(), DeclaredName: called, Pos: v.Pos(), Elem: elem, Key: key})
	}

	return called
}

// keyedDeclaration reads pkg.Of[E]("name"), or pkg.By[K] of that, for streams and rooms. It returns the name, K or nil, and
// E. E is nil if the declaration cannot be read. noun and example are for reports.
func (c *checker) keyedDeclaration(v *types.Var, call *ast.CallExpr, pkg, noun, example string) (called string, key, of types.Type) {
	args := types.Unalias(v.Type()).(*types.Named).TypeArgs()
	of = args.At(args.Len() - 1)
	if args.Len() > 1 {
		key = args.At(0)
		c.keyType(v.Pos(), "the key of "+v.Name(), key)
		if len(call.Args) == 1 {
			inner, ok := ast.Unparen(call.Args[0]).(*ast.CallExpr)
			if !ok {
				c.report(call.Args[0].Pos(), "%s must be declared in one go, %s.By[K](%[2]s.Of[E](\"name\")), so that its name can be read", v.Name(), pkg)
				return "", nil, nil
			}

			call = inner
		}
	}

	called = c.declaredName(v, call)
	if called != "" && !isStreamName(called) {
		c.report(call.Args[0].Pos(), "the name of %s is %q: the name of a %s has up to 64 letters, digits, hyphens and underscores: %s.Of[%s](%q)",
			v.Name(), called, noun, pkg, c.show(of), example)
	}

	return called, key, of
}

// isStreamName says whether name has at most 64 letters, digits, hyphens and underscores. Rooms, sagas and stores of files
// have the same rule.
func isStreamName(name string) bool {
	return len(name) <= 64 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") == ""
}

// receivers reads the methods of an implementation that are called with events.
func (c *checker) receivers(m *Impl, named *types.Named) {
	for f := range named.Methods() {
		one := c.directives.argument(f.Pos(), "subscribe")
		if one == nil {
			continue
		}

		// true: a subscribed method may have a timeout and a number of tries.
		limits := c.limits(f.Pos(), true)
		v := c.streamNamed(f, one.arg)
		if v == nil {
			c.report(one.pos,
				"//grain:subscribe %s: there is no stream of that name: write the variable that declares one, stream.By[K](stream.Of[E](\"name\"))", one.arg)
			continue
		}

		args, single := load.Is(v.Type(), streamPath, "Stream")

		// A stream without keys counts as having string keys. For such a stream, any grain whose key is made of a string
		// fits.
		key := types.Type(types.Typ[types.String])
		if !single {
			args, _ = load.Is(v.Type(), streamPath, "Family")
			key = args[0]
			args = args[1:]
		}

		if !types.Identical(key, m.Key) && !(single && types.Identical(m.Key.Underlying(), key)) {
			c.report(one.pos, "//grain:subscribe %s: its events have keys of type %s, and %s has keys of type %s, "+
				"so none would find its grain: let the stream have the same, or call stream.Subscribe", one.arg, c.show(key), m.Name, c.show(m.Key))
			continue
		}

		if !c.receives(f.Signature(), args[0]) {
			c.report(f.Pos(),
				"method %s of %s cannot receive the events of %s: it should be func (*%s) %s(ctx context.Context, e %s, at stream.Position) error",
				f.Name(), m.Name, one.arg, m.Name, f.Name(), c.show(args[0]))
			continue
		}

		m.Receives = append(m.Receives, &Receiver{
			Method: f.Name(), Was: c.directives.was(f.Pos()), Pos: f.Pos(), Stream: v, DeclaredName: c.streamCalled(v), Keyed: !single, Limits: limits,
		})
	}
}

// streamCalled returns the declared name of a stream, which is the first constant string in its declaration. Without the
// source, or without such a string, it returns the name of the Go variable.
func (c *checker) streamCalled(v *types.Var) string {
	p := c.program.Source[v.Pkg().Path()]
	if p == nil || p.Info == nil {
		return v.Pkg().Path() + "." + v.Name()
	}

	for _, init := range p.Info.InitOrder {
		if !slices.Contains(init.Lhs, v) {
			continue
		}

		for n := range ast.Preorder(init.Rhs) {
			e, _ := n.(ast.Expr)
			if value := p.Info.Types[e].Value; value != nil && value.Kind() == constant.String {
				return constant.StringVal(value)
			}
			if other, ok := objectOf(p.Info, e).(*types.Var); ok && load.IsStream(other.Type()) { // v is another name of it
				return c.streamCalled(other)
			}
		}
	}

	return v.Name()
}

func objectOf(info *types.Info, e ast.Expr) types.Object {
	id, _ := e.(*ast.Ident)
	return info.Uses[id]
}

// receives says whether a method takes a context, an event and its position, and returns an error.
func (c *checker) receives(s *types.Signature, event types.Type) bool {
	if s.Params().Len() != 3 || s.Results().Len() != 1 || !isPlainSignature(s) {
		return false
	}
	_, at := load.Is(s.Params().At(2).Type(), streamPath, "Position")
	return at && isContext(s.Params().At(0).Type()) && types.Identical(s.Params().At(1).Type(), event) && isError(s.Results().At(0).Type())
}

// streamNamed finds the stream that a directive above a method names, in this package or in one that the file imports.
func (c *checker) streamNamed(above *types.Func, name string) *types.Var {
	scope := c.p.Types.Scope()
	if pkg, rest, other := strings.Cut(name, "."); other {
		_, o := scope.Innermost(above.Pos()).LookupParent(pkg, above.Pos())
		imported, ok := o.(*types.PkgName)
		if !ok {
			return nil
		}

		scope = imported.Imported().Scope()
		name = rest
	}

	v, ok := scope.Lookup(name).(*types.Var)
	if !ok || !load.IsStream(v.Type()) {
		return nil
	}

	return v
}
