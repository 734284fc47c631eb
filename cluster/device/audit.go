package device

import "github.com/martinelli-go/martinelli/grains/wire"

// Earlier releases drop the fields of an element that their build lacks, and neither hashes nor digests show that. So after
// each start a device asks the silo for a checksum of its state too. If the base has the same hash then and another checksum,
// the device fetches the whole variable, and the join keeps the fuller bytes.

// maxAudits is how often a device asks while other writes keep the hashes from being equal.
const maxAudits = 3

// Summary is the hash and the checksum of the state from which a silo has answered a Want.
type Summary struct {
	Variable       wire.ID
	Hash, Checksum uint64
}

// audit is how far the comparison of one base with the silo's checksum has come since the start.
type audit struct {
	answers int     // summaries compared so far; set to maxAudits once the hashes were equal
	theirs  Summary // not compared yet
	differs bool    // the checksums differ, so the next fetch asks for the whole state
}

// siloWant is what a fetch asks a silo for.
func (fs *fetcher) siloWant(v *variable) Want {
	if v.audit.differs {
		return v.want(fs.vars.withStaged(v, nil))
	}

	w := v.want(fs.vars.withStaged(v, v.base))
	w.Summarise = w.Hash != 0 && v.audit.answers < maxAudits && wire.NeedsChecksum(v.lattice)
	return w
}

// compare compares the base with the last summary, after it has taken what the silo has sent.
func (fs *fetcher) compare(v *variable) {
	theirs := v.audit.theirs
	v.audit.theirs = (Summary{})
	if theirs.Checksum == 0 || v.base == nil {
		return
	}

	v.audit.answers++
	if v.base.Hash() != theirs.Hash {
		return
	}

	v.audit.answers = maxAudits
	if wire.Checksum(v.base.State()) != theirs.Checksum {
		v.audit.differs = true
		v.stale = true
		fs.enqueue(v)
	}
}
