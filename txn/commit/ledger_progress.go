package commit

import (
	"encoding/binary"
	"errors"

	"github.com/zeebo/xxh3"
)

// progress tracks how far a replica has applied its log, and whether it can continue.
type progress struct {
	pos    uint64   // position of the entry that is being applied, or else of the last entry
	hash   uint64   // hash chain over entries, results and deltas
	format byte     // the snapshot format; it rises only as entries require, so that older builds can read snapshots for as long as possible
	exact  bool     // the entry that is being applied has ExactFormat or later, so amounts that would overflow a counter are refused
	halted *Unknown // why no further entries are applied
}

func newProgress(ledger int) *progress {
	if ledger > 0 {
		return &progress{format: formatV5}
	}
	return &progress{format: formatV1}
}

// advance moves to the entry at pos.
func (p *progress) advance(pos uint64) { p.pos = pos }

// noteEntryFormat records the format of the entry that is being applied. Formats after 4 change a snapshot only when a command
// stores something new, so those commands call raiseFormat themselves.
func (p *progress) noteEntryFormat(format byte) {
	p.exact = format >= ExactFormat
	p.raiseFormat(min(format, formatV4))
}

func (p *progress) raiseFormat(format byte) { p.format = max(p.format, format) }

// setFormat is only for a ledger that is not yet applying a log.
func (p *progress) setFormat(format byte) { p.format = format }

// restore adopts the position and the hash of a snapshot.
func (p *progress) restore(at Point) {
	p.pos = at.Pos
	p.hash = at.Hash
}

func (p *progress) point() Point { return Point{p.pos, p.hash} }

// haltOn halts the replica if err means that an entry requires another build, and reports whether it does.
func (p *progress) haltOn(err error) bool { return errors.As(err, &p.halted) }

// extendHash extends the hash with an entry, its result and its deltas, so that two replicas that differ in any of them differ in
// every later hash.
func (p *progress) extendHash(entry, result []byte, deltas []Delta) {
	var h xxh3.Hasher
	var n [8]byte
	writeUint := func(v uint64) {
		binary.LittleEndian.PutUint64(n[:], v)
		_, _ = h.Write(n[:])
	}

	writeBytes := func(b []byte) {
		writeUint(uint64(len(b)))
		_, _ = h.Write(b)
	}

	writeUint(p.hash)
	writeUint(p.pos)
	writeBytes(entry)
	writeBytes(result)

	for _, d := range deltas {
		writeBytes([]byte(d.Variable.Kind()))
		writeBytes([]byte(d.Variable.Key()))
		writeBytes(d.Bytes)
	}

	p.hash = h.Sum64()
}

// Pos is the position of the last entry applied.
func (l *Ledger) Pos() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.progress.pos
}

// Hash returns the hash chain over all applied entries, their results and their deltas. Two replicas with different hashes at the
// same position have diverged.
func (l *Ledger) Hash() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.progress.hash
}
