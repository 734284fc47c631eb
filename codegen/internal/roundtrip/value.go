package roundtrip

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file generates random values of any type that grainc can encode (fill), and compares a value with the copy that has
// arrived (requireSame, diff). The comparison follows what grainc documents, so it is not plain equality: empty slices and maps
// must arrive as nil, encoded times in UTC, and errors with their text and identity. sharedMemory finds memory that an original
// and its copy have in common.

var (
	timeType  = reflect.TypeFor[time.Time]()
	errorType = reflect.TypeFor[error]()
	refType   = reflect.TypeFor[wire.Referrer]()
	protoType = reflect.TypeFor[*durationpb.Duration]()
	// Fields of this type are neither filled nor compared. codecTester.testValue tests unknown fields.
	unknownType = reflect.TypeFor[wire.Unknown]()
	nonUTCZone  = time.FixedZone("far", 5*3600+1800)
)

func idOf(ref reflect.Value) wire.ID { return ref.Interface().(wire.Referrer).GrainID() }

func isRef(t reflect.Type) bool { return t.Kind() == reflect.Interface && t.Implements(refType) }

// needsClone reports whether a plain copy of a value differs from a decoded one: it shares memory, or holds a time or an error.
// Times and errors count because the randomly generated packages have location transparency (local calls behave like remote
// calls), as all new packages do.
func needsClone(t reflect.Type) bool {
	return containsType(t, nil, func(t reflect.Type) bool {
		return t.Kind() == reflect.Slice || t.Kind() == reflect.Map || t.Kind() == reflect.Pointer || t == timeType || t == errorType
	})
}

func (t *tester) holdsRef(typ reflect.Type, seen []reflect.Type) bool {
	return containsType(typ, seen, isRef)
}

func holdsError(t reflect.Type, seen []reflect.Type) bool {
	return containsType(t, seen, func(t reflect.Type) bool { return t == errorType })
}

// containsType reports whether matches is true for t, or for a type that t is composed of.
func containsType(t reflect.Type, seen []reflect.Type, matches func(reflect.Type) bool) bool {
	for _, s := range seen {
		if s == t {
			return false
		}
	}

	if matches(t) {
		return true
	}
	if t == timeType || t == unknownType {
		return false
	}

	seen = append(seen, t)
	switch t.Kind() {
	case reflect.Pointer:
		return t != protoType && containsType(t.Elem(), seen, matches)
	case reflect.Slice, reflect.Array:
		return containsType(t.Elem(), seen, matches)
	case reflect.Map:
		return containsType(t.Key(), seen, matches) || containsType(t.Elem(), seen, matches)
	case reflect.Struct:
		for n := range t.NumField() {
			if containsType(t.Field(n).Type, seen, matches) {
				return true
			}
		}
	}

	return false
}

func (t *tester) randomBytes(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(t.r.Uint32())
	}
	return b
}

// randomNumber returns a number of random magnitude and sign.
func (t *tester) randomNumber() uint64 {
	n := t.r.Uint64() >> t.r.IntN(64)
	if t.r.IntN(2) == 0 {
		return -n
	}
	return n
}

