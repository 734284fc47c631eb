package view

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// A kind can be placed by a label. Then only the silos with that label host the kind, and it gets a separate array of slots (a
// pool) like any kind that some silos lack. This file serves only to explain a missing host. A silo without the label lists the
// kind and the label in its metadata entries. So if no silo hosts the kind, every node can report which label is missing.

const (
	// missingLabelName is the name prefix of the metadata entries that list missing labels. A number follows the prefix.
	missingLabelName = "lacks-label-"
	// maxMissingLabelEntries limits these entries, to leave space for other metadata entries. Kinds that do not fit are not
	// advertised.
	maxMissingLabelEntries = 8
	// missingLabelKindsPerEntry is how many kinds fit into one metadata entry, beside a label of up to 100 bytes.
	missingLabelKindsPerEntry = 16
)

// HashText is the length of a [ShortHash].
const HashText = 8

// ShortHash returns the 48-bit hash that represents a kind's name in metadata entries.
func ShortHash(kind string) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], xxh3.HashString(kind))
	return base64.RawURLEncoding.EncodeToString(b[:6])
}

// LackingVersions returns the metadata entries with which a member advertises the kinds that it does not host because it lacks
// their labels. kinds maps each missing label to its kinds.
func LackingVersions(kinds map[string][]string) (pairs []Pair) {
	for _, label := range slices.Sorted(maps.Keys(kinds)) {
		for part := range slices.Chunk(slices.Sorted(slices.Values(kinds[label])), missingLabelKindsPerEntry) {
			value := label + " "
			for _, kind := range part {
				value += ShortHash(kind)
			}

			if len(pairs) < maxMissingLabelEntries && len(value) <= maxName {
				pairs = append(pairs, Pair{fmt.Sprintf("%s%d", missingLabelName, len(pairs)), value})
			}
		}
	}

	return pairs
}

// LabelOf returns the label by which a kind is placed, as advertised by live silos that lack the label. It returns "" if no silo
// does so.
func (t *Table) LabelOf(kind string) string {
	hash := ShortHash(kind)
	for i := range t.Members {
		if !t.Members[i].Alive() {
			continue
		}

		for _, v := range t.Members[i].Versions {
			label, kinds, _ := strings.Cut(v.Value, " ")
			for offset := 0; strings.HasPrefix(v.Name, missingLabelName) && offset+HashText <= len(kinds); offset += HashText {
				if kinds[offset:offset+HashText] == hash {
					return label
				}
			}
		}
	}

	return ""
}
