package records

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file decides what becomes of a record that an administrator puts. Encode checks it against the schema and encodes it.
// Rule.Judge then compares it with the stored value: a record replaces only the value that its tag names, unless the rule
// allows more. The silo makes the write (cluster/silo/internal/operations).

// MostJSON bounds the JSON of one value. Silos bound its encoding.
const MostJSON = 64 << 20

// Encoded is a record as it would be stored.
type Encoded struct {
	Part  *Part
	Value []byte // nil for a variable
	// Lacks names the parts that the JSON has left out, which are zero in Value; "" if it has all.
	Lacks string
	// Entry is the JSON of an entry's key, or of a set's element, in the form that silos write; "" for other records.
	Entry string

	version uint32 // of the JSON
}

// Encode says why a record cannot be stored, or returns it as it would be.
func (k *Kind) Encode(r Record) (e Encoded, err error) {
	e.Part, err = k.State(r.State)
	if err != nil {
		return e, err
	}

	p := e.Part
	version := r.Version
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
	case len(r.Value) > MostJSON:
		return e, fmt.Errorf("the value has %d bytes of JSON, and the limit is %d. Export and import a large map or set with --entries", len(r.Value), MostJSON)
	}

	if err := k.CheckKey(r.Key); err != nil {
		return e, err
	}

	t := p.types[version]
	e.version = version
	if r.Is == IsEntry {
		given, err := k.readEntry(t, t, r)
		e.Entry = given.key
		e.Lacks = given.lacks
		return e, err
	}

	if isValue(p) {
		if r.Problem != "" {
			return e, fmt.Errorf(`the record is incomplete, so storing it could lose data. To store it all the same, remove its "problem": %.400s`, r.Problem)
		}

		given, err := readContents(t, t, r.Value)
		if err == nil && t.Lattice == "MVRegister" && len(given.of) > 1 {
			err = errOneValue
		}

		e.Lacks = given.lacks
		return e, err
	}

	e.Value, err = t.FromJSON([]byte{}, r.Value, transcode.Options{MaxSize: MostJSON, MaxDepth: 4000})
	if err == nil {
		e.Lacks = lacks(t, r.Value)
	}

	return e, err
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

// Rule says which stored values a record may replace, besides the one that its tag names.
type Rule struct {
	Create      bool `json:"create,omitempty"`       // store it if nothing is stored, whatever the tag
	Overwrite   bool `json:"overwrite,omitempty"`    // store it whatever is stored
	DropUnknown bool `json:"drop_unknown,omitempty"` // also replace a value with fields that the schema lacks
	// Strict gives Kept, and not Unchanged, if the record's value is stored already and the tag names another. Somebody else
	// has made the same change then.
	Strict bool `json:"strict,omitempty"`
}

// updatesFields says whether a put into a variable of type t writes only the fields that differ. Only a whole record drops unknown
// fields.
func (r Rule) updatesFields(t *transcode.Type) bool { return t.MergesFields && !r.DropUnknown }

// Doubted is the tag of a record that may have been stored already. No rule stores it, because the application may have changed or
// cleared the state since. So it is Unchanged or Kept.
const Doubted = "doubted"

var errDrops = errors.New("the stored value has fields that this silo's schema lacks, and they would be lost. " +
	"Wait until all silos have the newest build. If the application has removed them, give --drop-unknown")

// Judge says what becomes of e, whose record has the tag read. stored is the present value, and found says that there is
// one.
func (r Rule) Judge(e Encoded, read string, stored []byte, found bool) (Outcome, error) {
	now := Absent
	if found {
		now = TagOf(stored)
	}

	outcome, err := r.judge(e, read, now, found && e.Part.same(stored, e.Value))
	if outcome == Replaced && !r.DropUnknown {
		if _, leftOut, _ := e.Part.checkedJSON(stored); leftOut { // one that cannot be read may be repaired
			return "", errDrops
		}
	}

	return outcome, err
}

// judge is Judge for a stored value that has the tag now. same says that it equals the record's value.
func (r Rule) judge(e Encoded, read, now string, same bool) (Outcome, error) {
	// named says that the record's tag is that of the stored value. A record without a tag names an absent value.
	named := read == now || now == Absent && read == ""
	switch {
	case same && (named || !r.Strict):
		return Unchanged, nil
	case read == Doubted:
		return Kept, nil
	case now == Absent && (named || r.Create || r.Overwrite):
		return Created, nil
	case !named && !r.Overwrite:
		return Kept, nil
	case e.Lacks != "":
		return "", fmt.Errorf("the JSON lacks %s, which would become zero: give all fields to replace a value, or all columns in a table", e.Lacks)
	}

	return Replaced, nil
}

// same says whether two encodings are of one value.
func (p *Part) same(a, b []byte) bool {
	shownA, errA := p.toJSON(a)
	shownB, errB := p.toJSON(b)
	return errA == nil && errB == nil && wire.VersionOf(p.asRead(a)) == wire.VersionOf(p.asRead(b)) && bytes.Equal(shownA, shownB)
}
