package host

import (
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Frontiers say how far an output has come. Each ingress numbers the updates that it takes in, and each snapshot and change
// carries the numbers of all its sources. Two numbers can be compared only if they are from the same incarnation of an
// ingress. This file merges the frontiers of an operator's inputs, and reduces frontiers to one value in three ways:
// position for session tokens, hash for comparing the outputs of two instances, and combined for applications.

// frontiers says for each source which of its updates an output contains.
type frontiers map[string]frontier

// frontier is a wire.Frontier of one source, or of one part of it.
type frontier struct {
	// Ingress is the incarnation of the source's instance, and Number counts the updates that it has taken in.
	Ingress, Number uint64
	// Hash is that of the source's state, if Exact: all paths from the source have come equally far. Older builds send none.
	Hash  uint64
	Exact bool
	// Partial says that the source lacks variables that are out of reach, or may. Older builds do not say it.
	Partial bool
}

// positionKey is the one key of frontiers that names no source. An operator with several inputs keeps its position there.
const positionKey = ""

// position returns where an output is in a history that never goes back. Ingress names the history. With one input, that is
// the history of the source. The frontiers of several inputs have no common order, so their operator begins a history of its
// own.
func (f frontiers) position() wire.Frontier {
	if len(f) == 1 {
		for _, at := range f {
			return wire.Frontier{Ingress: at.Ingress, Number: at.Number}
		}
	}

	if at, ok := f[positionKey]; ok {
		return wire.Frontier{Ingress: at.Ingress, Number: at.Number}
	}

	return f.combined() // of an older build
}

// covers says whether a is b, or comes after it in one history.
func covers(a, b wire.Frontier) bool { return a.Ingress == b.Ingress && a.Number >= b.Number }

// hash is equal for two outputs of a node if they are computed from equal states, on whichever silos. It is 0 if it is not
// known.
func (f frontiers) hash() (sum uint64) {
	for _, one := range f {
		if !one.Exact {
			return 0
		}
		sum += one.Hash
	}

	// A known hash is never 0. Without any source it is not known.
	return max(sum, uint64(min(len(f), 1)))
}

// merge returns the frontiers of an output whose inputs have these frontiers: for each source, the updates that all inputs
// contain. If two inputs come from different incarnations of an ingress, the result names one of the two, with no updates.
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
				// Two paths from one source have not come equally far. The result has no hash, and is not Exact.
				merged[source] = frontier{Ingress: f.Ingress, Number: min(old.Number, f.Number), Partial: old.Partial || f.Partial}
			default:
				merged[source] = frontier{Ingress: max(old.Ingress, f.Ingress), Partial: old.Partial || f.Partial}
			}
		}
	}

	return merged
}

// behind says whether f lacks, of some source, updates that g contains.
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
	var all wire.Frontier
	for i, source := range slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(s string) bool { return s == positionKey }) {
		one := f[source]
		if i == 0 {
			all = wire.Frontier{Ingress: one.Ingress, Number: one.Number}
			continue
		}

		all.Number += one.Number
		all.Ingress = xxh3.HashStringSeed(source, all.Ingress^one.Ingress*0x9e3779b97f4a7c15)
	}

	return all
}

// sourceFrontier is one of frontiers on the wire.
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

// maxSources bounds what a hostile message makes of a frontier.
const maxSources = 1024

func decodeFrontier(to frontiers, f wire.Field) (frontiers, error) {
	one, err := wire.DecodeMessage(f, decodeSourceFrontier)
	if err != nil {
		return to, err
	}
	if len(to) >= maxSources {
		return to, f.Errorf("more than %d sources", maxSources)
	}

	if to == nil {
		to = frontiers{}
	}

	to[one.source] = one.frontier
	return to, nil
}
