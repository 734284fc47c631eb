package roundtrip

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has Package.Run, and the tests of a single codec. Run finds the codecs by reflection, in the generated wire.Method
// values. For each random value, codecTester.testValue checks that it survives encoding, that the encoding is deterministic, that
// the decoded value does not alias its input, that unknown fields do no harm, and that a clone shares no memory. It then feeds
// the decoder malformed bytes, which must never make it panic.

// Package holds the generated code to test, from one package, or from several that share no errors.
type Package struct {
	Name     string
	Handlers []wire.Handler
	Kinds    []wire.Kind
	Refs     []Ref
	// Sentinels are the Err… variables. Structs has a value of each error struct, in each form (T or *T) that is an error.
	Sentinels, Structs []error
	Schema             *wire.Schema
	// Detour, if not nil, receives each value as JSON.
	Detour *Detour
}

// Ref holds the generated functions GetX and ParseX of an interface X.
type Ref struct{ Get, Parse any }

// tester is the state of Package.Run.
type tester struct {
	r      *rand.Rand
	pkg    Package
	caller wire.AtCaller
	engine *engine
	table  *transcode.Table
	// refs has GetX and ParseX, by the type of the interface X.
	refs     map[reflect.Type]Ref
	budget   int      // how many more values fill may generate
	transfer transfer // of the values that are being compared
}

// failure is what a tester panics with when a check fails.
type failure struct{ text string }

func (t *tester) fail(format string, args ...any) { panic(failure{fmt.Sprintf(format, args...)}) }

// Run tests each codec of p with the given number of random values, and calls each method that Kinds implement. refs must cover
// all interfaces, including those of imported packages. The error describes what failed, and where. Equal seeds produce equal
// values.
func (p Package) Run(seed uint64, values int, refs []Ref) (err error) {
	t := &tester{r: rand.New(rand.NewPCG(seed, 1)), pkg: p, engine: newEngine(p.Kinds), table: transcode.New(p.Schema), refs: map[reflect.Type]Ref{}}
	t.caller = wire.NewCaller(t.engine)
	subject := ""
	defer func() {
		switch e := recover().(type) {
		case nil:
		case failure:
			err = fmt.Errorf("%s: %s: %s", p.Name, subject, e.text)
		default:
			panic(fmt.Sprintf("%s: %s: %v", p.Name, subject, e))
		}
	}()

	for _, ref := range refs {
		t.refs[reflect.TypeOf(ref.Get).Out(0)] = ref
	}

	handlers := slices.Clone(p.Handlers)
	for _, k := range p.Kinds {
		for _, h := range k.Grain().Methods {
			if h != nil && !slices.Contains(handlers, h) {
				handlers = append(handlers, h)
			}
		}
	}

	for _, h := range handlers {
		info := h.Info()
		m := reflect.ValueOf(h).Elem()
		for _, part := range [][2]string{{"Args", "BindArgs"}, {"Result", "BindResult"}, {"Element", "BindElement"}} {
			if codec := m.FieldByName(part[0]); codec.IsValid() {
				subject = fmt.Sprintf("%s of %s.%s", part[0], info.Of.Kind, info.Name)
				t.testCodec(typeUse{info.Of.Kind, info.Name, part[0]}, codec, m.FieldByName(part[1]), values)
			}
		}
	}

	for _, ref := range p.Refs {
		subject = fmt.Sprint(reflect.TypeOf(ref.Get).Out(0))
		t.testKeys(ref)
	}

	for _, ref := range p.Refs {
		iface := reflect.TypeOf(ref.Get).Out(0)
		for n := range iface.NumMethod() {
			subject = fmt.Sprintf("a call of %v.%s", iface, iface.Method(n).Name)
			t.testCall(ref, n)
		}
	}

	return nil
}

// codecTester tests one codec. It does not know the codec's type, so it calls its functions by reflection.
type codecTester struct {
	*tester
	typeUse                  typeUse
	json                     *transcode.Type
	typ                      reflect.Type
	append, dec, clone, bind reflect.Value
}

func (c *codecTester) encode(b []byte, v reflect.Value) []byte {
	return c.append.Call([]reflect.Value{reflect.ValueOf(b), v})[0].Bytes()
}

