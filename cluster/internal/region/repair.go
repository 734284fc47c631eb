package region

import (
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file fetches global data that a region has lost. The ledger's vector still counts such writes, so no link would send them
// again. The region therefore asks every other region for a state transfer, as soon as that region has all the writes that this
// region had at the time of the loss. Joining states twice is harmless. While such a transfer runs, its link delivers no entries.
//
// Record.Review advances a repair, based on [Facts]: the current state of the links, the stores and the ledger.
//
// Nobody can tell which variables were lost. So the region's Record keeps a lower bound on the number of copies of each variable,
// and a repair begins when the bound reaches zero.
//
// A loss can spread. A region that awaits a repair may have to send its states first, and its vector then hides from the receiver
// what those states lack. So each chunk carries the sender's Repair.Lost. Those entries are possibly missing from the
// received states. A receiver that lacks any of them lists them in its record (Repair.Doubtful) before it accepts the last chunk,
// and then repairs itself too. It uses the sender's Lost vector instead of its own vector, so two regions cannot keep triggering
// each other's repairs.
//
// An entry is the changes that one transaction has made to global variables (those that regions share). A vector is a version
// vector of entries. Has is the vector of what a region has applied, and an origin is the id under which a region numbers its
// entries. A state transfer sends the states of all global variables in chunks (Piece), in the order of their tags (the hashes of
// their names). To join states is to merge them.

// repairDelay is how long a link goes back to carrying entries after a repair has made no progress.
const repairDelay = time.Minute

// repairMarker is an entry that no region ever has, because no origin is 0. It marks a transfer as a repair without a new field,
// which earlier releases would refuse:
//
//   - As the vector of a request, it requests a state transfer in any case. A sender of an earlier release sees a region without
//     entries, and sends a state transfer unless its log is complete.
//   - In the vectors of a chunk, it keeps the receiver's ledger from discarding the transfer as needless.
var repairMarker = commit.Serial{Number: 1}

func isRepair(v commit.Vector) bool { return v.Of(repairMarker.Origin) > 0 }

// A chunk lists lost entries at the end of Import.Purged (a vector that otherwise lists completed erasures), like the reports of
// ended_origins.go. The field Era holds the number of the entry, shifted left by codeBits, with the type code codeLost in the low
// bits.
const codeLost, codeBits = 3, 2

// withLostEntries returns the Purged of a chunk whose states may lack the entries of a vector.
func withLostEntries(purged, lost commit.Vector) commit.Vector {
	purged = slices.Clip(purged)
	for _, s := range lost {
		purged = append(purged, commit.Serial{Origin: s.Origin, Era: s.Number<<codeBits | codeLost})
	}
	return purged
}

// lostEntriesOf returns the entries that the states of a transfer may lack.
func lostEntriesOf(batch commit.Import) (lost commit.Vector) {
	for _, s := range batch.Purged {
		if s.Number == 0 && s.Era&(1<<codeBits-1) == codeLost {
			lost = append(lost, commit.Serial{Origin: s.Origin, Number: s.Era >> codeBits})
		}
	}

	return lost
}

// Repair is what a region knows of lost replicas.
type Repair struct {
	// Stores are the stores that kept variables at the last [Record.Review]. Each global variable is complete on at least Copies
	// of them.
	Stores []string `json:"stores,omitempty"`
	Copies int      `json:"copies,omitempty"`
	// Losses counts the times that the region may have lost data. Lost has the entries that may have been missing since then.
	Losses uint64        `json:"losses,omitempty"`
	Lost   commit.Vector `json:"lost,omitempty"`
	// LostAt is the position of the ledger at the last loss of a store that may have had the only copy of a write. A silo that
	// applies an earlier entry again may get such a write back, and must then send it to the other regions: see commit.Republish.
	LostAt uint64 `json:"lost_at,omitempty"`
	// From names the regions whose states have not been fetched since the loss.
	From []string `json:"from,omitempty"`
	// Deferred names the regions that would be in From, but are removed. Such a region moves back to From if it is linked again.
	Deferred []string `json:"deferred,omitempty"`
	// Doubtful has the entries that the states of each other region may lack. Once the ledger's vector includes them, they are a
	// loss.
	Doubtful map[string]commit.Vector `json:"doubtful,omitempty"`
	// Outage reports whether all replicas of a variable may be on silos that are down, while others have taken their place. The
	// variable then reads as empty. Outages counts how often such an outage has begun.
	Outage  bool   `json:"outage,omitempty"`
	Outages uint64 `json:"outages,omitempty"`
}

// Restored returns the Repair of a cluster that was restored from a backup that contains p. A partial backup is a loss.
func (p Repair) Restored(r *commit.Region, partial bool) Repair {
	p.Stores = nil
	p.Copies = 0
	if partial {
		return p.recordLoss(r, r.Has())
	}

	return p
}

// MayLackData reports whether a backup with this Repair may lack global data, although it names no silo as missing. A store that
// was removed just before the backup is not named, and is recorded as a loss only later. silos is the number of silos that took
// part in the backup.
func (p Repair) MayLackData(silos int) bool {
	return p.Outage || len(p.Stores) > 0 && len(p.Stores)-silos >= p.Copies
}

// recordLoss records that the region may lack any of the writes in a vector.
func (p Repair) recordLoss(r *commit.Region, lost commit.Vector) Repair {
	if len(lost) == 0 {
		return p
	}

	var names []string
	for _, other := range r.Others {
		names = append(names, other.ID.Name)
	}

	p.Losses++
	p.Lost = lost

	return p.fetchingFrom(r, names)
}

// fetchingFrom replaces the regions whose states are yet to be fetched.
func (p Repair) fetchingFrom(r *commit.Region, names []string) Repair {
	p.From = nil
	p.Deferred = nil

	for _, name := range names {
		if r.Other(name).Removed {
			p.Deferred = append(p.Deferred, name)
		} else {
			p.From = append(p.From, name)
		}
	}

	return p
}

// review returns the Repair that follows from the Facts. It is called while the ledger is not joining states. So a transfer that
// a link has completed has taken effect.
func (p Repair) review(f *Facts) Repair {
	unfetched := slices.DeleteFunc(slices.Concat(p.From, p.Deferred), func(name string) bool { return f.link(name).Repaired == p.Losses })
	p = p.fetchingFrom(&f.Region, unfetched)
	if len(unfetched) == 0 {
		p.Lost = nil
	}

	p = p.reviewPossiblyMissing(f)
	for _, store := range p.Stores {
		if !slices.Contains(f.Stores, store) && !f.HandedOver(store) {
			p.Copies--
		}
	}

	if p.Copies <= 0 && len(p.Stores) > 0 {
		p = p.recordLoss(&f.Region, f.Region.Has())
		p.LostAt = f.Pos
	}

	// No position is known for a loss that an earlier release has recorded, or that happened before the cluster was linked.
	if p.LostAt == 0 && (p.Losses > 0 || len(p.Stores) == 0) {
		p.LostAt = f.Pos
	}

	// The bound does not rise when stores are added, because nobody reports when they have all their variables.
	if maxCopies := min(f.Replicas, len(f.Stores)); p.Copies <= 0 || p.Copies > maxCopies {
		p.Copies = maxCopies
	}

	p.Stores = f.Stores
	outage := f.ShowOutage()
	if outage && !p.Outage {
		p.Outages++
	}

	p.Outage = outage
	return p
}

// reviewPossiblyMissing records a loss for the entries of p.Doubtful that the ledger now counts, and adds the possibly missing
// entries that links have reported.
func (p Repair) reviewPossiblyMissing(f *Facts) Repair {
	applied := f.Region.Has()
	remaining := map[string]commit.Vector{}
	for name, entries := range p.Doubtful {
		if applied.Covers(entries) {
			p = p.recordLoss(&f.Region, p.Lost.With(entries...))
		} else {
			remaining[name] = entries
		}
	}

	for _, link := range f.Links {
		if !applied.Covers(link.Doubtful) {
			remaining[link.Region] = link.Doubtful // Any earlier transfer of this link has been abandoned.
		}
	}

	p.Doubtful = remaining
	if len(remaining) == 0 {
		p.Doubtful = nil
	}

	return p
}

func (p Repair) hasJoinedIncompleteStates(r *commit.Region) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.Doubtful)), r.Has().Covers)
}

