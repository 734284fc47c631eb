package commit

import (
	"encoding/binary"
	"errors"

	"github.com/zeebo/xxh3"
)

// progress says how far a replica has come in its log, and whether it can go on.
type progress struct {
	pos    uint64   // of the entry that is being applied, or else of the last one
	hash   uint64   // chain over entries, results and deltas
	format byte     // of snapshots; it rises with the entries, so that older builds can read a snapshot for as long as possible
	exact  bool     // the entry that is being applied has ExactFormat
	halted *Unknown // why nothing more is applied
}

func newProgress(ledger int) *progress {
	if ledger > 0 {
		return &progress{format: formatV5}
	}
	return &progress{format: formatV1}
}

// advance begins the entry at a position.
func (p *progress) advance(pos uint64) { p.pos = pos }

// noteEntryFormat takes the format of the entry that is being applied. Formats after 4 change a snapshot only when a command
// stores something new, so these commands call raiseFormat themselves.
func (p *progress) noteEntryFormat(format byte) {
	p.exact = format >= ExactFormat
	p.raiseFormat(min(format, formatV4))
}

func (p *progress) raiseFormat(format byte) { p.format = max(p.format, format) }

// setFormat is for a ledger that no log feeds yet.
func (p *progress) setFormat(format byte) { p.format = format }

// restore takes the position and the hash of a snapshot.
func (p *progress) restore(at Point) {
	p.pos = at.Pos
	p.hash = at.Hash
}

func (p *progress) point() Point { return Point{p.pos, p.hash} }

// haltOn halts the replica if err says that an entry requires another build. It returns whether err says that.
func (p *progress) haltOn(err error) bool { return errors.As(err, &p.halted) }

// chain extends the hash by all that this entry said and did, so that two replicas that differ in
// either differ in every later hash.
func (p *progress) chain(entry, result []byte, deltas []Delta) {
	var h xxh3.Hasher
	var n [8]byte
	num := func(v uint64) {
		binary.LittleEndian.PutUint64(n[:], v)
		_, _ = h.Write(n[:])
	}

	part := func(b []byte) {
		num(uint64(len(b)))
		_, _ = h.Write(b)
	}

	num(p.hash)
	num(p.pos)
	part(entry)
	part(result)

	for _, d := range deltas {
		part([]byte(d.Variable.Kind()))
		part([]byte(d.Variable.Key()))
		part(d.Bytes)
	}

	p.hash = h.Sum64()
}

// Pos is the position of the last entry applied.
func (l *Ledger) Pos() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.progress.pos
}

// Hash chains over all entries applied, their results and deltas. Two replicas at one position with
// different hashes have diverged.
func (l *Ledger) Hash() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.progress.hash
}
