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

// This file guards wire formats against accidental change. Golden generates ten sample values by reflection, encodes them, and
// compares the bytes with a file in the calling package. It also decodes each stored line, and compares a printed form of the
// result. Samples and printed forms depend on the names of Go fields, unexported ones too, so renaming a field changes them.

// GoldenFile has one line for each sample of a package's messages: the name, the bytes in hex and their decoded value, separated
// by tabs.
const GoldenFile = "testdata/golden.txt"

// Golden checks a codec against GoldenFile. Each line with the given name must decode to the values recorded on it, and the
// encoder must produce only bytes that occur on one of those lines. Setting GOLDEN=add in the environment appends the missing
// lines. name is the name of a message in the package's .proto file, optionally followed by a slash and a suffix.
//
// encode is a function whose first result is the bytes. Golden generates its arguments, except for a buffer to append to: a
// []byte that is the first argument, or the second of two. decode is a function that takes the bytes, and optionally a pointer to
// fill.
func Golden(t *testing.T, name string, encode, decode any) {
	t.Helper()

	file, _ := os.ReadFile(GoldenFile) // if the file cannot be read, all lines count as missing
	known := map[string]bool{}
	for line := range strings.Lines(string(file)) {
		if rest, ok := strings.CutPrefix(line, name+"\t"); ok {
			digits, want, _ := strings.Cut(strings.TrimSpace(rest), "\t")
			b, err := hex.DecodeString(strings.TrimPrefix(digits, "x"))
			if got := formatDecoded(decode, b); err != nil || got != want {
				t.Errorf("%s: %s decodes to\n%s, want\n%s", name, digits, got, want)
			}

			known[string(b)] = true
		}
	}

	for s := range samples {
		b := s.encode(encode)
		if known[string(b)] {
			continue
		}

		known[string(b)] = true
		file = fmt.Appendf(file, "%s\tx%x\t%s\n", name, b, formatDecoded(decode, b))
		if os.Getenv("GOLDEN") != "add" {
			t.Errorf("%s: sample %d has new bytes, x%x. If you added a field, run this test with GOLDEN=add", name, s, b)
		} else if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(GoldenFile, file, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

// sample is a strategy for generating values. empty leaves all fields zero, full sets all fields, and extreme also negates
// numbers. Each further sample omits about a third of the fields.
type sample int

const (
	empty, full, extreme sample = 0, 1, 2
	samples              sample = 10
)

var bytesType, timeType, errorType = reflect.TypeFor[[]byte](), reflect.TypeFor[time.Time](), reflect.TypeFor[error]()

func (s sample) encode(encode any) []byte {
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

// fill sets v to a value that is derived from s and from path alone, the field names and indexes that lead to v, so that adding a
// field changes no other field. outer lists the struct types that contain v.
func (s sample) fill(v reflect.Value, path string, outer []reflect.Type) {
	n := uint64(crc32.ChecksumIEEE(fmt.Append(nil, s, path)))
	generate := func(t reflect.Type, step string) reflect.Value {
		p := reflect.New(t).Elem()
		s.fill(p, path+step, outer)
		return p
	}

	switch t, k := v.Type(), v.Kind(); {
	case k == reflect.Pointer && !strings.HasSuffix(path, "."): // an argument or an element is never nil
		v.Set(generate(t.Elem(), "").Addr())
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
		if t.Size() == 1 { // most one-byte numbers are enumerations
			number = 1 + number%2
		} else if s == extreme {
			number = -number
		}

		v.Set(reflect.ValueOf(number).Convert(t))
	case k == reflect.Pointer:
		v.Set(generate(t.Elem(), "").Addr())
	case k == reflect.Slice:
		v.Set(reflect.Append(v, generate(t.Elem(), "0"), generate(t.Elem(), "1")))
	case k == reflect.Array:
		for i := range v.Len() {
			s.fill(v.Index(i), fmt.Sprint(path, i), outer)
		}
	case k == reflect.Map:
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(generate(t.Key(), "k0"), generate(t.Elem(), "0"))
		v.SetMapIndex(generate(t.Key(), "k1"), generate(t.Elem(), "1"))
	case k == reflect.Struct && !strings.HasPrefix(t.PkgPath(), "sync"):
		for i := range v.NumField() {
			s.fill(accessibleField(v, i), path+t.Field(i).Name+".", append(outer, t))
		}
	}
}

// accessibleField returns field i of an addressable struct in a form that can be read and set, even if it is unexported.
func accessibleField(v reflect.Value, i int) reflect.Value {
	return reflect.NewAt(v.Field(i).Type(), v.Field(i).Addr().UnsafePointer()).Elem()
}

// formatDecoded decodes b and formats the results. It returns "refused" if the last result is a non-nil error.
func formatDecoded(decode any, b []byte) string {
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
			parts = append(parts, formatValue(v, b))
		} else if !v.IsNil() {
			return "refused"
		}
	}

	return strings.Join(parts, " ")
}

// formatValue formats v. It omits fields that are zero, and sorts the others. Byte slices that alias input are prefixed with &.
func formatValue(v reflect.Value, input []byte) string {
	var parts []string
	switch t, k := v.Type(), v.Kind(); {
	case t == timeType:
		return v.Interface().(time.Time).UTC().Format(time.RFC3339Nano)
	case k == reflect.Func, k == reflect.Chan, (k == reflect.Pointer || k == reflect.Interface) && v.IsNil():
		return "-"
	case t == errorType:
		return fmt.Sprintf("%q", v.Interface())
	case k == reflect.Pointer, k == reflect.Interface:
		return formatValue(v.Elem(), input)
	case k == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		if v.Len() > 0 && v.Pointer()-uintptr(unsafe.Pointer(unsafe.SliceData(input))) < uintptr(len(input)) {
			return fmt.Sprintf("&%+q", v.Bytes())
		}
		return fmt.Sprintf("%+q", v.Bytes())
	case k == reflect.Slice, k == reflect.Array:
		for _, element := range v.Seq2() {
			parts = append(parts, formatValue(element, input))
		}
		return fmt.Sprint(parts)
	case k == reflect.Map:
		for key, value := range v.Seq2() {
			parts = append(parts, formatValue(key, input)+":"+formatValue(value, input))
		}
	case k == reflect.Struct:
		addressable := reflect.New(t).Elem()
		addressable.Set(v)

		for i := range v.NumField() {
			if !v.Field(i).IsZero() {
				parts = append(parts, t.Field(i).Name+":"+formatValue(accessibleField(addressable, i), input))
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
