package query

import (
	"encoding/base64"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file writes the names of fields, and values, as JSON. It runs while a query is built, and never for a row.

// pathOf returns the path from a row to the field whose address pick returns.
func pathOf(row reflect.Value, pick func() reflect.Value) string {
	allocate(row, nil)
	names, found := find(row, pick())
	if !found {
		panic(fmt.Sprintf("query.FieldOf: the function must return the address of a field of its %s, such as &row.Title", row.Type()))
	}

	return quoted(strings.Join(names, "."))
}

// fieldOf returns a field of an addressable struct, such that an unexported one can be read and set too.
func fieldOf(v reflect.Value, i int) reflect.Value {
	return reflect.NewAt(v.Type().Field(i).Type, v.Field(i).Addr().UnsafePointer()).Elem()
}

// allocate makes all pointers in a value point to new values, so that the function passed to FieldOf can dereference them.
// ancestors has the pointer types on the path so far, which stops the recursion in a recursive type.
func allocate(v reflect.Value, ancestors []reflect.Type) {
	switch {
	case v.Kind() == reflect.Pointer && !slices.Contains(ancestors, v.Type()):
		v.Set(reflect.New(v.Type().Elem()))
		allocate(v.Elem(), append(ancestors, v.Type()))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			allocate(fieldOf(v, i), ancestors)
		}
	}
}

// find returns the names that lead from a value to an address. A struct and its first field have the same address, and are
// distinguished by their types.
func find(v, address reflect.Value) (names []string, found bool) {
	switch {
	case v.Type() == address.Type().Elem() && v.Addr().UnsafePointer() == address.UnsafePointer():
		return nil, true
	case v.Kind() == reflect.Pointer && !v.IsNil():
		return find(v.Elem(), address)
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if names, found := find(fieldOf(v, i), address); found {
				return append([]string{nameOf(v.Type().Field(i))}, names...), true
			}
		}
	}

	return nil, false
}

func tagOf(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// nameOf returns a name by which a schema finds a field. Without a tag, only the schema knows the name in JSON.
func nameOf(f reflect.StructField) string {
	if tag := tagOf(f); tag != "" && tag != transcode.Hidden && !strings.Contains(tag, ".") {
		return tag
	}
	return f.Name
}

// literal returns the JSON of an addressable value. It is null for a type that does not compare, which a source refuses.
func literal(v reflect.Value) string {
	switch kind, timeType := v.Kind(), reflect.TypeFor[time.Time](); {
	case kind == reflect.Bool:
		return strconv.FormatBool(v.Bool())
	case v.CanInt():
		return string(transcode.AppendInteger(nil, v.Int()))
	case v.CanUint() && v.Uint() >= 1<<53: // JavaScript would round the number
		return quoted(strconv.FormatUint(v.Uint(), 10))
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10)
	case v.CanFloat():
		return floatLiteral(v.Float(), v.Type().Bits())
	case kind == reflect.String:
		return quoted(v.String())
	case kind == reflect.Pointer && !v.IsNil():
		return literal(v.Elem())
	case (kind == reflect.Slice || kind == reflect.Array) && v.Type().Elem().Kind() == reflect.Uint8:
		return quoted(base64.StdEncoding.EncodeToString(v.Bytes()))
	case kind == reflect.Array:
		return literals(v)
	case kind == reflect.Struct && v.CanConvert(timeType):
		return quoted(v.Convert(timeType).Interface().(time.Time).UTC().Format(time.RFC3339Nano))
	case kind == reflect.Struct:
		return structLiteral(v)
	}

	return "null"
}

func literals(list reflect.Value) string {
	texts := make([]string, list.Len())
	for i := range texts {
		texts[i] = literal(list.Index(i))
	}
	return array(texts)
}

func floatLiteral(f float64, bits int) string {
	switch text := strconv.FormatFloat(f, 'g', -1, bits); text {
	case "NaN":
		return `"NaN"`
	case "+Inf":
		return `"Infinity"`
	case "-Inf":
		return `"-Infinity"`
	default:
		return text
	}
}

func structLiteral(v reflect.Value) string {
	var members []string
	for i := range v.NumField() {
		if f := v.Type().Field(i); tagOf(f) != transcode.Hidden && f.Name != "_" && f.Type != reflect.TypeFor[wire.Unknown]() {
			members = append(members, member(nameOf(f), literal(fieldOf(v, i))))
		}
	}

	return object(members...)
}
