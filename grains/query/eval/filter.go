package eval

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file compiles the "where" of a query from JSON into a tree of closures, for Compile. Each value in the query becomes a
// sort key once. A closure then builds the sort key of a row's field (value.go), and compares bytes. The closures share one
// buffer, so only one goroutine may use them at a time.

// condition reports whether a row matches.
type condition func(row value) bool

// filter compiles the conditions of one query, and counts them against the limits. They share its buffer.
type filter struct {
	row                *transcode.Type
	conditions, values int
	terms              int // the number of words in all searches
	bytes              int // the total size of the sort keys of the query's values
	buffer             []byte
}

var conditionMembers = []string{"field", "and", "or", "not", "eq", "ne", "lt", "le", "gt", "ge", "in", "contains", "words"}

func (f *filter) count(loc string) error {
	f.conditions++
	if f.conditions > MaxConditions {
		return tooLarge(loc, "a query", MaxConditions, "conditions")
	}
	return nil
}

func (f *filter) condition(loc string, json []byte) (condition, error) {
	if err := f.count(loc); err != nil {
		return nil, err
	}

	byName, err := members(loc, json, conditionMembers)
	if err != nil {
		return nil, err
	}

	field := byName["field"]
	delete(byName, "field")
	if len(byName) != 1 {
		return nil, invalidQuery(loc, `a condition has one operator, such as "eq". Join several with "and"`)
	}

	var operator string

	// This takes the name of the only member that is left.
	for operator = range byName {
	}

	operandLoc := loc + "." + operator
	operand := byName[operator]
	switch operator {
	case "and", "or", "not":
		if field != nil {
			return nil, invalidQuery(loc+".field", "%q takes conditions. Name the field in each of them", operator)
		}
		return f.logic(operandLoc, operator, operand)
	case "words":
		return f.words(loc, field, operand)
	}

	p, err := parsePath(loc+".field", field, f.row)
	switch {
	case err != nil:
		return nil, err
	case operator == "contains":
		return f.contains(operandLoc, p, operand)
	case operator == "in":
		return f.in(operandLoc, p, operand)
	}

	return f.comparison(operandLoc, p, operator, operand)
}

