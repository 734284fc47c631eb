package records

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Record is one stored value: a state, an event of a journal, a reminder, a durable call, a variable, or the run of a saga.
type Record struct {
	Kind string `json:"kind"`
	Key  string `json:"key"` // as text
	// Is is "txn.State", "grains.State", "grains.Journal", "reminder", "durable call", "variable", "entry", "view" or "run". It is
	// "unknown" if no schema describes the value.
	Is string `json:"is,omitempty"`
	// State is the name of the field. For a reminder or a durable call, it is the name of the method.
	State string `json:"state,omitempty"`
	// Event is the number of a journal's event, starting at 1.
	Event uint64 `json:"event,omitempty"`
	// Version is the version of the value's type. Each migration adds one. In a record that is put, 0 means the current version.
	Version uint32 `json:"version,omitempty"`
	// Tag identifies the stored value of a state, a set, a map or a register. It changes when the value does, and may change when
	// a map is saved again.
	Tag   string          `json:"tag,omitempty"`
	Value json.RawMessage `json:"value,omitempty"`
	// Problem explains why there is no Value, or what the Value omits. Encoded then has the stored bytes, unless the record is a
	// variable with a Value.
	Problem string `json:"problem,omitempty"`
	Encoded []byte `json:"encoded,omitempty"`
}

// The values of Record.Is for records that are neither states nor journals.
const (
	IsReminder, IsCall, IsVariable, IsView, IsRun, IsUnknown = "reminder", "durable call", "variable", "view", "run", "unknown"
	// IsEntry is one entry of a map, or one element of a set: see entries.go.
	IsEntry = "entry"
)

// Absent is the tag of a state that is not stored.
const Absent = "none"

// TagOf returns the tag of a stored value. It begins with a letter, so that a spreadsheet treats it as text.
func TagOf(value []byte) string {
	sum := sha256.Sum256(value)
	return "t" + hex.EncodeToString(sum[:10])
}

// exactText is a string whose JSON keeps bytes that are not UTF-8.
type exactText string

func (t exactText) MarshalJSON() ([]byte, error) { return transcode.AppendText(nil, string(t)), nil }

// UnmarshalJSON also accepts a number, because that is how people write an integer key.
func (t *exactText) UnmarshalJSON(b []byte) error {
	text, err := transcode.Text(b)
	if _, parseErr := wire.ParseInt64Key(string(b)); parseErr == nil {
		text = string(b)
		err = nil
	}

	*t = exactText(text)
	return err
}

// plainRecord is a Record without its JSON methods.
type plainRecord Record

// recordJSON is the JSON of a Record. Its own fields hide those of the record.
type recordJSON struct {
	Kind string     `json:"kind"`
	Key  *exactText `json:"key"`
	*plainRecord
}

// MarshalJSON keeps a key that is not UTF-8, as docs/http.md describes it for strings.
func (r Record) MarshalJSON() ([]byte, error) {
	return marshal(recordJSON{r.Kind, (*exactText)(&r.Key), (*plainRecord)(&r)})
}

// UnmarshalJSON reads what MarshalJSON writes. It refuses other members, and a record without a key.
func (r *Record) UnmarshalJSON(b []byte) error {
	*r = Record{}
	all := recordJSON{plainRecord: (*plainRecord)(r)}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()

	if err := d.Decode(&all); err != nil {
		return err
	}
	if all.Key == nil {
		return &transcode.Error{Reason: `the record has no "key"`}
	}

	r.Kind = all.Kind
	r.Key = string(*all.Key)
	return nil
}

// marshal leaves <, > and & as they are, because people read and search this JSON.
func marshal[T any](v T) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSpace(b.Bytes()), err
}

// withValue returns the record with a value, or else with the bytes that could not be rendered as JSON.
func (r Record) withValue(value []byte, err error, encoded []byte) Record {
	r.Value = value
	if err != nil {
		r.Value = nil
		r.Problem = err.Error()
		r.Encoded = encoded
	}

	return r
}
