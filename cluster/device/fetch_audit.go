package device

import "github.com/martinelli-go/martinelli/grains/wire"

// Earlier releases drop those fields of an element that their build does not know, and neither the hash nor the digest of a state
// reveals that loss. So after each start, a device also asks the silo for a checksum of the silo's state, which does reveal it.
// If the base then has the same hash but a different checksum, the device fetches the whole variable, and the join keeps the more
// complete encoding.
//
// See doc.go for the terms that this file uses.

// maxAudits limits how often a device asks for a checksum while concurrent writes keep the hashes from being equal.
const maxAudits = 3

// Summary is the hash and the checksum of the state from which a silo has answered a Want.
type Summary struct {
	Variable       wire.ID
	Hash, Checksum uint64
}

// audit is the progress, since the device started, of comparing one base with the silo's checksum.
type audit struct {
	answers int     // summaries compared so far; set to maxAudits once the hashes were equal
	summary Summary // the silo's last summary, until it is compared
	differs bool    // the checksums differ, so the next fetch asks for the whole state
}

// siloWant returns the Want with which a fetch asks a silo for v.
func (fs *fetcher) siloWant(v *variable) Want {
	if v.audit.differs {
		return v.want(fs.vars.withStaged(v, nil))
	}

	w := v.want(fs.vars.withStaged(v, v.base))
	w.Summarise = w.Hash != 0 && v.audit.answers < maxAudits && wire.NeedsChecksum(v.lattice)
	return w
}

// compare compares the base with the last summary. It is called after the silo's deltas have been joined into the base.
func (fs *fetcher) compare(v *variable) {
	summary := v.audit.summary
	v.audit.summary = (Summary{})
	if summary.Checksum == 0 || v.base == nil {
		return
	}

	v.audit.answers++
	if v.base.Hash() != summary.Hash {
		return
	}

	v.audit.answers = maxAudits
	if wire.Checksum(v.base.State()) != summary.Checksum {
		v.audit.differs = true
		v.stale = true
		fs.enqueue(v)
	}
}
