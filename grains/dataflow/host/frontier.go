package host

import (
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// frontiers says for each source which of its updates an output contains.
type frontiers map[string]frontier

// frontier is a wire.Frontier of one source, or of one part of it.
type frontier struct {
	Ingress, Number uint64
	// Hash is that of the source's state, if Exact: all paths from the source have come equally far. Older builds send none.
	Hash  uint64
	Exact bool
	// Partial says that the source lacks variables that are out of reach, or may. Older builds do not say it.
	Partial bool
}

// lineKey is the entry of frontiers that is not a source's. An operator with several inputs puts it there: see line.
const lineKey = ""

// line is the place of an output in a history that never goes back. Ingress names the history. Behind one input, that is the
// source's. The frontiers of several inputs are not ordered, so their operator begins a history of its own.
func (f frontiers) line() wire.Frontier {
	if len(f) == 1 {
		for _, at := range f {
			return wire.Frontier{Ingress: at.Ingress, Number: at.Number}
		}
	}
	if at, ok := f[lineKey]; ok {
		return wire.Frontier{Ingress: at.Ingress, Number: at.Number}
	}
	return f.whole() // of an older build
}

// covers says whether a is b, or comes after it in one history.
func covers(a, b wire.Frontier) bool { return a.Ingress == b.Ingress && a.Number >= b.Number }

// hash is equal for two outputs of a node if they are made of equal states, wherever that was done; 0: it is not known.
func (f frontiers) hash() (sum uint64) {
	for _, one := range f {
		if !one.Exact {
			return 0
		}
		sum += one.Hash
	}
	return max(sum, uint64(min(len(f), 1)))
}

// merge returns the frontier of what is made of inputs with these frontiers: for each source what all
// inputs contain. Where inputs have come from different runs of an ingress that is nothing of the later.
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

// whole is f as one number: of a view over several sources the sum, of a run that stands for theirs
// together. It grows with each of them, so it can be compared like that of a single source.
func (f frontiers) whole() wire.Frontier {
	var all wire.Frontier
	for i, source := range slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(s string) bool { return s == lineKey }) {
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
