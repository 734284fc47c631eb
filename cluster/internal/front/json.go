package front

import (
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Object is a JSON object that is being written. The zero value has no member yet.
type Object []byte

// Raw adds a member whose value is already JSON. It adds nothing if value is nil.
func (o Object) Raw(name string, value []byte) Object {
	if value == nil {
		return o
	}
	return append(o.name(name), value...)
}

// Text adds a string.
func (o Object) Text(name, value string) Object { return transcode.AppendText(o.name(name), value) }

// Int adds an integer.
func (o Object) Int(name string, n int64) Object { return transcode.AppendInteger(o.name(name), n) }

// End closes the object and returns its JSON. The object must have at least one member.
func (o Object) End() []byte { return append(o, '}') }

func (o Object) name(name string) Object {
	separator := byte(',')
	if len(o) == 0 {
		separator = '{'
	}
	return append(transcode.AppendText(append(o, separator), name), ':')
}

const null = "null"

func array(elements []string) []byte { return []byte("[" + strings.Join(elements, ",") + "]") }

func unsigned(n uint64) []byte {
	if int64(n) < 0 {
		return transcode.AppendText(nil, strconv.FormatUint(n, 10))
	}
	return transcode.AppendInteger(nil, int64(n))
}

// digest is an order-independent hash of a set of strings. All silos compute the same value.
type digest uint64

func digestOf(texts ...string) (sum digest) {
	for _, text := range texts {
		h := fnv.New64a()
		_, _ = h.Write([]byte(text))                              // It cannot fail.
		sum += digest(rand.NewPCG(h.Sum64(), h.Sum64()).Uint64()) // Plain sums of FNV collide for similar texts.
	}

	return sum
}

func (d digest) whole(value []byte) Update { return d.update(Object{}.Raw("value", value)) }

func (d digest) change(added, removed []string) Update {
	return d.update(Object{}.Raw("added", array(added)).Raw("removed", array(removed)))
}

func (d digest) update(o Object) Update { return Update{o.End(), strconv.FormatUint(uint64(d), 36)} }