// lostEntriesFor returns the entries that this region's states may lack, and that a region other than the receiver may have. A
// removed region counts too, because it may be linked again, or may still be linked with the receiver.
func (p Repair) lostEntriesFor(receiver string) commit.Vector {
	if slices.ContainsFunc(slices.Concat(p.From, p.Deferred), func(name string) bool { return name != receiver }) {
		return p.Lost
	}
	return nil
}

// ShowOutage reports whether the Facts indicate an outage. It is what Repair.Outage will be after the next review.
func (f *Facts) ShowOutage() bool {
	// A store is unavailable if no variables are placed on it (Keepers), and it has not handed its variables over to others.
	unavailable := slices.DeleteFunc(slices.Clone(f.Stores), func(store string) bool { return slices.Contains(f.Keepers, store) || f.HandedOver(store) })
	return len(unavailable) >= f.Replicas
}

// incidents counts the losses and outages. If the count changes during a transfer, the states that were sent may be incomplete.
func (p Repair) incidents() uint64 { return p.Losses + p.Outages }

// Overlooks reports whether the Facts show a loss or an outage that the leader has yet to record. Variables may already read as
// empty.
func (p Repair) Overlooks(f Facts) bool { return p.review(&f).incidents() != p.incidents() }

// checkMaySendStates returns a link error if the region must not send its states to the receiver. After a loss, a region withholds
// its states for as long as a third region can repair it without needing those states, so two regions never wait for each other.
// Withholding spares the receiver a repair. Also, a receiver of release 0.4 would never learn what the states lack.
func (p Repair) checkMaySendStates(r *commit.Region, receiver string, forRepair bool) error {
	if p.Outage {
		return commit.LinkUnreachable.Errorf("region %q sends no states while all replicas of a variable may be down. "+
			"Start its silos that are down, or remove them", r.ID.Name)
	}
	if p.hasJoinedIncompleteStates(r) { // The next review records it.
		return commit.LinkGap.Errorf("region %q has just received states that lack data", r.ID.Name)
	}
	if len(r.Purged)+len(p.lostEntriesFor(receiver)) > commit.MaxOrigins {
		return commit.LinkUnreachable.Errorf("region %q sends no states until it has fetched its lost data. See siloctl status there", r.ID.Name)
	}

	for _, other := range linkedRegions(r) {
		if name := other.ID.Name; !forRepair && name != receiver && slices.Contains(p.From, name) && other.Has.Covers(r.Trimmed()) {
			return commit.LinkUnreachable.Errorf("region %q sends no states until it has fetched lost data from region %q. See siloctl status there",
				r.ID.Name, name)
		}
	}

	return nil
}