func (f *filter) logic(loc, operator string, json []byte) (condition, error) {
	if operator == "not" {
		inner, err := f.condition(loc, json)
		return func(row value) bool { return !inner(row) }, err
	}

	var all []condition
	err := elements(loc, json, func(loc string, json []byte) error {
		c, err := f.condition(loc, json)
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
func (f *filter) literal(loc string, p *path, json []byte) ([]byte, error) {
	f.values++
	if f.values > MaxValues {
		return nil, tooLarge(loc, "a query", MaxValues, "values")
	}
	if err := checkOrdered(loc, p.typ); err != nil {
		return nil, err
	}
	if p.nullable && string(json) == null {
		return value{}.appendNullable(nil), nil
	}

	encoded, err := p.typ.FromJSON(nil, json, transcode.Options{Path: loc, MaxSize: MaxBytes})
	if mismatch, ok := errors.AsType[*transcode.Error](err); ok && p.text != "" { // a stored query may be older than the field's type
		mismatch.Reason += fmt.Sprintf(", for the field %.100q", p.text)
	}

	key := standalone(p.typ, encoded).appendNullable(nil)
	f.bytes += len(key)
	return key, err
}

// keyOf returns a sort key that is valid until the next use of the buffer.
func (f *filter) keyOf(v value) []byte {
	f.buffer = v.appendNullable(f.buffer[:0])
	return f.buffer
}

func (f *filter) comparison(loc string, p *path, operator string, json []byte) (condition, error) {
	key, err := f.literal(loc, p, json)
	switch {
	case err != nil:
		return nil, err
	case operator == "eq" || operator == "ne":
		wanted := operator == "eq"
		return func(row value) bool { return bytes.Equal(f.keyOf(p.valueIn(row)), key) == wanted }, nil
	case key[0] == absent: // the query's value is null
		return nil, invalidQuery(loc, `nothing is less or greater than null. Use "eq" or "ne"`)
	}

	wantedSign := +1
	orEqual := operator == "le" || operator == "ge"
	if operator == "lt" || operator == "le" {
		wantedSign = -1
	}

	return func(row value) bool {
		v := p.valueIn(row)
		order := bytes.Compare(f.keyOf(v), key)
		// A field that is null has no type, and is neither less nor greater.
		return v.typ != nil && (order == wantedSign || order == 0 && orEqual)
	}, nil
}

func (f *filter) in(loc string, p *path, json []byte) (condition, error) {
	keys := map[string]bool{}
	err := elements(loc, json, func(loc string, json []byte) error {
		key, err := f.literal(loc, p, json)
		keys[string(key)] = true
		return err
	})

	return func(row value) bool { return keys[string(f.keyOf(p.valueIn(row)))] }, err
}

func (f *filter) contains(loc string, p *path, json []byte) (condition, error) {
	if !isList(p.typ) {
		return nil, invalidQuery(loc, `%s is not a slice, array or map. Use "eq", or "words" for a text`, p.typ.Name)
	}

	elem := new(path)
	elem.setType(p.typ.Of[0])
	key, err := f.literal(loc, elem, json)
	return func(row value) (found bool) {
		if list := p.valueIn(row); list.typ != nil {
			list.each(func(v value) { found = found || bytes.Equal(f.keyOf(v.target()), key) })
		}
		return found
	}, err
}

// words matches a row if each word of the search begins a word in one of the fields. Texts and terms are normalized to the same
// form, with a space before each word (words.go). So a term begins a word exactly if the text contains it.
func (f *filter) words(loc string, fields, json []byte) (condition, error) {
	paths, err := f.texts(loc+".field", fields)
	if err != nil {
		return nil, err
	}

	search, err := transcode.Text(json)
	if err != nil {
		return nil, invalidQuery(loc+".words", "%v", err)
	}

	terms := searchTerms(search)
	f.terms += terms.len()
	if f.terms > MaxWords {
		return nil, tooLarge(loc+".words", "a query", MaxWords, "words")
	}

	add := func(text value) { f.buffer = append(appendWords(f.buffer, text.bytes), endOfWord) }
	return func(row value) bool {
		f.buffer = f.buffer[:0]
		for _, p := range paths {
			if v := p.valueIn(row); v.typ != nil && isList(v.typ) {
				v.each(add)
			} else {
				add(v)
			}
		}

		return terms.match(f.buffer)
	}, nil
}

// texts reads one path, or an array of them. Each must lead to strings.
func (f *filter) texts(loc string, json []byte) (paths []*path, err error) {
	add := func(loc string, json []byte) error {
		p, err := parsePath(loc, json, f.row)
		if err != nil {
			return err
		}

		t := p.typ
		if t.Class == transcode.Slice || t.Class == transcode.Array {
			t = t.Of[0]
		}

		if t.Class != transcode.String {
			return invalidQuery(loc, "%s has no words. Name a string, or a slice of strings", p.typ.Name)
		}

		paths = append(paths, p)
		if len(paths) > 1 {
			return f.count(loc)
		}

		return nil
	}

	if bytes.HasPrefix(json, []byte("[")) {
		err = elements(loc, json, add)
	} else {
		err = add(loc, json)
	}

	return paths, err
}

const null = "null"

// members returns the members of a JSON object by name. It refuses a member that is unknown or duplicated.
func members(loc string, json []byte, known []string) (map[string][]byte, error) {
	all := map[string][]byte{}
	var refusal error
	err := transcode.Members(json, func(name string, value []byte) error {
		if !slices.Contains(known, name) {
			refusal = invalidQuery(loc, "this build knows no member %.40q here. Use one of %q", name, known)
		} else if all[name] != nil {
			refusal = invalidQuery(loc, "the member %q comes twice. Give it once", name)
		}

		all[name] = value
		return refusal
	})
	if err != nil && refusal == nil {
		refusal = invalidQuery(loc, "%v", err)
	}

	return all, refusal
}

// elements calls visit with each element of a JSON array, and its position in the query.
func elements(loc string, json []byte, visit func(loc string, json []byte) error) error {
	var refusal error
	n := 0
	err := transcode.Elements(json, func(value []byte) error {
		refusal = visit(loc+"["+strconv.Itoa(n)+"]", value)
		n++
		return refusal
	})
	if err != nil && refusal == nil {
		refusal = invalidQuery(loc, "%v", err)
	}

	return refusal
}
