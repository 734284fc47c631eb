package records

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file decides the outcome for a record that an administrator puts: a value as JSON that is to replace the stored one. Encode
// checks the record against the schema and encodes it. Rule.Judge then compares it with the stored value: a record replaces only a
// value that matches its tag (a hash of the value that was read, like an ETag), unless the Rule allows more. The silo performs the
// write (cluster/silo/internal/operations).

// MostJSON is the maximum size of one value's JSON, in bytes. Silos limit the size of its encoding.
const MostJSON = 64 << 20

// Encoded is a record as it would be stored.
type Encoded struct {
	Part  *Part  // the state, or the variable's value, that it replaces
	Value []byte // nil for a variable
	// Lacks lists the fields that the JSON omits, which are zero in Value. It is empty if the JSON is complete.
	Lacks string
	// Entry is the JSON of an entry's key, or of a set's element, in the form that silos write; "" for other records.
	Entry string

	version uint32 // of the JSON
}

// Encode returns a record as it would be stored, or an error if it cannot be stored.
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
		parsed, err := k.readEntry(t, t, r)
		e.Entry = parsed.key
		e.Lacks = parsed.missing
		return e, err
	}

	if isValue(p) {
		if r.Problem != "" {
			return e, fmt.Errorf(`the record is incomplete, so storing it could lose data. To store it anyway, remove its "problem": %.400s`, r.Problem)
		}

		parsed, err := readContents(t, t, r.Value)
		if err == nil && t.Lattice == "MVRegister" && len(parsed.entries) > 1 {
			err = errOneValue
		}

		e.Lacks = parsed.missing
		return e, err
	}

	e.Value, err = t.FromJSON([]byte{}, r.Value, transcode.Options{MaxSize: MostJSON, MaxDepth: 4000})
	if err == nil {
		e.Lacks = missingPaths(t, r.Value)
	}

	return e, err
}

// Outcome is the result of putting a record.
type Outcome string

// The outcomes.
const (
	Created   Outcome = "created"   // nothing was stored before
	Replaced  Outcome = "replaced"  // another value was stored before
	Unchanged Outcome = "unchanged" // this value was stored already
	Kept      Outcome = "kept"      // the stored value does not match the tag, and is not replaced
)

// Rule determines which stored values a record may replace, besides the value that matches its tag. It is unrelated to the rules
// for permissions.
type Rule struct {
	Create      bool `json:"create,omitempty"`       // store it if nothing is stored, whatever the tag
	Overwrite   bool `json:"overwrite,omitempty"`    // store it whatever is stored
	DropUnknown bool `json:"drop_unknown,omitempty"` // also replace a value with fields that the schema lacks
	// Strict returns Kept instead of Unchanged if the record's value is already stored but its tag does not match. In that case
	// somebody else has made the same change.
	Strict bool `json:"strict,omitempty"`
}

// updatesFields reports whether a put into a variable of type t writes only the fields that differ. Only a whole record drops unknown
// fields.
func (r Rule) updatesFields(t *transcode.Type) bool { return t.MergesFields && !r.DropUnknown }

// Doubted is the tag of a record that is in doubt: it may have been stored already. No Rule stores it, because the application
// may have changed or cleared the state since. So its outcome is Unchanged or Kept.
const Doubted = "doubted"

var errDropsFields = errors.New("the stored value has fields that this silo's schema lacks, and they would be lost. " +
	"Wait until all silos have the newest build. If the application has removed them, give --drop-unknown")

// Judge decides the outcome for e, whose record carries readTag. stored is the current value, and found reports whether there is
// one.
func (r Rule) Judge(e Encoded, readTag string, stored []byte, found bool) (Outcome, error) {
	storedTag := Absent
	if found {
		storedTag = TagOf(stored)
	}

	outcome, err := r.outcomeFor(e, readTag, storedTag, found && e.Part.equalValues(stored, e.Value))
	if outcome == Replaced && !r.DropUnknown {
		if _, leftOut, _ := e.Part.checkedJSON(stored); leftOut { // a value that cannot be read at all may be overwritten, to repair it
			return "", errDropsFields
		}
	}

	return outcome, err
}

// outcomeFor is like Judge, for a stored value with the tag storedTag. same reports whether that value equals the record's value.
func (r Rule) outcomeFor(e Encoded, readTag, storedTag string, same bool) (Outcome, error) {
	// A record without a tag matches an absent value.
	tagMatches := readTag == storedTag || storedTag == Absent && readTag == ""
	switch {
	case same && (tagMatches || !r.Strict):
		return Unchanged, nil
	case readTag == Doubted:
		return Kept, nil
	case storedTag == Absent && (tagMatches || r.Create || r.Overwrite):
		return Created, nil
	case !tagMatches && !r.Overwrite:
		return Kept, nil
	case e.Lacks != "":
		return "", fmt.Errorf("the JSON lacks %s, which would become zero: give all fields to replace a value, or all columns in a table", e.Lacks)
	}

	return Replaced, nil
}

// equalValues reports whether two encodings represent the same value, in the same version as the current build reads them (asRead).
func (p *Part) equalValues(a, b []byte) bool {
	renderedA, errA := p.toJSON(a)
	renderedB, errB := p.toJSON(b)
	return errA == nil && errB == nil && wire.VersionOf(p.asRead(a)) == wire.VersionOf(p.asRead(b)) && bytes.Equal(renderedA, renderedB)
}