// repairState is the part of a link's state that concerns repairs.
type repairState struct {
	requested bool          // the latest stream was opened for a repair
	startTag  commit.Tag    // the tag that the transfer had reached when that stream was opened
	notBefore time.Duration // no repair is requested before this time
	// proposed is the value of Repair.Losses that the proposal in flight repairs, or 0. done is the same for the last such
	// proposal that the ledger has accepted.
	proposed, done uint64
}

// wantsRepair reports whether the link should request a state transfer from its region now.
func (l *link) wantsRepair() bool {
	m := l.parent
	return slices.Contains(m.repair.From, l.name) && l.repair.done != m.repair.Losses && m.now >= l.repair.notBefore &&
		l.gotAnyFrame && l.lag.newest.versionVector.Covers(m.repair.Lost)
}

// possiblyMissing returns the entries that a batch would add to the ledger's vector although their data may be missing, if it ends a
// transfer.
func (l *link) possiblyMissing(batch commit.Import) commit.Vector {
	if batch.Piece == nil || !batch.Piece.Last {
		return nil
	}
	if lost := lostEntriesOf(batch); !l.parent.region.Has().Covers(lost) {
		return lost
	}

	return nil
}

// receiveRepair handles a batch of a stream that was opened for a repair. A repair that is stuck must not keep entries from
// arriving, so the link retries immediately only if this stream has made progress.
func (l *link) receiveRepair(batch *commit.Import) {
	l.repair.notBefore = l.parent.now + repairDelay
	p := batch.Piece
	if p == nil { // the sender runs an earlier release and would send its whole log, or the chunk cannot be stored
		l.close()
		return
	}

	if p.Transfer.Done != l.repair.startTag {
		l.repair.notBefore = 0
	}

	batch.Has, p.Transfer.Start = batch.Has.With(repairMarker), p.Transfer.Start.With(repairMarker)
}

// repairedBy returns the value of Losses that a batch repairs, or 0. The batch must end a transfer that includes everything that
// may be lost.
func (p Repair) repairedBy(batch commit.Import) uint64 {
	if batch.Piece == nil || !batch.Piece.Last || !batch.Piece.Transfer.Start.Covers(p.Lost) {
		return 0
	}
	return p.Losses
}
