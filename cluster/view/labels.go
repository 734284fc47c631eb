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

// A kind can be placed by a label. Then only the silos with that label host the kind, and it gets a pool like any kind that
// some silos lack. This file serves only to explain a missing host. A silo without the label lists the kind and the label in
// its versions. So if no silo hosts the kind, every node can say which label is missing.

const (
	// lackingName is the name of the versions that say it, before a number.
	lackingName = "lacks-label-"
	// maxLacking leaves room for other versions; kinds beyond it are not shown.
	maxLacking = 8
	// lackingInPair is how many kinds fit one version, beside a label of up to 100 bytes.
	lackingInPair = 16
)

// HashText is the length of a [ShortHash].
const HashText = 8

// ShortHash stands for the name of a kind in versions: 48 bits.
func ShortHash(kind string) string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], xxh3.HashString(kind))
	return base64.RawURLEncoding.EncodeToString(b[:6])
}

// LackingVersions are the versions by which a member shows kinds that it does not host, by the labels that it lacks.
func LackingVersions(kinds map[string][]string) (pairs []Pair) {
	for _, label := range slices.Sorted(maps.Keys(kinds)) {
		for part := range slices.Chunk(slices.Sorted(slices.Values(kinds[label])), lackingInPair) {
			value := label + " "
			for _, kind := range part {
				value += ShortHash(kind)
			}

			if len(pairs) < maxLacking && len(value) <= maxName {
				pairs = append(pairs, Pair{fmt.Sprintf("%s%d", lackingName, len(pairs)), value})
			}
		}
	}

	return pairs
}

// LabelOf is the label by which a kind is placed, as living silos say that lack it; "" if none does.
func (t *Table) LabelOf(kind string) string {
	hash := ShortHash(kind)
	for i := range t.Members {
		if !t.Members[i].Alive() {
			continue
		}

		for _, v := range t.Members[i].Versions {
			label, kinds, _ := strings.Cut(v.Value, " ")
			for at := 0; strings.HasPrefix(v.Name, lackingName) && at+HashText <= len(kinds); at += HashText {
				if kinds[at:at+HashText] == hash {
					return label
				}
			}
		}
	}

	return ""
}
