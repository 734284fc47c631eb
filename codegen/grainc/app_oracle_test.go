package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// oracle writes values with one build and reads them with another. It decides by the ids of the model alone.
type oracle struct {
	r                *rand.Rand
	codecs, compares *program
	reads            int
}

func newOracle(t *testing.T, seed uint64, builds []*build) *oracle {
	return &oracle{r: rand.New(rand.NewPCG(seed, 1)), codecs: compileCodecs(t, builds), compares: serve(t, "../../cluster/internal/schema/testdata/compare")}
}

// violation is stored data that a build does not read as it was written.
type violation struct {
	thing *thing
	kind  string
	// orphaned says that the later build lacks something, and reads nothing wrongly.
	orphaned bool
	text     string
}

// violations returns what goes wrong between an earlier build and a later one: of each thing the first.
func (o *oracle) violations(old, next *build) (all []violation) {
	for _, t := range old.things {
		if text := o.check(old, next, t); text != "" {
			all = append(all, violation{t, old.places[t.now].kind, strings.Contains(text, "orphaned"), t.sort + " " + t.now + ": " + text})
		}
	}

	return all
}

func (o *oracle) check(old, next *build, t *thing) string {
	address := o.address(old, t)
	later := next.thing(t.id)
	for _, other := range next.things {
		if other != later && t.sort != viewSort && o.address(next, other) == address {
			return fmt.Sprintf("%s takes what is stored at %s", other.now, address)
		}
	}

	switch {
	case t.sort == viewSort && (later == nil || o.address(next, later) != address):
		return "" // it is recomputed
	case (later == nil || t.sort == subscription) && next.givenUp[t.id]:
		return ""
	case later == nil:
		return "it is orphaned"
	case o.address(next, later) != address:
		return fmt.Sprintf("it is stored at %s, and looked for at %s", address, o.address(next, later))
	}

	for n := range old.places[t.now].codecs {
		a, b := end{old, t, n}, end{next, later, n}
		for _, large := range []bool{false, true} {
			if text := o.pass(a, b, b.build, large); text != "" {
				return "from the old build to the new one: " + text
			}
			if text := o.pass(b, a, b.build, large); text != "" {
				return "from the new build to the old one: " + text
			}
		}
	}

	return ""
}

// address is where a build keeps the thing's data of one key.
func (o *oracle) address(b *build, t *thing) string {
	p := b.places[t.now]
	if !strings.HasSuffix(p.address, "/") {
		var key reply
		if p.key != 0 && t.sort != subscription {
			o.codecs.ask(map[string]any{"Build": b.number, "Export": p.key, "Value": sampleKey(*b.keyOf(t))}, &key)
		}
		p.address = fmt.Sprintf("%s/%s/%v/", p.kind, p.address, key.Value)
	}

	return p.address
}

func sampleKey(k keyType) any {
	sample := func(scalar string, id int) any {
		return map[string]any{"string": fmt.Sprint("k", id), "int64": id, "[16]byte": [16]byte{1}}[scalar]
	}
	if k.parts == nil {
		return sample(k.scalar, 1)
	}

	fields := map[string]any{}
	for _, m := range k.parts {
		fields[tag(m.id)] = sample(m.typ.scalar, m.id)
	}

	return fields
}

// end is a codec of a thing in a build.
type end struct {
	*build
	t     *thing
	codec int
}

type reply struct {
	Value  any
	Stored []byte
	Error  string
}

// ask has a value encoded, or bytes decoded and encoded again.
func (o *oracle) ask(e end, what string, v any) (r reply) {
	o.codecs.ask(map[string]any{"Build": e.number, "Export": e.places[e.t.now].codecs[e.codec], what: v}, &r)
	if arguments, ok := r.Value.(map[string]any); ok && e.hasArguments() {
		for n, m := range e.t.slots {
			arguments[tag(m.id)] = arguments[fmt.Sprint("A", n+1)]
			delete(arguments, fmt.Sprint("A", n+1))
		}
	}

	return r
}

// hasArguments reports whether the codec is that of a generated struct of arguments.
func (e end) hasArguments() bool { return e.t.sort == callSort && len(e.t.slots) > 1 }

// reads reports whether the end has a version that another one writes.
func (e end) reads(writer end) bool {
	oldest := len(writer.t.steps)
	for oldest > writer.t.removedSteps && writer.t.steps[oldest-1].back {
		oldest--
	}
	return oldest <= len(e.t.steps) && e.t.removedSteps <= len(writer.t.steps)
}

