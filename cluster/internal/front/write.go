package front

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file converts the JSON body of a write into one call of the engine's Mutate. variable.write splits the body into its
// members. The variable's Shape (its JSON adapter) consumes the members that it knows, through the methods of write, and returns
// the encoded operation. A member that is left over is an error. Along the way, the write builds a canonical form of its body,
// which distinguishes a repeated request from a different request with the same idempotency key.

// write is the state of one write while a Shape parses its body. It records the first error.
type write struct {
	*variable
	ctx        context.Context
	members    map[string][]byte // the members that the Shape has not consumed yet
	knownNames []string          // the names of the members that the Shape has asked for
	err        error
	partial    map[string]*partialRemovals // the removals that omit fields, by the mask of the fields that they specify

	before       []byte       // the state, once it is read
	dotGenerator *crdt.Minter // generates provisional dots, which a replica replaces later
	stateErr     error        // why the required state could not be read, or does not fit a splice or an update
	ambiguityErr error        // why a removal is ambiguous in that state

	canonical []byte // the canonical form of the body: see Once.Content
	effect    Effect // what applying the write twice would do
}

func (v *variable) write(ctx context.Context, r *Request) error {
	if v.Admit != nil {
		release, err := v.Admit(ctx, r)
		if err != nil {
			return err
		}
		defer release()
	}

	w := &write{variable: v, ctx: ctx, dotGenerator: crdt.NewDraft()}
	w.members = w.object("", r.Body)
	op := v.shape.operation(w)

	// Only the engine knows whether an idempotency key has been used. So a request that may be a repetition is passed to the
	// engine together with its refusal, and gets the first request's response if there was one. If stateErr is set, it is passed
	// without an operation.
	refusal := cmp.Or(w.stateErr, w.ambiguityErr)
	mayRepeat := r.Once != "" && v.KeepsKeys
	switch err := w.check(); {
	case err != nil:
		return err
	case refusal != nil && !mayRepeat:
		return refusal
	case w.stateErr != nil:
		op = nil
	case op == nil:
		return nil
	}

	return v.Engine.Mutate(WithOnce(ctx, Once{r.Once, w.canonical, w.effect, refusal}), v.id, op)
}

func (w *write) fail(err error) { w.err = cmp.Or(w.err, err) }

// check returns the first error in the body. Call it once the Shape has consumed its members.
func (w *write) check() error {
	for name := range w.members {
		w.fail(Wrong(name, "a write of %s has no such field. Use %s", w.id.Kind(), strings.Join(w.knownNames, " or ")))
	}
	return w.err
}

// object returns the members of an object at a path, which is "" for the body.
func (w *write) object(path string, json []byte) map[string][]byte {
	members := map[string][]byte{}
	err := transcode.Members(json, func(name string, value []byte) error {
		if members[name] != nil {
			w.fail(Wrong(strings.TrimPrefix(path+"."+name, "."), "the field comes twice"))
		}
		members[name] = value
		return nil
	})
	if err != nil {
		w.fail(Wrong(cmp.Or(path, "body"), "%v", err))
	}

	return members
}

// take removes a member from the body and returns it. Unlike the method member, it also adds the name to w.canonical.
func (w *write) take(name string) []byte {
	w.canonical = wire.AppendString(w.canonical, 1, name)
	return w.member(name)
}

func (w *write) member(name string) []byte {
	json := w.members[name]
	delete(w.members, name)
	w.knownNames = append(w.knownNames, name)
	return json
}

// appendCanonical appends a value to w.canonical.
func (w *write) appendCanonical(value string) {
	w.canonical = wire.AppendString(w.canonical, 2, "="+value)
}

// encode converts JSON to the encoding of an element or a key (typeIndex 0), or of a map's value (typeIndex 1).
func (w *write) encode(typeIndex int, path string, json []byte) string {
	b, err := w.types[typeIndex].FromJSON(nil, json, transcode.Options{Path: path, MaxSize: w.MaxSize})
	if err != nil && string(json) == null {
		err = Wrong(path, "expected a value of the type %s, found null", w.types[typeIndex].Name)
	}

	w.fail(err)
	w.appendCanonical(string(b))
	return string(b)
}

// each calls visit for each element of an array member. The member may be absent.
func (w *write) each(name string, visit func(path string, json []byte)) {
	list := w.take(name)
	i := 0
	if list == nil || string(list) == null {
		return
	}

	err := transcode.Elements(list, func(json []byte) error {
		visit(name+"["+strconv.Itoa(i)+"]", json)
		i++
		if w.MaxSize > 0 && len(w.canonical) > 2*w.MaxSize { // Short JSON may stand for a large element.
			w.fail(Refuse(TooLarge, "the write is too large. Send fewer elements at a time"))
		}

		return w.err
	})
	if err != nil {
		w.fail(Wrong(name, "%v", err))
	}
}

// elements returns the encoded elements of a member. adding is true if the write adds them, and false if it removes them.
func (w *write) elements(name string, adding bool) (all []string) {
	w.each(name, func(path string, json []byte) {
		e := w.encode(0, path, json)
		if !adding && w.err == nil {
			w.recordPartial(path, json, e)
		}
		all = append(all, e)
	})

	return all
}

// parseEntry returns the encoded key of an entry, and the JSON of its value.
func (w *write) parseEntry(path string, json []byte) (key string, value []byte) {
	members := w.object(path, json)
	for name := range members {
		if name != "key" && name != "value" {
			w.fail(Wrong(path+"."+name, "an entry has no such field. Use key and value"))
		}
	}

	if len(members) < 2 {
		w.fail(Wrong(path, "an entry requires a key and a value"))
	}

	return w.encode(0, path+".key", members["key"]), members["value"]
}

func (w *write) integer(name string) (n int64) {
	if json := w.take(name); json != nil && string(json) != null {
		var err error
		n, err = transcode.Integer(json)
		if err != nil {
			w.fail(Wrong(name, "%v", err))
		}
	}

	w.appendCanonical(strconv.FormatInt(n, 10))
	return n
}

func (w *write) amount(name string) uint64 {
	n := w.integer(name)
	if n < 0 {
		w.fail(Wrong(name, "the amount must not be negative"))
	}
	return uint64(max(n, 0))
}

// setMember returns the member "set", which must be the only member of the write.
func (w *write) setMember() []byte {
	json := w.take("set")
	if w.check() == nil && json == nil {
		w.fail(Wrong("set", "the field is missing"))
	}
	return json
}

func (w *write) flagValue() bool {
	json := string(w.setMember())
	w.appendCanonical(json)
	if json != "true" && json != "false" {
		w.fail(Wrong("set", "write true or false"))
	}

	return json == "true"
}
