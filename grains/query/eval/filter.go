package eval

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file compiles the "where" of a query from JSON into a tree of closures, for Compile. Each value in the query becomes
// a sort key once. A closure then makes the sort key of a row's field (value.go), and compares bytes. The closures share one
// buffer, so only one goroutine may use them at a time.

// condition says whether a row matches.
type condition func(row value) bool

// filter compiles the conditions of one query, and counts them against the limits. They share its buffer.
type filter struct {
	row                *transcode.Type
	conditions, values int
	terms              int // the words of all searches
	bytes              int // of the keys of the values
	buffer             []byte
}

var conditionMembers = []string{"field", "and", "or", "not", "eq", "ne", "lt", "le", "gt", "ge", "in", "contains", "words"}

func (f *filter) count(at string) error {
	f.conditions++
	if f.conditions > MaxConditions {
		return tooLarge(at, "a query", MaxConditions, "conditions")
	}
	return nil
}

func (f *filter) condition(at string, json []byte) (condition, error) {
	if err := f.count(at); err != nil {
		return nil, err
	}

	given, err := members(at, json, conditionMembers)
	if err != nil {
		return nil, err
	}

	field := given["field"]
	delete(given, "field")
	if len(given) != 1 {
		return nil, wrong(at, `a condition has one operator, such as "eq". Join several with "and"`)
	}

	var operator string

	// This takes the name of the only member that is left.
	for operator = range given {
	}

	operandAt := at + "." + operator
	operand := given[operator]
	switch operator {
	case "and", "or", "not":
		if field != nil {
			return nil, wrong(at+".field", "%q takes conditions. Name the field in each of them", operator)
		}
		return f.logic(operandAt, operator, operand)
	case "words":
		return f.words(at, field, operand)
	}

	p, err := parsePath(at+".field", field, f.row)
	switch {
	case err != nil:
		return nil, err
	case operator == "contains":
		return f.contains(operandAt, p, operand)
	case operator == "in":
		return f.in(operandAt, p, operand)
	}

	return f.comparison(operandAt, p, operator, operand)
}

func (f *filter) logic(at, operator string, json []byte) (condition, error) {
	if operator == "not" {
		inner, err := f.condition(at, json)
		return func(row value) bool { return !inner(row) }, err
	}

	var all []condition
	err := elements(at, json, func(at string, json []byte) error {
		c, err := f.condition(at, json)
		all = append(all, c)
		return err
	})

	// One true condition decides an "or", and one false condition an "and".
	decisive := operator == "or"
	return func(row value) bool {
		for _, c := range all {
			if c(row) == decisive {
				return decisive
			}
		}

		return !decisive
	}, err
}

// literal returns the sort key of a value in the query.
func (f *filter) literal(at string, p *path, json []byte) ([]byte, error) {
	f.values++
	if f.values > MaxValues {
		return nil, tooLarge(at, "a query", MaxValues, "values")
	}
	if err := checkOrdered(at, p.typ); err != nil {
		return nil, err
	}
	if p.nullable && string(json) == null {
		return value{}.appendNullable(nil), nil
	}

	encoded, err := p.typ.FromJSON(nil, json, transcode.Options{Path: at, MaxSize: MaxBytes})
	if misfit, ok := errors.AsType[*transcode.Error](err); ok && p.text != "" { // a stored query may be older than the field's type
		misfit.Reason += fmt.Sprintf(", for the field %.100q", p.text)
	}

	key := alone(p.typ, encoded).appendNullable(nil)
	f.bytes += len(key)
	return key, err
}

// keyOf returns a sort key that is valid until the next use of the buffer.
func (f *filter) keyOf(v value) []byte {
	f.buffer = v.appendNullable(f.buffer[:0])
	return f.buffer
}

func (f *filter) comparison(at string, p *path, operator string, json []byte) (condition, error) {
	key, err := f.literal(at, p, json)
	switch {
	case err != nil:
		return nil, err
	case operator == "eq" || operator == "ne":
		wanted := operator == "eq"
		return func(row value) bool { return bytes.Equal(f.keyOf(p.in(row)), key) == wanted }, nil
	case key[0] == absent: // the query's value is null
		return nil, wrong(at, `nothing is less or greater than null. Use "eq" or "ne"`)
	}

	side := +1
	orEqual := operator == "le" || operator == "ge"
	if operator == "lt" || operator == "le" {
		side = -1
	}

	return func(row value) bool {
		v := p.in(row)
		order := bytes.Compare(f.keyOf(v), key)
		// A field that is null has no type, and is neither less nor greater.
		return v.typ != nil && (order == side || order == 0 && orEqual)
	}, nil
}

