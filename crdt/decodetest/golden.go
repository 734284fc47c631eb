package decodetest

import (
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"
)

// This file guards wire formats against accidental change. Golden makes up ten sample values by reflection, encodes them,
// and compares the bytes with a file in the calling package. It also decodes each stored line, and compares a printed form
// of the result. Samples and printed forms depend on the names of Go fields, unexported ones too, so renaming a field
// changes them.

// GoldenFile has a line for each sample of a package's messages: name, bytes in hex and what they decode to, between tabs.
const GoldenFile = "testdata/golden.txt"

// Golden checks a codec against GoldenFile. Each line of that name must decode to its values, and the encoder must write only
// bytes that a line has. GOLDEN=add in the environment appends the missing lines. The name is that of a message in the package's
// .proto file, and may go on after a slash.
//
// Encode is a function whose first result is the bytes. Golden makes up its arguments, except for a buffer to append to: a []byte
// that comes first, or second of two. Decode is a function of the bytes, and perhaps of a pointer to fill.
func Golden(t *testing.T, name string, encode, decode any) {
	t.Helper()

	file, _ := os.ReadFile(GoldenFile) // without it, all lines are missing
	known := map[string]bool{}
	for line := range strings.Lines(string(file)) {
		if rest, ok := strings.CutPrefix(line, name+"\t"); ok {
			digits, want, _ := strings.Cut(strings.TrimSpace(rest), "\t")
			b, err := hex.DecodeString(strings.TrimPrefix(digits, "x"))
			if got := decoded(decode, b); err != nil || got != want {
				t.Errorf("%s: %s decodes to\n%s, want\n%s", name, digits, got, want)
			}

			known[string(b)] = true
		}
	}

	for s := range samples {
		b := s.encoded(encode)
		if known[string(b)] {
			continue
		}

		known[string(b)] = true
		file = fmt.Appendf(file, "%s\tx%x\t%s\n", name, b, decoded(decode, b))
		if os.Getenv("GOLDEN") != "add" {
			t.Errorf("%s: sample %d has new bytes, x%x. If you added a field, run this test with GOLDEN=add", name, s, b)
		} else if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(GoldenFile, file, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

// sample is one way to make up values. empty leaves all fields zero, full sets all, and extreme also negates numbers. Each
// further sample leaves out about a third of the fields.
type sample int

const (
	empty, full, extreme sample = 0, 1, 2
	samples              sample = 10
)

var bytesType, timeType, errorType = reflect.TypeFor[[]byte](), reflect.TypeFor[time.Time](), reflect.TypeFor[error]()

func (s sample) encoded(encode any) []byte {
	f := reflect.ValueOf(encode)
	args := make([]reflect.Value, f.Type().NumIn())
	buffer := slices.Index(slices.Collect(f.Type().Ins()), bytesType)
	path := ""
	for i := range args {
		args[i] = reflect.New(f.Type().In(i)).Elem()
		if i != buffer || i > 0 && len(args) > 2 {
			s.fill(args[i], path, nil)
			path += "+"
		}
	}

	return f.Call(args)[0].Bytes()
}

// fill derives a value from its path alone, so that a new field changes no other. Outer has the structs that v is part of.
func (s sample) fill(v reflect.Value, path string, outer []reflect.Type) {
	n := uint64(crc32.ChecksumIEEE(fmt.Append(nil, s, path)))
	fresh := func(t reflect.Type, step string) reflect.Value {
		p := reflect.New(t).Elem()
		s.fill(p, path+step, outer)
		return p
	}

	switch t, k := v.Type(), v.Kind(); {
	case k == reflect.Pointer && !strings.HasSuffix(path, "."): // an argument or an element is never nil
		v.Set(fresh(t.Elem(), "").Addr())
	case s == empty, s > extreme && path != "" && n>>16%3 == 0, slices.Contains(outer, t):
	case t == timeType:
		v.Set(reflect.ValueOf(time.Unix(int64(n), int64(n%1e9)).UTC()))
	case t == errorType:
		v.Set(reflect.ValueOf(fmt.Errorf("e%d", n%1000)))
	case k == reflect.Bool:
		v.SetBool(true)
	case k == reflect.String, k == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		v.Set(reflect.ValueOf(fmt.Sprintf("s%d", n%1000)).Convert(t))
	case v.CanInt(), v.CanUint(), v.CanFloat():
		number := int64(1 + n%1000)
		if t.Size() == 1 { // most are enumerations
			number = 1 + number%2
		} else if s == extreme {
			number = -number
		}

		v.Set(reflect.ValueOf(number).Convert(t))
	case k == reflect.Pointer:
		v.Set(fresh(t.Elem(), "").Addr())
	case k == reflect.Slice:
		v.Set(reflect.Append(v, fresh(t.Elem(), "0"), fresh(t.Elem(), "1")))
	case k == reflect.Array:
		for i := range v.Len() {
			s.fill(v.Index(i), fmt.Sprint(path, i), outer)
		}
	case k == reflect.Map:
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(fresh(t.Key(), "k0"), fresh(t.Elem(), "0"))
		v.SetMapIndex(fresh(t.Key(), "k1"), fresh(t.Elem(), "1"))
	case k == reflect.Struct && !strings.HasPrefix(t.PkgPath(), "sync"):
		for i := range v.NumField() {
			s.fill(opened(v, i), path+t.Field(i).Name+".", append(outer, t))
		}
	}
}

// opened returns a field of an addressable struct, also an unexported one.
func opened(v reflect.Value, i int) reflect.Value {
	return reflect.NewAt(v.Field(i).Type(), v.Field(i).Addr().UnsafePointer()).Elem()
}

// decoded prints what decode makes of b. An error as its last result is "refused".
func decoded(decode any, b []byte) string {
	f := reflect.ValueOf(decode)
	var args, values []reflect.Value
	for t := range f.Type().Ins() {
		arg := reflect.ValueOf(b)
		if t.Kind() == reflect.Pointer {
			arg = reflect.New(t.Elem())
			values = append(values, arg)
		}

		args = append(args, arg)
	}

	values = append(values, f.Call(args)...)
	var parts []string
	for i, v := range values {
		if i < len(values)-1 || v.Type() != errorType {
			parts = append(parts, printed(v, b))
		} else if !v.IsNil() {
			return "refused"
		}
	}

	return strings.Join(parts, " ")
}

// printed leaves out fields that are zero, and sorts the others. Bytes that share the memory of the input begin with &.
func printed(v reflect.Value, input []byte) string {
	var parts []string
	switch t, k := v.Type(), v.Kind(); {
	case t == timeType:
		return v.Interface().(time.Time).UTC().Format(time.RFC3339Nano)
	case k == reflect.Func, k == reflect.Chan, (k == reflect.Pointer || k == reflect.Interface) && v.IsNil():
		return "-"
	case t == errorType:
		return fmt.Sprintf("%q", v.Interface())
	case k == reflect.Pointer, k == reflect.Interface:
		return printed(v.Elem(), input)
	case k == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		if v.Len() > 0 && v.Pointer()-uintptr(unsafe.Pointer(unsafe.SliceData(input))) < uintptr(len(input)) {
			return fmt.Sprintf("&%+q", v.Bytes())
		}
		return fmt.Sprintf("%+q", v.Bytes())
	case k == reflect.Slice, k == reflect.Array:
		for _, element := range v.Seq2() {
			parts = append(parts, printed(element, input))
		}
		return fmt.Sprint(parts)
	case k == reflect.Map:
		for key, value := range v.Seq2() {
			parts = append(parts, printed(key, input)+":"+printed(value, input))
		}
	case k == reflect.Struct:
		own := reflect.New(t).Elem()
		own.Set(v)

		for i := range v.NumField() {
			if !v.Field(i).IsZero() {
				parts = append(parts, t.Field(i).Name+":"+printed(opened(own, i), input))
			}
		}
	case v.CanUint():
		return fmt.Sprint(v.Uint())
	default:
		return fmt.Sprintf("%#v", v)
	}

	slices.Sort(parts)
	return "{" + strings.Join(parts, " ") + "}"
}
