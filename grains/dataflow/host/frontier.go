package host

import (
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Frontiers describe the progress of an output. Each ingress (the running instance of a source) numbers the updates that it
// ingests, and each snapshot and change carries the numbers of all its sources. Two numbers can be compared only if they are from
// the same incarnation (start) of an ingress. This file merges the frontiers of an operator's inputs, and reduces frontiers to one
// value in three ways: position for session tokens, hash for comparing the outputs of two instances, and combined for applications.

// frontiers records, for each source, which of its updates an output contains.
type frontiers map[string]frontier

// frontier is a wire.Frontier of one source, or of one part of it.
type frontier struct {
	// Ingress is the incarnation of the source's instance, and Number counts the updates that it has ingested.
	Ingress, Number uint64
	// Hash is the hash of the source's state. It is valid if Exact is set, which means that all paths from the source have made
	// the same progress. Builds that predate this field send no hash.
	Hash  uint64
	Exact bool
	// Partial is set if the source may lack variables that are unreachable. Builds that predate this field do not set it.
	Partial bool
}

// positionKey is the only key in frontiers that is not the name of a source. An operator with several inputs stores its position
// under this key.
const positionKey = ""

// position returns the position of an output in its history: a sequence of outputs, identified by Ingress, in which each contains
// all updates of the earlier ones. With one input, this is the history of the source. The frontiers of several inputs have no
// common order, so their operator starts its own history.
func (f frontiers) position() wire.Frontier {
	if len(f) == 1 {
		for _, entry := range f {
			return wire.Frontier{Ingress: entry.Ingress, Number: entry.Number}
		}
	}

	if entry, ok := f[positionKey]; ok {
		return wire.Frontier{Ingress: entry.Ingress, Number: entry.Number}
	}

	return f.combined() // the frontiers come from a build that does not send positionKey
}

// covers reports whether a equals b, or comes after b in the same history.
func covers(a, b wire.Frontier) bool { return a.Ingress == b.Ingress && a.Number >= b.Number }

// hash returns a value that is equal for two outputs of a node if they are computed from equal states, on any silos. It returns 0
// if the hash is not known.
func (f frontiers) hash() (sum uint64) {
	for _, entry := range f {
		if !entry.Exact {
			return 0
		}
		sum += entry.Hash
	}

	// A known hash is never 0. Without any source it is not known.
	return max(sum, uint64(min(len(f), 1)))
}

// merge returns the frontiers of an output whose inputs have these frontiers: for each source, the updates that all inputs
// contain. If two inputs come from different incarnations of an ingress, the result has one of the two incarnations, with no
// updates.
func merge(inputs []frontiers) frontiers {
	if len(inputs) == 1 {
		return inputs[0]
	}

	merged := frontiers{}
	for _, in := range inputs {
		for source, f := range in {
			old, known := merged[source]
			switch {
			case !known || old == f:
				merged[source] = f
			case old.Ingress == f.Ingress:
				// Two paths from one source have made different progress. The result has no hash, and is not Exact.
				merged[source] = frontier{Ingress: f.Ingress, Number: min(old.Number, f.Number), Partial: old.Partial || f.Partial}
			default:
				merged[source] = frontier{Ingress: max(old.Ingress, f.Ingress), Partial: old.Partial || f.Partial}
			}
		}
	}

	return merged
}

// behind reports whether g contains updates of some source that f lacks.
func (f frontiers) behind(g frontiers) bool {
	for source, theirs := range g {
		if ours := f[source]; ours.Ingress == theirs.Ingress && ours.Number < theirs.Number {
			return true
		}
	}

	return false
}

// combined returns f as one wire.Frontier. With several sources, Number is the sum of their numbers, and Ingress is a hash
// of their incarnations. The sum grows with each source, so it can be compared like the frontier of a single source.
func (f frontiers) combined() wire.Frontier {
	var total wire.Frontier
	for i, source := range slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(s string) bool { return s == positionKey }) {
		entry := f[source]
		if i == 0 {
			total = wire.Frontier{Ingress: entry.Ingress, Number: entry.Number}
			continue
		}

		total.Number += entry.Number
		total.Ingress = xxh3.HashStringSeed(source, total.Ingress^entry.Ingress*0x9e3779b97f4a7c15)
	}

	return total
}

// sourceFrontier is the wire format of one entry of frontiers.
//
//pb:options decode=decodeSourceFrontier
type sourceFrontier struct {
	source   string `pb:"1"`
	frontier `pb:"2=Ingress 3=Number 4=Hash 5=Exact 6=Partial"`
}

func (f frontiers) append(b []byte, n protowire.Number) []byte {
	for _, source := range slices.Sorted(maps.Keys(f)) {
		b = wire.AppendElement(b, n, f[source], func(b []byte, f frontier) []byte { return putSourceFrontier(b, &sourceFrontier{source, f}) })
	}
	return b
}

// maxSources limits the number of sources that a malicious message can put into a frontier.
const maxSources = 1024

func decodeFrontier(dest frontiers, f wire.Field) (frontiers, error) {
	entry, err := wire.DecodeMessage(f, decodeSourceFrontier)
	if err != nil {
		return dest, err
	}
	if len(dest) >= maxSources {
		return dest, f.Errorf("more than %d sources", maxSources)
	}

	if dest == nil {
		dest = frontiers{}
	}

	dest[entry.source] = entry.frontier
	return dest, nil
}
