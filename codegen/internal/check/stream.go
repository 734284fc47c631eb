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
// checker.readVariables calls readStream for each stream. checker.readImpl calls readSubscribedMethods, which checks that the keys
// and the events of the stream fit the grain and the method. stored.go records both in the lock file. Methods that return an
// iterator are also called streams; they are in traits.go.

const streamPath = load.Module + "/grains/stream"

// Stream is a package-level stream.Stream or stream.Family.
type Stream struct {
	Name         string // the name of the Go variable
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
	// First is the original name of the method. How far it has read the stream is stored under that name.
	First        string
	Stream       *types.Var
	DeclaredName string // the stream's declared name, or the name of its Go variable if it belongs to another module
	Keyed        bool
	Limits       Limits
}

// readStream reads a stream.Stream or stream.Family, and returns its declared name.
func (c *checker) readStream(v *types.Var, call *ast.CallExpr) string {
	name, key, eventType := c.readKeyedDeclaration(v, call, "stream", "stream", "sales")
	if eventType == nil {
		return ""
	}

	elem := c.storedType(v.Pos(), "an event of "+v.Name(), eventType)
	if elem != nil && elem.Class.Marshaled() { // The schema table would call it a string, which streams store unwrapped.
		c.report(v.Pos(), "an event of %s (%s) encodes itself: make it a field of a struct", v.Name(), c.typeString(eventType))
	} else if elem != nil {
		c.m.Streams = append(c.m.Streams, &Stream{Name: v.Name(), DeclaredName: name, Pos: v.Pos(), Elem: elem, Key: key})
	}

	return name
}

// readKeyedDeclaration reads pkg.Of[E]("name"), or such a call wrapped in pkg.By[K], for streams and for the rooms of package
// presence. It returns the name, K or nil, and E. E is nil if the declaration cannot be read. noun and example are for error
// messages.
func (c *checker) readKeyedDeclaration(v *types.Var, call *ast.CallExpr, pkg, noun, example string) (name string, key, elem types.Type) {
	args := types.Unalias(v.Type()).(*types.Named).TypeArgs()
	elem = args.At(args.Len() - 1)
	if args.Len() > 1 {
		key = args.At(0)
		c.checkKeyType(v.Pos(), "the key of "+v.Name(), key)
		if len(call.Args) == 1 {
			inner, ok := ast.Unparen(call.Args[0]).(*ast.CallExpr)
			if !ok {
				c.report(call.Args[0].Pos(), "%s must be declared in one expression, %s.By[K](%[2]s.Of[E](\"name\")), so that its name can be read",
					v.Name(), pkg)
				return "", nil, nil
			}

			call = inner
		}
	}

	name = c.declaredName(v, call)
	if name != "" && !isValidName(name) {
		c.report(call.Args[0].Pos(), "the name of %s is %q: the name of a %s has up to 64 letters, digits, hyphens and underscores: %s.Of[%s](%q)",
			v.Name(), name, noun, pkg, c.typeString(elem), example)
	}

	return name, key, elem
}

// isValidName reports whether name has at most 64 letters, digits, hyphens and underscores. That is the rule for the names of
// streams, rooms, file stores, sagas, and their steps and signals.
func isValidName(name string) bool {
	return len(name) <= 64 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") == ""
}

// readSubscribedMethods reads the methods of an implementation that are called with events.
func (c *checker) readSubscribedMethods(m *Impl, named *types.Named) {
	for f := range named.Methods() {
		directive := c.directives.withArgument(f.Pos(), "subscribe")
		if directive == nil {
			continue
		}

		// A subscribed method is called by the silos themselves, so directives may limit its duration and its number of attempts.
		limits := c.readLimits(f.Pos(), true)
		v := c.lookupStream(f, directive.arg)
		if v == nil {
			c.report(directive.pos,
				"//grain:subscribe %s: there is no stream of that name: write the variable that declares one, stream.By[K](stream.Of[E](\"name\"))",
				directive.arg)
			continue
		}

		args, single := load.Is(v.Type(), streamPath, "Stream")

		// A stream without keys counts as having string keys. For such a stream, any grain whose key has the underlying type
		// string fits.
		key := types.Type(types.Typ[types.String])
		if !single {
			args, _ = load.Is(v.Type(), streamPath, "Family")
			key = args[0]
			args = args[1:]
		}

		if !types.Identical(key, m.Key) && !(single && types.Identical(m.Key.Underlying(), key)) {
			c.report(directive.pos, "//grain:subscribe %s: its events have keys of type %s, and %s has keys of type %s, "+
				"so none would find its grain: let the stream have the same, or call stream.Subscribe",
				directive.arg, c.typeString(key), m.Name, c.typeString(m.Key))
			continue
		}

		if !c.isSubscriberSignature(f.Signature(), args[0]) {
			c.report(f.Pos(),
				"method %s of %s cannot receive the events of %s: it should be func (*%s) %s(ctx context.Context, e %s, at stream.Position) error",
				f.Name(), m.Name, directive.arg, m.Name, f.Name(), c.typeString(args[0]))
			continue
		}

		m.Receives = append(m.Receives, &Receiver{
			Method: f.Name(), Was: c.directives.formerName(f.Pos()), Pos: f.Pos(), Stream: v,
			DeclaredName: c.declaredStreamName(v), Keyed: !single, Limits: limits,
		})
	}
}

// declaredStreamName returns the declared name of a stream, which is the first constant string in its declaration. Without the
// source, or without such a string, it returns the name of the Go variable.
func (c *checker) declaredStreamName(v *types.Var) string {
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
			if other, ok := objectOf(p.Info, e).(*types.Var); ok && load.IsStream(other.Type()) { // v is an alias for that stream
				return c.declaredStreamName(other)
			}
		}
	}

	return v.Name()
}

func objectOf(info *types.Info, e ast.Expr) types.Object {
	id, _ := e.(*ast.Ident)
	return info.Uses[id]
}

// isSubscriberSignature reports whether a method takes a context, an event and its position, and returns an error.
func (c *checker) isSubscriberSignature(s *types.Signature, event types.Type) bool {
	if s.Params().Len() != 3 || s.Results().Len() != 1 || !hasFixedSignature(s) {
		return false
	}
	_, isPosition := load.Is(s.Params().At(2).Type(), streamPath, "Position")
	return isPosition && isContext(s.Params().At(0).Type()) && types.Identical(s.Params().At(1).Type(), event) && isError(s.Results().At(0).Type())
}

// lookupStream finds the stream that a directive above a method names, in this package or in one that the file imports.
func (c *checker) lookupStream(method *types.Func, name string) *types.Var {
	scope := c.p.Types.Scope()
	if pkg, rest, isQualified := strings.Cut(name, "."); isQualified {
		_, o := scope.Innermost(method.Pos()).LookupParent(pkg, method.Pos())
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