// pass writes a value, reads it with the other build, writes it there, and reads it with the first.
func (o *oracle) pass(from, to end, later *build, large bool) string {
	migrates := len(from.t.steps) != len(to.t.steps)
	forward := to.build == later
	if large && migrates {
		return "" // the test's migrations lose what does not fit
	}

	written := o.ask(from, "Value", o.sample(from, large))
	read := o.ask(to, "Stored", written.Stored)
	o.reads++

	switch readable := to.reads(from); {
	case !readable && forward && !later.givenUp[to.t.steps[to.t.removedSteps-1].to.record]:
		return "its version is orphaned"
	case !readable && read.Error == "":
		return fmt.Sprintf("%v is read as %v, though the build lacks its version", written.Value, read.Value)
	case !readable, read.Error != "" && large && !forward && strings.Contains(read.Error, "fit"):
		return ""
	case read.Error != "":
		return fmt.Sprintf("%v cannot be read: %s", written.Value, read.Error)
	}

	// What was dropped and is declared again may have lost fields meanwhile.
	c := comparer{givenUp: later.givenUp, forward: forward, mayLose: func(string) bool { return from.t.revivals != to.t.revivals }}
	version := min(len(from.t.steps), len(to.t.steps))
	if text := c.differs(unwrap(written.Value, from.t, version), unwrap(read.Value, to.t, version)); text != "" {
		return fmt.Sprintf("%v is read as %v: %s", written.Value, read.Value, text)
	}
	if !from.reads(to) {
		return ""
	}

	again := o.ask(from, "Stored", read.Stored)
	between := fmt.Sprint(read.Value)
	c.mayLose = func(field string) bool {
		return from.t.revivals != to.t.revivals || !strings.Contains(between, field+":")
	}

	if text := c.differs(unwrap(written.Value, from.t, version), unwrap(again.Value, from.t, version)); text != "" || again.Error != "" {
		return fmt.Sprintf("%v comes back as %v: %s%s", written.Value, again.Value, text, again.Error)
	}

	return ""
}

// unwrap returns the part of a value that was the whole value after so many migrations.
func unwrap(v any, t *thing, steps int) any {
	for _, step := range slices.Backward(t.steps[steps:]) {
		if step.wraps != 0 {
			fields, _ := v.(map[string]any)
			v = fields[tag(step.wraps)]
		}
	}

	return v
}

// comparer compares values in JSON, where fields are called by their ids.
type comparer struct {
	givenUp map[int]bool
	forward bool // the reader is the later build
	mayLose func(field string) bool
}

func (c comparer) differs(written, read any) string {
	switch w := written.(type) {
	case map[string]any:
		if r, ok := read.(map[string]any); ok {
			return c.fieldsDiffer(w, r)
		}
	case []any:
		if r, ok := read.([]any); ok && len(r) == len(w) {
			for i := range w {
				if text := c.differs(w[i], r[i]); text != "" {
					return text
				}
			}

			return ""
		}
	default:
		if written == read {
			return ""
		}
	}

	return fmt.Sprintf("%v became %v", written, read)
}

func (c comparer) fieldsDiffer(written, read map[string]any) (orphan string) {
	for _, name := range slices.Sorted(maps.Keys(written)) {
		id := 0
		_, err := fmt.Sscanf(name, "f%d", &id)
		value, has := read[name]
		switch isField := err == nil; {
		case isField && (c.givenUp[id] || c.mayLose(name)) && isZero(value), isField && !has && !c.forward:
		case isField && !has:
			orphan = "field " + name + " is orphaned"
		default:
			if text := c.differs(written[name], value); text != "" {
				return text
			}
		}
	}

	for name, value := range read {
		if _, has := written[name]; !has && !isZero(value) {
			return fmt.Sprintf("%s, which was not written, is %v", name, value)
		}
	}

	return orphan
}

func isZero(v any) bool {
	switch v := v.(type) {
	case map[string]any:
		return isZero(slices.Collect(maps.Values(v)))
	case []any:
		return !slices.ContainsFunc(v, func(e any) bool { return !isZero(e) })
	}

	return slices.Contains([]any{nil, false, "", json.Number("0"), "0001-01-01T00:00:00Z"}, v)
}

// sample returns a value without zeros, so that each loss shows. Its integers are small, or need all their bits.
func (o *oracle) sample(e end, large bool) any {
	if !e.hasArguments() {
		return o.value(e.app, e.t.slots[e.codec].typ, large, nil)
	}

	arguments := map[string]any{}
	for n, m := range e.t.slots {
		arguments[fmt.Sprint("A", n+1)] = o.value(e.app, m.typ, large, nil)
	}

	return arguments
}

func (o *oracle) value(a *app, t valueType, large bool, inside []int) any {
	if len(t.around) == 0 && t.record == 0 {
		return o.scalar(t.scalar, large)
	}

	if len(t.around) == 0 {
		fields := map[string]any{}
		for _, m := range a.record(t.record).members {
			if at := slices.Index(inside, t.record); at < 0 || m.typ.record != t.record { // a recursive one has two levels
				fields[tag(m.id)] = o.value(a, m.typ, large, append(inside, t.record))
			}
		}

		return fields
	}

	outer := t.around[0]
	t.around = t.around[1:]

	switch v := o.value(a, t, large, inside); outer {
	case "*":
		return v
	case "[]", "[2]":
		return []any{v, o.value(a, t, large, inside)}
	default:
		return map[string]any{fmt.Sprint(1 + o.r.IntN(100)): v}
	}
}

func (o *oracle) scalar(scalar string, large bool) any {
	n := 1 + o.r.IntN(100)
	switch sign, bits := integerOf(scalar); {
	case large && sign == "int":
		return int64(-1)<<(bits-1) + int64(n)
	case large && sign == "uint":
		return ^uint64(0)>>(64-bits) - uint64(n)
	case sign != "":
		return n
	}

	return map[string]any{
		"bool": true, "string": fmt.Sprint("text", n), "[]byte": []byte{byte(n), 1}, "float32": float64(n) + 0.5, "float64": float64(n) + 0.25,
		"time.Time": fmt.Sprintf("%d-01-02T03:04:05Z", 2000+n),
	}[scalar]
}

type schemaDifference struct{ Class, Kind, Text string }

// differences returns what a silo of one build says of the data of another.
func (o *oracle) differences(stored, now *build) (all []schemaDifference) {
	o.compares.ask([]any{stored.schema, now.schema}, &all)
	return all
}
