package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// A reference to a grain is its ID and the engine that makes the calls. Stubs embed it as a Ref. When a reference is passed in a
// call, its key is sent, together with its kind if that differs from the declared kind. The receiver binds it to its own engine:
// see RefType.

// Ref is embedded by stubs. It is comparable: two references are equal if they refer to the same grain and belong to the same
// caller.
type Ref struct {
	engine Engine
	id     ID
}

// NewRef returns the reference that a stub embeds; it makes no call.
func NewRef(c Caller, kind, key string) Ref { return Ref{referenceEngine(c), NewID(kind, key)} }

// GrainID returns the grain's identity.
func (r Ref) GrainID() ID { return r.id }

// String returns the text that ParseRef parses.
func (r Ref) String() string { return r.id.String() }

// resolveEngine returns the engine that makes the calls through r. For a reference that was decoded but not bound, that engine
// refuses all calls.
func (r Ref) resolveEngine() Engine {
	if r.engine == nil {
		return unboundEngine{}
	}
	if lazy, ok := r.engine.(lazyEngine); ok {
		return Of(lazy.grain)
	}

	return r.engine
}

// RefError is the error of a text that names no grain of a kind.
type RefError struct{ Kind, Text, Reason string }

func (e *RefError) Error() string {
	return fmt.Sprintf("%q is not a reference to a %s: %s", e.Text, e.Kind, e.Reason)
}

// ParseRef returns the reference whose String is text, such as "wine.User/alice" for the kind "wine.User". It does not validate
// the key, which generated code checks. The error is a *RefError.
func ParseRef(c Caller, kind, text string) (Ref, error) {
	rest, ok := strings.CutPrefix(text, kind)
	if ok && rest == "" { // a grain whose key is empty prints as its kind
		return NewRef(c, kind, ""), nil
	}

	key, hasSlash := strings.CutPrefix(rest, "/")
	if !ok || !hasSlash {
		return Ref{}, &RefError{kind, text, fmt.Sprintf("it must begin with %q, and the text of the key must follow", kind+"/")}
	}

	return NewRef(c, kind, key), nil
}

// RefType encodes and decodes references to the grains of one interface, as arguments, results, or parts of them. Generated code
// declares one such variable for each interface that is passed in this way:
//
//	var refUser = wire.RefType[User]{
//		Kind:  "wine.User",
//		Make:  func(r wire.Ref) User { return userRef{r} },
//		Check: func(key string) error { … },
//	}
//
// A reference is a message whose field 1 is the text of the key. That field is present even if the key is empty, because a
// message without it means nil. The declared kind is not sent. A reference to a grain of another kind has otherKindPrefix as field
// 1, which releases up to 0.5 refuse to decode, followed by the kind and the key. As a field of a struct, a nil reference is
// omitted like a nil pointer; see Append. As an element of a slice or a value of a map, a reference is encoded with Put and Take,
// in the same way as a struct. Codec is for methods whose only argument, result or element is a reference.
//
// A reference that Take returns has no engine: calls through it fail with ErrUnbound until Bind has given it one. The BindArgs
// and BindResult of a Method, and the BindArgs and BindElement of a StreamMethod, bind all references in a value. They may modify
// what v points to, because the runtime passes them only unshared values, which the codec has decoded or copied. So the Clone of
// a codec must copy every slice, map and pointer through which a reference is reachable. The functions are nil if a type holds no
// references.
//
//	func bindArgsUserInvite(e wire.Engine, v argsUserInvite) argsUserInvite {
//		v.A1 = refUser.Bind(e, v.A1)
//		for i := range v.A2 {
//			v.A2[i] = refUser.Bind(e, v.A2[i])
//		}
//		return v
//	}
//
// They run for local calls too, so a grain that receives a reference calls through it under its own identity.
type RefType[T Referrer] struct {
	// Kind is the qualified name of the interface.
	Kind string
	// Make returns the stub.
	Make func(Ref) T
	// Check rejects a text that is not a valid key of the interface's key type. It is nil if every text is valid.
	Check func(key string) error
	// Others are the stubs of other kinds that embed the interface, as far as the package knows them.
	Others []Stub
}

// Stub creates the references of one kind.
type Stub struct {
	Kind string
	Make func(Ref) Referrer
}

// Referrer is implemented by every grain interface. A value that is passed as a reference is usually a stub. A grain may also
// pass itself, and the receiver then gets a stub.
type Referrer interface{ GrainID() ID }

// Append appends v as a length-delimited field; nil is absent.
func (t *RefType[T]) Append(b []byte, n protowire.Number, v T) []byte {
	if any(v) == nil {
		return b
	}
	return AppendElement(b, n, v, t.Put)
}

// Put appends v as a whole message, without a tag or a length. A nil reference is an empty message.
func (t *RefType[T]) Put(b []byte, v T) []byte {
	if any(v) == nil {
		return b
	}
	return putReference(b, t.Kind, v.GrainID())
}

// Take reads what Put wrote.
func (t *RefType[T]) Take(b []byte) (v T, err error) {
	id, found, err := consumeReference(b, t.Kind, t.Check)
	if err != nil || !found {
		return v, err
	}
	return t.Make(Ref{id: id}), nil
}