func (c *codecTester) decode(b []byte) (reflect.Value, error) {
	out := c.dec.Call([]reflect.Value{reflect.ValueOf(b)})
	err, _ := out[1].Interface().(error)
	return out[0], err
}

// mustDecode decodes b, which is the encoding of v, and binds the grain references in the result to the fake engine, through which
// they make calls.
func (c *codecTester) mustDecode(b []byte, v reflect.Value) reflect.Value {
	got, err := c.decode(b)
	if err != nil {
		c.fail("%x, which %+v is encoded as, cannot be decoded: %v", b, v, err)
	}
	return c.bindRefs(got)
}

func (c *codecTester) bindRefs(v reflect.Value) reflect.Value {
	if c.bind.IsNil() {
		return v
	}
	return c.bind.Call([]reflect.Value{reflect.ValueOf(c.engine), v})[0]
}

// testCodec tests one wire.Codec. bind is the function that binds the references in its values, and is nil if they have none.
func (t *tester) testCodec(use typeUse, codec, bind reflect.Value, values int) {
	c := &codecTester{
		tester: t, append: codec.FieldByName("Append"), dec: codec.FieldByName("Decode"), clone: codec.FieldByName("Clone"), bind: bind,
		typeUse: use, json: use.typeIn(t.table),
	}

	c.typ = c.dec.Type().Out(0)
	// A codec must have a clone function if and only if its type needs one, and a bind function if and only if the type holds
	// references.
	if needsClone(c.typ) == c.clone.IsNil() {
		c.fail("%v needs a clone: %v; it has one: %v", c.typ, needsClone(c.typ), !c.clone.IsNil())
	}
	if t.holdsRef(c.typ, nil) == c.bind.IsNil() {
		c.fail("%v holds references: %v; they are bound: %v", c.typ, t.holdsRef(c.typ, nil), !c.bind.IsNil())
	}

	c.testValue(reflect.Zero(c.typ))
	for range values {
		t.budget = 60
		v := reflect.New(c.typ).Elem()
		t.fill(v, 0)
		c.testValue(v)
	}

	for range values {
		c.testMalformed(t.randomFields())
	}
}

// testValue runs all checks on one value.
func (c *codecTester) testValue(v reflect.Value) {
	b := c.encode(nil, v)
	got := c.mustDecode(b, v)
	c.requireSame(v, got, transfer{text: "decoded", encoded: true})

	if reencoded := c.encode(nil, v); !bytes.Equal(b, reencoded) {
		c.fail("%+v is encoded as %x and as %x", v, b, reencoded)
	}
	if reencoded := c.encode([]byte("before"), v); !bytes.Equal(append([]byte("before"), b...), reencoded) {
		c.fail("%+v is encoded as %x, and after other bytes as %x", v, b, reencoded)
	}
	if reencoded := c.encode(nil, got); !bytes.Equal(b, reencoded) && !holdsError(c.typ, nil) {
		c.fail("%+v is encoded as %x, and once decoded as %x", v, b, reencoded)
	}

	overwritten := bytes.Clone(b)
	got = c.mustDecode(overwritten, v)

	for n := range overwritten {
		overwritten[n] ^= 0xff
	}

	c.requireSame(v, got, transfer{text: "decoded from bytes that changed later", encoded: true})
	unknown := protowire.AppendString(protowire.AppendTag(bytes.Clone(b), 7777, protowire.BytesType), "of a newer sender")
	got = c.mustDecode(unknown, v)
	c.requireSame(v, got, transfer{text: "decoded with an unknown field", encoded: true})
	want := b
	if keepsUnknown(c.typ) {
		want = unknown
	}
	if reencoded := c.encode(nil, got); !bytes.Equal(want, reencoded) && !holdsError(c.typ, nil) {
		c.fail("%x has an unknown field, and once decoded is encoded as %x", unknown, reencoded)
	}

	c.testClone(v, b)
	c.testJSON(b)

	for n := range 4 {
		c.testMalformed(b[:len(b)*n/4])
	}

	for range 6 {
		c.testMalformed(c.mutate(bytes.Clone(b)))
	}
}

