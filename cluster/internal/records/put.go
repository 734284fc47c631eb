package records

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// mostJSON bounds the JSON of one value. Silos bound its encoding.
const mostJSON = 64 << 20

// Encoded is a record as it would be stored.
type Encoded struct {
	Part  *Part
	Value []byte
	// Lacks is the first field that the JSON has left out, which is zero in Value; "" if it has all.
	Lacks string
}

// Encode says why a record cannot be stored, or returns it as it would be.
func (k *Kind) Encode(r Record) (e Encoded, err error) {
	if e.Part, err = k.State(r.State); err != nil {
		return e, err
	}
	p, version := e.Part, r.Version
	if version == 0 {
		version = p.Version()
	}
	switch {
	case p.Is == wire.IsJournal:
		return e, fmt.Errorf("%s of %s is a journal: only its grain appends events", p.Name, k.Schema.Name)
	case version < p.OldestRead() || version > p.Version():
		return e, fmt.Errorf("the value has version %d, and %s of %s takes versions %d to %d", version, p.Name, k.Schema.Name, p.OldestRead(), p.Version())
	case len(r.Value) == 0:
		return e, errors.New(`the record has no "value"`)
	}
	if err := k.CheckKey(r.Key); err != nil {
		return e, err
	}
	t := p.types[version]
	if e.Value, err = t.FromJSON([]byte{}, r.Value, transcode.Options{MaxSize: mostJSON, MaxDepth: 4000}); err == nil {
		e.Lacks = lacks(t, r.Value)
	}
	return e, err
}

// lacks returns the path of a field that valid JSON of a struct leaves out.
func lacks(t *transcode.Type, value []byte) string {
	if t.Class != transcode.Struct {
		return ""
	}
	given := map[int][]byte{}
	_ = transcode.Members(value, func(name string, value []byte) error { // null has none
		given[t.FieldIndex(name)] = value
		return nil
	})
	for at, f := range t.Fields {
		if given[at] == nil {
			return f.Name
		}
		if inner := lacks(f.Type, given[at]); inner != "" {
			return f.Name + "." + inner
		}
	}
	return ""
}

// Outcome says what has become of a record that was put.
type Outcome string

// The outcomes.
const (
	Created   Outcome = "created"   // nothing was stored before
	Replaced  Outcome = "replaced"  // another value was stored before
	Unchanged Outcome = "unchanged" // this value was stored already
	Kept      Outcome = "kept"      // the stored value is not the one that the tag names, and stays
)

// Rule says which stored values a record may take the place of, beside that of its tag.
type Rule struct {
	Create    bool `json:"create,omitempty"`    // none, whatever the tag
	Overwrite bool `json:"overwrite,omitempty"` // any
}

// Judge says what becomes of a value that was made from that of a tag. found says that a value is stored.
func (r Rule) Judge(e Encoded, read string, stored []byte, found bool) (Outcome, error) {
	switch {
	case !found && (read == Absent || r.Create):
		return Created, nil
	case found && e.Part.same(stored, e.Value):
		return Unchanged, nil
	case !found || TagOf(stored) != read && !r.Overwrite:
		return Kept, nil
	case e.Lacks != "":
		return "", fmt.Errorf("the value lacks %s, which would become zero: give all fields to replace a value", e.Lacks)
	}
	return Replaced, nil
}

// same says whether two encodings are of one value.
func (p *Part) same(a, b []byte) bool {
	shownA, errA := p.toJSON(a)
	shownB, errB := p.toJSON(b)
	return errA == nil && errB == nil && wire.VersionOf(a) == wire.VersionOf(b) && bytes.Equal(shownA, shownB)
}
