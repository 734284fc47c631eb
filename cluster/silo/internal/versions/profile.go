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

// maxProfileBytes bounds the JSON of a Profile, in bytes.
const maxProfileBytes = 64 << 20

// Profile is what a region tells the others about its builds. Regions send it, store it and forward it in one encoding, which
// is compressed JSON. So a release may add fields: earlier ones ignore them, and pass them on.
type Profile struct {
	ID commit.RegionID `json:"id"`
	// Serial grows with each change of the region's builds or members.
	Serial uint64 `json:"serial"`
	// Declared lists the global variables that all silos of the region declare, each with the paths of the CRDT fields that all
	// of them have.
	Declared map[string][]string `json:"declared,omitempty"`
	// Schemas holds every schema of a global variable that any build in the region has had, because its values may still be
	// stored.
	Schemas map[string][]schema.Kind `json:"schemas,omitempty"`
}

// ProfileKey is where ledger 0 keeps the last profile of another region. Release 0.4 keeps the record without reading it.
func ProfileKey(region string) commit.StateKey { return builds.SchemaKey("region/" + region) }

// A compressor uses about a megabyte, and each stream between regions begins with profiles, so compressors and decompressors are
// pooled.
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
		panic(err) // cannot happen: a profile holds only strings and numbers
	}
	return b.Bytes()
}

// DecodeProfile reads what [Profile.Encode] returned.
func DecodeProfile(b []byte) (p Profile, err error) {
	r := decompressors.Get().(io.Reader)
	defer decompressors.Put(r)

	_ = r.(flate.Resetter).Reset(bytes.NewReader(b), nil) // it never fails
	if err := json.NewDecoder(io.LimitReader(r, maxProfileBytes)).Decode(&p); err != nil {
		return Profile{}, fmt.Errorf("the schemas of a region cannot be read: %w", err)
	}
	return p, nil
}

// IsNewer reports whether p is newer than another profile of the same region.
func (p Profile) IsNewer(other Profile) bool {
	return cmp.Or(cmp.Compare(p.ID.Since, other.ID.Since), cmp.Compare(p.Serial, other.Serial)) > 0
}

// conflicts returns the differences that would make a build with the given schema misread what the region has written. A narrower
// integer is not a conflict: it causes an error for a value that does not fit, as it does on the old silos of a rolling upgrade.
func (p Profile) conflicts(current schema.Kind) (differences []schema.Difference) {
	for _, remoteSchema := range p.Schemas[current.Name] {
		for _, d := range schema.Compare(remoteSchema, current) {
			d.Text = fmt.Sprintf("in region %q, %s", p.ID.Name, d.Text)
			if (d.Class == schema.Misreads || d.Class == schema.TooNew) && !slices.ContainsFunc(differences, sameText(d)) {
				differences = append(differences, d)
			}
		}
	}

	return differences
}

func sameText(d schema.Difference) func(schema.Difference) bool {
	return func(other schema.Difference) bool { return other.Text == d.Text }
}