// keepsUnknown reports whether a struct has a field for unknown fields.
func keepsUnknown(t reflect.Type) bool {
	if t.Kind() != reflect.Struct {
		return false
	}

	for n := range t.NumField() {
		if t.Field(n).Type == unknownType {
			return true
		}
	}

	return false
}

func (c *codecTester) testClone(v reflect.Value, b []byte) {
	if c.clone.IsNil() {
		return
	}

	copied := c.clone.Call([]reflect.Value{v})[0]

	// A copy is what the receiver of a local call gets, and is bound in place.
	c.requireSame(v, c.bindRefs(copied), transfer{text: "copied", encoded: true})
	if path := sharedMemory(v, copied, 0); path != "" {
		c.fail("a copy of %+v shares %s with it", v, path)
	}
	if reencoded := c.encode(nil, copied); !bytes.Equal(b, reencoded) {
		c.fail("%+v is encoded as %x, and once copied as %x", v, b, reencoded)
	}
}

// testMalformed decodes arbitrary bytes. They must produce an error and a zero value, or a value that round-trips.
func (c *codecTester) testMalformed(b []byte) {
	defer func() {
		if e := recover(); e != nil {
			if f, ok := e.(failure); ok {
				panic(f)
			}
			c.fail("decoding %x panics: %v", b, e)
		}
	}()

	c.testMalformedJSON(b)
	v, err := c.decode(b)
	if err != nil {
		if !v.IsZero() {
			c.fail("%x cannot be decoded, but still yields %+v", b, v)
		}
		return
	}

	firstEncoding := c.encode(nil, v)
	redecoded, err := c.decode(firstEncoding)
	if err != nil {
		c.fail("%x is decoded, but not when it is encoded again, as %x: %v", b, firstEncoding, err)
	}
	if secondEncoding := c.encode(nil, redecoded); !bytes.Equal(firstEncoding, secondEncoding) {
		c.fail("%x is decoded and encoded again as %x and then as %x", b, firstEncoding, secondEncoding)
	}
}

// mutate corrupts b in one to three positions.
func (t *tester) mutate(b []byte) []byte {
	for range 1 + t.r.IntN(3) {
		if len(b) == 0 {
			break
		}

		switch i := t.r.IntN(len(b)); t.r.IntN(4) {
		case 0:
			b[i] = byte(t.r.Uint32())
		case 1:
			b[i] ^= 1 << t.r.IntN(8)
		case 2:
			b = append(b[:i], b[i+1:]...)
		case 3:
			b = append(b, b[:i]...)
		}
	}

	return b
}

// randomFields returns random bytes that look more or less like protobuf fields.
func (t *tester) randomFields() (b []byte) {
	for range t.r.IntN(6) {
		typ := protowire.Type(t.r.IntN(6))
		b = protowire.AppendTag(b, protowire.Number(1+t.r.IntN(4)), typ)
		switch typ {
		case protowire.VarintType:
			b = protowire.AppendVarint(b, t.r.Uint64()>>t.r.IntN(64))
		case protowire.BytesType:
			b = protowire.AppendBytes(b, t.randomFields())
		default:
			b = append(b, t.randomBytes(t.r.IntN(9))...)
		}
	}

	return b
}

// testKeys checks that ParseX recovers a reference from its string form.
func (t *tester) testKeys(ref Ref) {
	for range 5 {
		a := t.randomRef(ref)
		out := reflect.ValueOf(ref.Parse).Call([]reflect.Value{reflect.ValueOf(t.caller), reflect.ValueOf(idOf(a).String())})
		if !out[1].IsNil() || out[0].Interface() != a.Interface() {
			t.fail("%v is parsed as %v (%v)", a, out[0], out[1])
		}
	}
}

// randomRef returns a reference with a random key.
func (t *tester) randomRef(ref Ref) reflect.Value {
	get := reflect.ValueOf(ref.Get)
	key := reflect.New(get.Type().In(1)).Elem()
	t.budget = max(t.budget, 10)
	t.fill(key, 0)
	return get.Call([]reflect.Value{reflect.ValueOf(t.caller), key})[0]
}