func (t *tester) randomText() string {
	switch t.r.IntN(4) {
	case 0:
		return ""
	case 1:
		return string(t.randomBytes(t.r.IntN(200)))
	}

	return []string{"a", "a,b", `a\`, "wine/x", "ä", "7"}[t.r.IntN(6)]
}

// fill sets v to a random value. Nested values become smaller, so that it terminates for recursive types.
func (t *tester) fill(v reflect.Value, depth int) {
	t.budget--
	if t.r.IntN(8) == 0 {
		return
	}

	switch {
	case v.Type() == unknownType:
		return
	case v.Type() == timeType:
		v.Set(reflect.ValueOf(t.randomTime()))
		return
	case v.Type() == errorType:
		if err := t.randomError(depth); err != nil {
			v.Set(reflect.ValueOf(err))
		}
		return
	case v.Type() == protoType:
		v.Set(reflect.ValueOf(&durationpb.Duration{Seconds: int64(t.randomNumber()), Nanos: int32(t.randomNumber())}))
		return
	case isRef(v.Type()):
		ref, ok := t.refs[v.Type()]
		if !ok {
			t.fail("no reference to a %v can be made", v.Type())
		}

		v.Set(t.randomRef(ref))
		return
	}

	size := 0
	if t.budget > 0 && depth < 8 {
		size = t.r.IntN(4)
	}

	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(t.r.IntN(2) == 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(reflect.ValueOf(int64(t.randomNumber())).Convert(v.Type()).Int())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(reflect.ValueOf(t.randomNumber()).Convert(v.Type()).Uint())
	case reflect.Float32, reflect.Float64:
		v.SetFloat([]float64{0, math.Copysign(0, -1), 1.5, -2e30, math.Inf(1), math.NaN(), t.r.NormFloat64()}[t.r.IntN(7)])
	case reflect.String:
		v.SetString(t.randomText())
	case reflect.Pointer:
		if size > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			t.fill(v.Elem(), depth+1)
		}
	case reflect.Slice:
		// Nil and empty are both tried.
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(t.randomBytes(t.r.IntN(150)))
			return
		}

		v.Set(reflect.MakeSlice(v.Type(), size, size+t.r.IntN(2)))
		for n := range size {
			t.fill(v.Index(n), depth+1)
		}
	case reflect.Array:
		for n := range v.Len() {
			t.fill(v.Index(n), depth+1)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range size {
			key := reflect.New(v.Type().Key()).Elem()
			value := reflect.New(v.Type().Elem()).Elem()
			t.fill(key, depth+1)
			t.fill(value, depth+1)
			v.SetMapIndex(key, value)
		}
	case reflect.Struct:
		for n := range v.NumField() {
			t.fill(v.Field(n), depth+1)
		}
	default:
		t.fail("no value of %v can be made", v.Type())
	}
}

func (t *tester) randomTime() time.Time {
	switch t.r.IntN(5) {
	case 0:
		return time.Now() // with a monotonic reading
	case 1:
		return time.Time{}.In(nonUTCZone)
	case 2:
		return time.Unix(0, 0)
	case 3:
		return time.Unix(int64(t.randomNumber())>>8, int64(t.r.IntN(1e9))).UTC()
	}

	return time.Unix(t.r.Int64N(4e9), int64(t.r.IntN(1e9))).In(nonUTCZone)
}

// randomError returns a sentinel or an error struct of the package, or an unrelated error.
func (t *tester) randomError(depth int) error {
	n := t.r.IntN(3)
	switch {
	case n == 0 && len(t.pkg.Sentinels) > 0:
		return t.pkg.Sentinels[t.r.IntN(len(t.pkg.Sentinels))]
	case n == 1 && len(t.pkg.Structs) > 0 && depth < 3:
		// Its fields are filled as if at depth 5, so they stay small, and an error among them is not another error struct.
		errType := reflect.TypeOf(t.pkg.Structs[t.r.IntN(len(t.pkg.Structs))])
		if errType.Kind() == reflect.Pointer {
			v := reflect.New(errType.Elem())
			t.fill(v.Elem(), 5)
			return v.Interface().(error)
		}

		v := reflect.New(errType).Elem()
		t.fill(v, 5)
		return v.Interface().(error)
	}

	return errors.New(t.randomText())
}

// requireSame fails unless got is what want should have become after the given transfer.
func (t *tester) requireSame(want, got reflect.Value, transfer transfer) {
	t.transfer = transfer
	if path := t.diff(want, got, false); path != "" {
		t.fail("%v differs when %s, in %s:\nwant %+v\ngot  %+v", want.Type(), transfer.text, path, want, got)
	}
}

// transfer describes what a value has gone through.
type transfer struct {
	text string
	// encoded is set if the value was encoded, so its times must be in UTC, and the fields of its errors are compared.
	encoded bool
	// isArgument is set if the value was an argument. Its references are then bound to the receiver, so only their IDs must be
	// equal.
	isArgument bool
}

// diff returns the path to the first difference between two values, or "" if they are the same. It passes isReturnedError on to
// diffErrors.
func (t *tester) diff(want, got reflect.Value, isReturnedError bool) string {
	switch {
	case want.Type() != got.Type():
		return fmt.Sprintf("the type, %v and %v", want.Type(), got.Type())
	case want.Type() == unknownType:
		return ""
	case want.Type() == timeType:
		a := want.Interface().(time.Time)
		b := got.Interface().(time.Time)
		if !a.Equal(b) || t.transfer.encoded && (b.Location() != time.UTC || b != b.Round(0)) {
			return fmt.Sprintf("the time, %v and %v", a, b)
		}

		return ""
	case want.Type() == errorType:
		a, _ := want.Interface().(error)
		b, _ := got.Interface().(error)
		return t.diffErrors(a, b, isReturnedError)
	case want.Type() == protoType:
		if !proto.Equal(want.Interface().(proto.Message), got.Interface().(proto.Message)) || want.IsNil() != got.IsNil() {
			return "the message"
		}
		return ""
	}

	switch want.Kind() {
	case reflect.Interface:
		if want.Interface() == got.Interface() {
			return ""
		}
		if !t.transfer.isArgument || want.IsNil() || got.IsNil() || idOf(want) != idOf(got) {
			return fmt.Sprintf("the reference, %v and %v", want, got)
		}
	case reflect.Float32, reflect.Float64:
		if math.Float64bits(want.Float()) != math.Float64bits(got.Float()) {
			return "the bits of a float"
		}
	case reflect.Pointer:
		if want.IsNil() || got.IsNil() {
			if want.IsNil() != got.IsNil() {
				return "nil"
			}
			return ""
		}

		return t.diff(want.Elem(), got.Elem(), isReturnedError)
	case reflect.Slice, reflect.Array:
		if want.Len() != got.Len() {
			return "the length"
		}
		if want.Kind() == reflect.Slice && got.Len() == 0 && !got.IsNil() {
			return "a slice that is empty and not nil"
		}

		for n := range want.Len() {
			if path := t.diff(want.Index(n), got.Index(n), isReturnedError); path != "" {
				return fmt.Sprintf("[%d]: %s", n, path)
			}
		}
	case reflect.Map:
		if want.Len() != got.Len() {
			return "the length"
		}
		if got.Len() == 0 && !got.IsNil() {
			return "a map that is empty and not nil"
		}

		for _, k := range want.MapKeys() {
			if !got.MapIndex(k).IsValid() {
				return fmt.Sprintf("key %+v", k)
			}
			if path := t.diff(want.MapIndex(k), got.MapIndex(k), isReturnedError); path != "" {
				return fmt.Sprintf("[%+v]: %s", k, path)
			}
		}
	case reflect.Struct:
		for n := range want.NumField() {
			if path := t.diff(want.Field(n), got.Field(n), isReturnedError); path != "" {
				return want.Type().Field(n).Name + ": " + path
			}
		}
	default:
		if want.Interface() != got.Interface() {
			return fmt.Sprintf("the value, %v and %v", want, got)
		}
	}

	return ""
}

// diffErrors compares an error with the error that has arrived, and returns the difference or "". isReturnedError is set if a method
// returned the error. An error inside a value is decoded with an error table that lacks the error structs that hold errors, so
// such a struct keeps only its text.
func (t *tester) diffErrors(want, got error, isReturnedError bool) string {
	if want == nil || got == nil {
		if (want == nil) != (got == nil) {
			return fmt.Sprintf("an error, %v and %v", want, got)
		}
		return ""
	}

	if want.Error() != got.Error() {
		return fmt.Sprintf("the text of an error, %q and %q", want, got)
	}

	for _, known := range t.pkg.Sentinels {
		if errors.Is(want, known) != errors.Is(got, known) {
			return fmt.Sprintf("an error that is %v", known)
		}
	}

	for _, s := range t.pkg.Structs {
		errType := reflect.TypeOf(s)
		if reflect.TypeOf(want) != errType || !isReturnedError && holdsError(errType, nil) {
			continue
		}

		found := reflect.New(errType)
		if !errors.As(got, found.Interface()) {
			return fmt.Sprintf("an error that is a %v", errType)
		}
		if !t.transfer.encoded {
			return ""
		}

		return t.diff(reflect.ValueOf(want), found.Elem(), false)
	}

	return ""
}

// sharedMemory returns the path to mutable memory that two values share, or "" if there is none.
func sharedMemory(a, b reflect.Value, depth int) string {
	if depth > 20 || a.Type() == timeType || a.Type() == unknownType || a.Kind() == reflect.Interface {
		return ""
	}

	switch a.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice:
		sized := a.Kind() == reflect.Map || a.Type().Elem().Size() > 0
		if a.Kind() == reflect.Slice && a.Len() == 0 || a.IsNil() || b.IsNil() {
			return ""
		}
		if sized && a.Pointer() == b.Pointer() {
			return "this " + a.Type().String()
		}
	}

	switch a.Kind() {
	case reflect.Pointer:
		if a.Type() != protoType {
			return sharedMemory(a.Elem(), b.Elem(), depth+1)
		}
	case reflect.Slice, reflect.Array:
		for n := range a.Len() {
			if path := sharedMemory(a.Index(n), b.Index(n), depth+1); path != "" {
				return fmt.Sprintf("[%d] %s", n, path)
			}
		}
	case reflect.Map:
		for _, k := range a.MapKeys() {
			if path := sharedMemory(a.MapIndex(k), b.MapIndex(k), depth+1); path != "" {
				return fmt.Sprintf("[%v] %s", k, path)
			}
		}
	case reflect.Struct:
		for n := range a.NumField() {
			if path := sharedMemory(a.Field(n), b.Field(n), depth+1); path != "" {
				return a.Type().Field(n).Name + " " + path
			}
		}
	}

	return ""
}
