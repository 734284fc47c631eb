package view

import (
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Slots is the number of slots that the key space of a kind is divided into.
const Slots = 4096

// SiloID is a silo's store id, as text. It identifies a data directory across all incarnations of the silo.
type SiloID string

// mix hashes two words with the finalizer of SplitMix64 (Steele, Lea, Flood 2014), because adjacent slots and similar names must
// not produce similar weights.
func mix(a, b uint64) uint64 {
	z := a + 0x9e3779b97f4a7c15*(b+1)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

func hash(id wire.ID) uint64 {
	h := xxh3.HashString(id.Kind())
	return xxh3.HashStringSeed(id.Key(), h)
}

// Slot returns the slot of an operator, a process, or an ungrouped grain: see [Table.Slot].
func Slot(id wire.ID) int { return int(mix(hash(id), 0) % Slots) }

// DefaultReplicas is the number of replicas of a variable whose declaration does not specify one.
const DefaultReplicas = 3
