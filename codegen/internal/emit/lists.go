package emit

import (
	"fmt"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file prints the two lists through which an application registers a package. Shared lists the kinds that clients need too:
// variables, streams, presence rooms, views and sagas. Grains adds the kinds that only silos host: implementations of grains,
// dataflow rules and file stores. File calls writeLists. The second half of the file prints what these lists and the methods refer
// to: the tables that assign numbers to errors, and a variable codecT for each type that was passed to emitter.codec.

// writeLists writes the functions Grains and Shared.
func (e *emitter) writeLists() {
	names := e.depNames()
	shared := e.sharedWithDependencies(names)
	var params []string
	for n, d := range e.m.Deps {
		params = append(params, names[n]+" "+e.typ(d.Type))
	}

	e.declare("Grains")
	e.p("// Grains returns everything in this package that a silo hosts.")
	e.p("func Grains(%s) []%s.Kind {", strings.Join(params, ", "), e.grains())

	if len(e.m.Impls) == 0 && len(e.m.Rules) == 0 && len(e.m.FileStores) == 0 {
		e.p("return %s.WithSchema(%s(), %s)\n}\n", e.wire(), e.m.SchemaFunc(), shared)
	} else {
		e.p("return %s.WithSchema(%s(), append(%s,", e.wire(), e.m.SchemaFunc(), shared)
		for _, i := range e.m.Impls {
			e.writeKind(i, names)
		}

		for _, r := range e.m.Rules {
			e.p("%s.Kind(),", r.Name)
		}

		for _, f := range e.m.FileStores {
			e.p("%s.Kind(),", f.Name)
		}

		e.p("))\n}\n")
	}

	e.declare("Shared")
	e.p("// Shared returns its variables and operators: what clients need of it.")
	e.p("func Shared() []%s.Kind {", e.grains())
	hasNonSagaKinds := len(e.m.Variables) > 0 || len(e.m.Nodes) > 0 || len(e.m.Streams) > 0 || len(e.m.Rooms) > 0
	prefix, suffix := "return ", ""
	if e.m.Queried() {
		prefix = fmt.Sprintf("return %s.WithSchema(%s(), ", e.wire(), e.m.SchemaFunc())
		suffix = ")"
	}

	switch {
	case len(e.m.Sagas) > 0:
		e.p("%s%s.Concat(", prefix, e.use("slices", "slices"))
		if hasNonSagaKinds {
			e.writeSharedKinds("", ",")
		}

		e.writeSagas()
		e.p(")%s", suffix)
	case hasNonSagaKinds:
		e.writeSharedKinds(prefix, suffix)
	default:
		e.p("return nil")
	}

	e.p("}\n")
}

// fieldNames returns a map literal with the names of a struct's fields by their numbers.
func fieldNames(t *check.Type) string {
	var entries []string
	for _, f := range t.Fields {
		entries = append(entries, fmt.Sprintf("%d: %q", f.Number, f.Name))
	}
	return "map[uint32]string{" + strings.Join(entries, ", ") + "}"
}

// writeSharedKinds writes a slice literal with the kinds of variables, streams, rooms and operators, between prefix and suffix.
// WithCode attaches a hash of what a variable or an operator computes.
func (e *emitter) writeSharedKinds(prefix, suffix string) {
	e.p("%s[]%s.Kind{", prefix, e.grains())
	for _, v := range e.m.Variables {
		args := []string{v.Name}
		for _, c := range v.Codecs {
			args = append(args, e.codec(c))
		}

		if t := v.Values(); t != nil {
			args[len(args)-1] = e.valueCodec(t, v.History)
		}

		for _, l := range v.Lattices {
			args = append(args, e.latticeCodec(l))
		}

		kind := v.Func
		if v.MergesFields {
			kind = "Merging" + kind
			args = append(args, fieldNames(v.Values()))
		}

		e.p("%s.%s(%s).WithCode(%#016x),", e.use(varPath, "variable"), kind, strings.Join(args, ", "), e.m.Code(v.Name))
	}

	e.writeStreams()
	for _, r := range e.m.Rooms {
		e.p("%s.Kind(%s),", r.Name, e.codec(r.Value))
	}

	for _, n := range e.m.Nodes {
		if n.Index != nil {
			e.writeIndexKind(n)
			continue
		}
		e.p("%s.NewNode(%s, %s, %#016x).WithCode(%#016x),", e.wire(), n.Name, e.valueCodec(n.Elem, check.History{}), n.Fingerprint, e.m.Code(n.Name))
	}

	e.p("}%s", suffix)
}

// depNames returns the names of the parameters of Grains. A name that would shadow another gets underscores.
func (e *emitter) depNames() []string {
	for _, d := range e.m.Deps {
		e.typ(d.Type) // so that all imports have their names
		if d.ForSteps {
			e.txn()
		}
	}

	var names []string
	for _, d := range e.m.Deps {
		name := d.Name
		for e.importNames[name] || e.m.Package.Types.Scope().Lookup(name) != nil || reserved[name] || slices.Contains(names, name) ||
			name == "wire" || name == "grains" || name == "variable" || name == "flow" {
			name += "_"
		}

		names = append(names, name)
	}

	return names
}

// writeKind writes the wire.Kind of an implementation: its options, a function that creates an activation and attaches its
// states, and its methods. names are from depNames.
func (e *emitter) writeKind(i *check.Impl, names []string) {
	var options []string
	if i.IdleAfter > 0 {
		options = append(options, fmt.Sprintf("IdleAfter: %d /* %v */", i.IdleAfter, i.IdleAfter))
	}

	if i.Workers == check.AsManyAsCPUs {
		options = append(options, fmt.Sprintf("Workers: %s.DefaultWorkers()", e.wire()))
	} else if i.Workers > 0 {
		options = append(options, fmt.Sprintf("Workers: %d", i.Workers))
	}

	if i.Label != "" {
		options = append(options, fmt.Sprintf("Label: %q", i.Label))
	}
	if i.PreferLocal {
		options = append(options, "PreferLocal: true")
	}
	if i.LeastLoadedOf > 0 {
		options = append(options, fmt.Sprintf("LeastLoadedOf: %d", i.LeastLoadedOf))
	}
	if i.WithLedger {
		options = append(options, "WithLedger: true")
	}
	if len(i.Pipelined) > 0 {
		options = append(options, fmt.Sprintf("Pipelined: %q", strings.Join(i.Pipelined, " ")))
	}
	if len(i.OneTransaction) > 0 {
		options = append(options, fmt.Sprintf("OneTransaction: %q", strings.Join(i.OneTransaction, " ")))
	}
	if len(i.NoReplies) > 0 {
		options = append(options, fmt.Sprintf("NoReplies: %q", strings.Join(i.NoReplies, " ")))
	}
	if len(i.MultiStep) > 0 {
		options = append(options, fmt.Sprintf("MultiStep: %q", strings.Join(i.MultiStep, " ")))
	}
	if i.Group != 0 {
		options = append(options, fmt.Sprintf("Group: %d", i.Group))
	}

	// For a grain with subscriptions, this opens a call around the kind. closing holds the text that closes the call.
	closing := e.openSubscribed(i)
	e.p("%s.NewKind(%q, %s.KindOptions{%s}, func(at *%s.Grain) *%s {", e.wire(), i.Kind, e.wire(), strings.Join(options, ", "), e.wire(), i.Name)
	if i.Constructor == nil {
		e.p("impl := new(%s)", i.Name)
	} else {
		var args []string
		for v := range i.Constructor.Signature().Params().Variables() {
			n := slices.IndexFunc(e.m.Deps, func(d load.Dependency) bool {
				return d.Name == v.Name() && types.Identical(d.Type, v.Type())
			})
			args = append(args, names[n])
		}

		e.p("impl := %s(%s)", i.Constructor.Name(), strings.Join(args, ", "))
	}

	// Each call gives a field its number, name and codec: KeepJournal a journal, Keep a grains.State, and Bind a txn.State. FoldIs
	// adds the hash of the journal's Fold, which a silo uses to tell whether a stored snapshot is still valid. ExpireField sets
	// the TTL of a grains.State, and ExpireSlot that of a txn.State.
	for _, s := range i.States {
		codec := e.bindingCodec(s.Stored(), e.storedCodec(s.Stored(), s.History))
		if s.Event != nil {
			e.p("%s.KeepJournal(at, %d, %q, &impl.%s, %s, %s, (%s).Fold)", e.wire(), s.Number,
				s.Name, s.Name, e.bindingCodec(s.Type, e.codec(s.Type)), codec, e.typ(s.Folded))
			e.p("%s.FoldIs(&impl.%s, %#016x)", e.wire(), s.Name, s.Fold)
			continue
		}

		expire := "ExpireSlot"
		if s.Durable {
			expire = "ExpireField"
			e.p("%s.Keep(at, %d, %q, &impl.%s, &impl.%[4]s.Value, %s)", e.wire(), s.Number, s.Name, s.Name, codec)
		} else {
			e.p("%s.Bind(at, %d, %q, &impl.%s, %s)", e.wire(), s.Number, s.Name, s.Name, codec)
		}

		if s.Expire > 0 {
			e.p("%s.%s(&impl.%s, %d /* %[4]v */)", e.wire(), expire, s.Name, s.Expire)
		}
	}

	e.p("return impl")
	closing = e.embeddingCall(i) + closing
	if i.Local != nil {
		e.p("}, %s)%s,", e.handlerList(i.Local), closing)
		return
	}

	iface := types.Unalias(i.Iface).(*types.Named).Obj()
	e.p("}, %s.%sMethods()...)%s,", e.use(iface.Pkg().Path(), iface.Pkg().Name()), iface.Name(), closing)
}

// writeErrors writes the table of errors.
func (e *emitter) writeErrors() {
	if len(e.m.Errors) == 0 {
		return
	}
	e.declare("errorTable")
	e.writeErrorTable("errorTable", func(*check.ErrorDef) bool { return true })
}

func (e *emitter) writeErrorTable(name string, keep func(*check.ErrorDef) bool) {
	e.p("var %s = &%s.ErrorTable{Package: %q, Errors: []%s.ErrorEntry{", name, e.wire(), e.m.Package.Path, e.wire())
	for _, d := range e.m.Errors {
		switch {
		case !keep(d):
		case d.Type == nil:
			e.p("%s.Sentinel(%d, %s),", e.wire(), d.Number, d.Name)
		default:
			e.p("%s.ErrorStruct(%d, %s),", e.wire(), d.Number, e.codec(d.Type))
		}
	}

	e.p("}}\n")
}

// writeValueErrorTable writes the table for errors inside values. It leaves out the error structs that hold errors themselves. Their
// encoders refer to the table, so an entry for them would be an initialization cycle.
func (e *emitter) writeValueErrorTable() {
	e.declare("valueErrorTable")
	e.p("// valueErrorTable is that of errors inside values.")
	e.writeErrorTable("valueErrorTable", func(d *check.ErrorDef) bool { return d.Type == nil || !holdsError(d.Type, map[*check.Type]bool{}) })
}

func holdsError(t *check.Type, seen map[*check.Type]bool) bool {
	if t == nil || seen[t] {
		return false
	}

	seen[t] = true
	if t.Class == check.Error || holdsError(t.Elem, seen) || holdsError(t.Key, seen) {
		return true
	}

	for _, f := range t.Fields {
		if holdsError(f.Type, seen) {
			return true
		}
	}

	return false
}

// valueErrorTableExpr returns the expression for the table with which errors inside values are encoded, and records that it is
// needed.
func (e *emitter) valueErrorTableExpr() string {
	if len(e.m.Errors) == 0 {
		return "nil"
	}
	e.needsValueErrorTable = true
	return "valueErrorTable"
}

// codec returns the name of the variable that holds the codec of t, and records that it is needed.
func (e *emitter) codec(t *check.Type) string {
	name := "codec" + t.Name
	if _, ok := e.codecs[name]; !ok {
		e.codecs[name] = t
		e.declare(name)

		switch {
		case t.Class == check.Entry || t.Class == check.Pair:
			e.codec(t.Key)
			e.codec(t.Elem)
		case !hasWireCodec(t):
			e.needEncode(t)
			e.needDecode(t)
		}
	}

	return name
}

// writeCodecVariables writes the variables that hold codecs.
func (e *emitter) writeCodecVariables() {
	if len(e.codecs) == 0 {
		return
	}

	var names []string
	for name := range e.codecs {
		names = append(names, name)
	}

	slices.Sort(names)
	e.p("var (")

	for _, name := range names {
		t := e.codecs[name]
		e.p("%s = %s", name, e.codecValue(t))
	}

	e.p(")\n")
}

func (e *emitter) codecValue(t *check.Type) string {
	switch {
	case t.Class == check.Entry || t.Class == check.Pair:
		f := "EntryCodec"
		if t.Class == check.Pair {
			f = "PairCodec"
		}
		return fmt.Sprintf("%s.%s(%s, %s)", e.use(flowPath, "flow"), f, e.codec(t.Key), e.codec(t.Elem))
	case t.Class == check.Ref:
		return e.refTypeVar(t) + ".Codec()"
	case t.Class == check.Time && e.transparent:
		return e.wire() + ".UTCTimeCodec()"
	case t.Class == check.Time:
		return e.wire() + ".TimeCodec()"
	case t.Class.Scalar():
		return fmt.Sprintf("%s.%sCodec[%s]()", e.wire(), scalarName(t), e.typ(t.Go))
	}

	clone := ""
	if t.Mutable {
		clone = ", Clone: " + e.cloneFunc(t)
	}

	return fmt.Sprintf("%s.Codec[%s]{Append: encode%s, Decode: decode%s%s}", e.wire(), e.typ(t.Go), t.Name, t.Name, clone)
}

// scalarName returns the word for the class of a scalar in the names of package wire's functions, such as "Int" in wire.ReadInt.
func scalarName(t *check.Type) string {
	return map[check.Class]string{
		check.Bool: "Bool", check.Int: "Int", check.Uint: "Uint", check.Float32: "Float32", check.Float64: "Float64",
		check.String: "String", check.Bytes: "Bytes", check.Time: "Time",
	}[t.Class]
}