// Codec returns the codec of a standalone reference. A reference is immutable.
func (t *RefType[T]) Codec() Codec[T] { return Codec[T]{Append: t.Put, Decode: t.Take} }

// Bind returns a reference to the same grain whose calls are made by e. A nil reference stays nil.
func (t *RefType[T]) Bind(e Engine, v T) T {
	if any(v) == nil {
		return v
	}

	// A result is bound to the engine of the stub that has made the call.
	if embedded, ok := e.(embeddedEngine); ok {
		e = embedded.Engine
	}
	e = withoutOptions(e)

	id := v.GrainID()
	if !isOtherKind(t.Kind, id) {
		return t.Make(Ref{e, NewID(t.Kind, id.key)})
	}
	if own, ok := ownStub(Ref{e, id}, t.Others).(T); ok {
		return own
	}
	return t.Make(Ref{embeddedEngine{e}, id})
}

// Parse implements the generated function that is named after the interface, such as ParseUser(c, "wine.User/alice"). See
// ParseRef. The error is a *RefError.
func (t *RefType[T]) Parse(c Caller, text string) (T, error) {
	var zero T
	r, err := ParseRef(c, t.Kind, text)
	if err != nil {
		return zero, err
	}

	if t.Check != nil {
		if err := t.Check(r.id.key); err != nil {
			return zero, &RefError{t.Kind, text, err.Error()}
		}
	}

	return t.Make(r), nil
}

// otherKindPrefix is the eight bytes with which a reference to a grain of another kind begins. They are not valid UTF-8.
const otherKindPrefix = "\xf7\x9ckind\xc1\x8e"

// NamesOtherKind reports whether an encoding contains a reference whose grain is not of the declared kind. It finds every such
// reference, at any depth and without knowing the type. It is also true if a byte string contains the same eight bytes as such a
// reference.
func NamesOtherKind(encoded []byte) bool { return bytes.Contains(encoded, []byte(otherKindPrefix)) }

// isOtherKind reports whether a reference must be encoded with its kind. A test's fake reference, whose ID has no kind, counts as
// the declared kind. So does every reference while a test injects the fault Reference.
func isOtherKind(declared string, id ID) bool {
	return id.kind != declared && id.kind != "" && !faults.Is(faults.Reference)
}

// putReference appends the fields of a reference.
func putReference(b []byte, declared string, id ID) []byte {
	if !isOtherKind(declared, id) {
		b = protowire.AppendTag(b, 1, protowire.BytesType)
		return protowire.AppendString(b, id.key)
	}

	return AppendOtherKind(b, id)
}

// AppendOtherKind appends the fields of a reference whose grain is not of the declared kind.
func AppendOtherKind(b []byte, id ID) []byte {
	b = protowire.AppendTag(b, 1, protowire.Fixed64Type)
	b = append(b, otherKindPrefix...)
	b = AppendString(b, 2, id.kind)

	return AppendString(b, 3, id.key)
}

// consumeReference reads what putReference wrote. found is false for a nil reference. check may be nil.
func consumeReference(b []byte, declared string, check func(key string) error) (id ID, found bool, err error) {
	var keyField Field // the last field with number 1
	err = EachField(b, func(f Field) error {
		if f.Number != 1 {
			return nil
		}

		keyField = f
		if f.Type == protowire.Fixed64Type && f.varint == binary.LittleEndian.Uint64([]byte(otherKindPrefix)) {
			return nil
		}

		key, err := f.String()
		if err != nil {
			return err
		}
		id = ID{declared, key}

		return checkKey(f, id, check)
	})
	if err != nil || keyField.Type != protowire.Fixed64Type {
		return id, keyField.Number == 1, err
	}

	id, err = consumeOtherKind(b)
	if err != nil {
		return id, false, err
	}
	if id.kind == "" {
		return id, false, keyField.Errorf("a reference to a %s lacks the kind of its grain", declared)
	}

	return id, true, checkKey(keyField, id, check)
}

// consumeOtherKind reads the kind and the key of a reference that has otherKindPrefix.
func consumeOtherKind(b []byte) (id ID, err error) {
	err = EachField(b, func(f Field) (err error) {
		switch f.Number {
		case 2:
			id.kind, err = f.String()
		case 3:
			id.key, err = f.String()
		}
		return err
	})

	return id, err
}

// checkKey returns the error of the field f if check refuses the key.
func checkKey(f Field, id ID, check func(key string) error) error {
	if check == nil {
		return nil
	}

	err := check(id.key)
	if err != nil {
		return f.Errorf("a reference to a %s: %v", id.kind, err)
	}

	return nil
}

// ownStub returns r as a stub of its grain's own kind. It looks for that kind in the list known, and then among the kinds that
// the node of r hosts. It returns nil if neither has it.
func ownStub(r Ref, known []Stub) Referrer {
	for _, stub := range known {
		if stub.Kind == r.id.kind {
			return stub.Make(r)
		}
	}

	kind, _ := r.resolveEngine().Hosted(r.id.kind)
	if kind.grain == nil || kind.grain.stub == nil {
		return nil
	}

	return kind.grain.stub(r)
}

// engineOf returns the engine that makes the calls of a grain's implementation.
func engineOf(impl any) Engine {
	if p, ok := impl.(Place); ok {
		return Of(p)
	}
	return unboundEngine{}
}