func (f *filter) in(at string, p *path, json []byte) (condition, error) {
	keys := map[string]bool{}
	err := elements(at, json, func(at string, json []byte) error {
		key, err := f.literal(at, p, json)
		keys[string(key)] = true
		return err
	})

	return func(row value) bool { return keys[string(f.keyOf(p.in(row)))] }, err
}

func (f *filter) contains(at string, p *path, json []byte) (condition, error) {
	if !isList(p.typ) {
		return nil, wrong(at, `%s is no slice, array or map. Use "eq", or "words" for a text`, p.typ.Name)
	}

	elem := new(path)
	elem.setType(p.typ.Of[0])
	key, err := f.literal(at, elem, json)
	return func(row value) (found bool) {
		if list := p.in(row); list.typ != nil {
			list.each(func(v value) { found = found || bytes.Equal(f.keyOf(v.target()), key) })
		}
		return found
	}, err
}

// words matches a row if each word of the search begins a word in one of the fields. Texts and terms are put into one form,
// with a space before each word (words.go). So a term begins a word exactly if the text contains it.
func (f *filter) words(at string, fields, json []byte) (condition, error) {
	paths, err := f.texts(at+".field", fields)
	if err != nil {
		return nil, err
	}

	search, err := transcode.Text(json)
	if err != nil {
		return nil, wrong(at+".words", "%v", err)
	}

	terms := searchTerms(search)
	f.terms += terms.len()
	if f.terms > MaxWords {
		return nil, tooLarge(at+".words", "a query", MaxWords, "words")
	}

	add := func(text value) { f.buffer = append(appendWords(f.buffer, text.bytes), endOfWord) }
	return func(row value) bool {
		f.buffer = f.buffer[:0]
		for _, p := range paths {
			if v := p.in(row); v.typ != nil && isList(v.typ) {
				v.each(add)
			} else {
				add(v)
			}
		}

		return terms.match(f.buffer)
	}, nil
}

// texts reads one path, or an array of them. Each must lead to strings.
func (f *filter) texts(at string, json []byte) (paths []*path, err error) {
	add := func(at string, json []byte) error {
		p, err := parsePath(at, json, f.row)
		if err != nil {
			return err
		}

		t := p.typ
		if t.Class == transcode.Slice || t.Class == transcode.Array {
			t = t.Of[0]
		}

		if t.Class != transcode.String {
			return wrong(at, "%s has no words. Name a string, or a slice of strings", p.typ.Name)
		}

		paths = append(paths, p)
		if len(paths) > 1 {
			return f.count(at)
		}

		return nil
	}

	if bytes.HasPrefix(json, []byte("[")) {
		err = elements(at, json, add)
	} else {
		err = add(at, json)
	}

	return paths, err
}

const null = "null"

// members returns the members of a JSON object by name. It refuses one that is not known, or comes twice.
func members(at string, json []byte, known []string) (map[string][]byte, error) {
	all := map[string][]byte{}
	var refusal error
	err := transcode.Members(json, func(name string, value []byte) error {
		if !slices.Contains(known, name) {
			refusal = wrong(at, "this build knows no member %.40q here. Use one of %q", name, known)
		} else if all[name] != nil {
			refusal = wrong(at, "the member %q comes twice. Give it once", name)
		}

		all[name] = value
		return refusal
	})
	if err != nil && refusal == nil {
		refusal = wrong(at, "%v", err)
	}

	return all, refusal
}

// elements calls visit with each element of a JSON array, and its position in the query.
func elements(at string, json []byte, visit func(at string, json []byte) error) error {
	var refusal error
	n := 0
	err := transcode.Elements(json, func(value []byte) error {
		refusal = visit(at+"["+strconv.Itoa(n)+"]", value)
		n++
		return refusal
	})
	if err != nil && refusal == nil {
		refusal = wrong(at, "%v", err)
	}

	return refusal
}
