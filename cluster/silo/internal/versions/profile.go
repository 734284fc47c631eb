package versions

import (
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// maxProfile bounds the JSON of a Profile, in bytes.
const maxProfile = 64 << 20

// Profile is what a region tells the others about its builds. Regions send it, store it and forward it in one encoding, which
// is compressed JSON. So a release may add fields: earlier ones ignore them, and pass them on.
type Profile struct {
	ID commit.RegionID `json:"id"`
	// Serial grows with each change of the region's builds or members.
	Serial uint64 `json:"serial"`
	// Declared has the global variables that all silos of the region declare, each with the paths of the CRDT fields that
	// all of them have.
	Declared map[string][]string `json:"declared,omitempty"`
	// Schemas has every schema of a global variable that has run in the region, because its values may still be stored.
	Schemas map[string][]schema.Kind `json:"schemas,omitempty"`
}

// ProfileKey is where ledger 0 keeps the last profile of another region. Release 0.4 carries the record without reading it.
func ProfileKey(region string) commit.StateKey { return builds.SchemaKey("region/" + region) }

// A compressor takes about a megabyte, and each stream between regions begins with profiles. So these are reused.
var (
	compressors = sync.Pool{New: func() any {
		w, _ := flate.NewWriter(nil, flate.DefaultCompression) // the level is valid
		return w
	}}
	decompressors = sync.Pool{New: func() any { return flate.NewReader(nil) }}
)

// Encode returns the form that is sent and stored. Equal profiles give equal bytes.
func (p Profile) Encode() []byte {
	w := compressors.Get().(*flate.Writer)
	defer compressors.Put(w)

	var b bytes.Buffer
	w.Reset(&b)
	if err := cmp.Or(json.NewEncoder(w).Encode(p), w.Close()); err != nil {
		panic(err) // it holds strings and numbers only
	}
	return b.Bytes()
}

// DecodeProfile reads what [Profile.Encode] returned.
func DecodeProfile(b []byte) (p Profile, err error) {
	r := decompressors.Get().(io.Reader)
	defer decompressors.Put(r)

	_ = r.(flate.Resetter).Reset(bytes.NewReader(b), nil) // it never fails
	if err := json.NewDecoder(io.LimitReader(r, maxProfile)).Decode(&p); err != nil {
		return Profile{}, fmt.Errorf("the schemas of a region cannot be read: %w", err)
	}
	return p, nil
}

// IsNewer compares two profiles of one region.
func (p Profile) IsNewer(than Profile) bool {
	return cmp.Or(cmp.Compare(p.ID.Since, than.ID.Since), cmp.Compare(p.Serial, than.Serial)) > 0
}

// conflicts returns the differences by which a build would misread what the region has written. A narrower integer is none:
// it gives an error for a value that does not fit, as it does on the old silos of a rolling upgrade.
func (p Profile) conflicts(now schema.Kind) (all []schema.Difference) {
	for _, theirs := range p.Schemas[now.Name] {
		for _, d := range schema.Compare(theirs, now) {
			d.Text = fmt.Sprintf("in region %q, %s", p.ID.Name, d.Text)
			if (d.Class == schema.Misreads || d.Class == schema.TooNew) && !slices.ContainsFunc(all, sameText(d)) {
				all = append(all, d)
			}
		}
	}

	return all
}

func sameText(d schema.Difference) func(schema.Difference) bool {
	return func(other schema.Difference) bool { return other.Text == d.Text }
}
