package commit

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file replicates global variables between regions. Everything except WatchRegion runs while ledger 0 applies an entry. For
// outgoing changes, logTransaction appends the global deltas of each local transaction to the region's log (regions_log.go). For
// incoming changes, applyImport checks the sender and its history, and then logs and joins each entry that is the next of its
// origin (a region between two restores). The link that carries Imports is in cluster/internal/region.

// HistoryKey is the key of the record that holds the epochs of ledger 0. Its value changes, which begins a new epoch, whenever the
// ledger may have been rolled back.
var HistoryKey = StateKey{Grain: wire.NewID("martinelli.history", ""), State: wire.PlaceState}

// regions is the part of ledger 0 that handles global variables. It logs the changes that transactions make to them, and applies
// the entries that other regions have logged. Its other methods are in the files whose names begin with regions_.
type regions struct {
	Region
	rows    Rows
	changed bool // whether the entry that is being applied may have changed Region

	config    *Config
	records   systemRecords
	progress  *progress
	variables *variables
	deleted   deletedVariables
	eraser    *eraser
}

// epoch returns the id of the ledger's current epoch.
func (r *regions) epoch() uint64 { return max(1, xxh3.Hash(r.records.get(HistoryKey))) }

// closedAt implements variableHooks.closedAt. It returns 0 if the variable accepts operations, and otherwise the ledger position
// at which it was deleted. It returns math.MaxUint64 for a global variable while [Region.Serves] is false, or if its family is
// dropped.
func (r *regions) closedAt(variable wire.ID) uint64 {
	if kind := variable.Kind(); r.IsGlobal(kind) && (!r.Serves() || r.IsDropped(kind)) {
		return math.MaxUint64
	}
	return r.deleted.at(variable)
}

// actorOf implements variableHooks.actorOf.
func (r *regions) actorOf(variable wire.ID) crdt.Actor {
	if r.IsGlobal(variable.Kind()) {
		return r.ID.Origin()
	}
	return Actor
}

// logTransaction implements variableHooks.onGlobal.
func (r *regions) logTransaction(changes []GlobalChange) {
	r.logOwn(GlobalEntry{Changes: changes})
	r.trim(2 * (1 + len(changes))) // removes more than it adds, but too little to delay the transaction
}

// logOwn appends the next entry of this region's origin, and returns its id.
func (r *regions) logOwn(e GlobalEntry) Serial {
	own := r.origin(r.ID.Origin())
	e.Serial = Serial{own.ID, own.Number + 1, r.epoch()}
	r.log(own, e)
	return e.Serial
}

// apply applies a region command. Every command except SetRegion also trims a bounded part of the region's log.
func (r *regions) apply(c Command) Result {
	r.changed = true
	if c, ok := c.(SetRegion); ok {
		return r.set(c)
	}
	if !r.Founded {
		return invalid("the cluster is no region")
	}
	defer r.trim(trimBatchSize)

	switch c := c.(type) {
	case SetOther:
		return r.setOther(c)
	case Import:
		return r.applyImport(c).result()
	case Republish:
		return r.republish(c)
	case Tidy: // one step of maintenance: process a stored chunk of a state transfer, and remove some deleted data from the log
		defer r.scrubNextBatch()
		return r.processStagedChunk().result()
	case Purge: // c.Done lists the erasures for which this region has replaced its files, which held the deleted data
		if !r.Has().Covers(c.Done) {
			return invalid("an erasure that was not applied cannot have been carried out")
		}
		if len(c.Done) > 0 && r.Scrubbing() {
			return invalid("the region's log still has deleted data. Try again in a moment")
		}

		r.Purged = r.Purged.With(c.Done...)
		if c.Ask { // request that all regions replace their files
			r.logOwn(GlobalEntry{Erases: true})
		}
	}

	return Result{Code: Done}
}

// republish applies a Republish. It is refused while the states of a transfer are being joined, because its deltas may include
// some of those, which the region's version vector does not count yet.
func (r *regions) republish(c Republish) Result {
	if !r.Serves() {
		return invalid("the region is merging the states of another region. Try again in a moment")
	}

	changes, refusal := r.checkChanges(c.Changes)
	if refusal != nil {
		return invalid(refusal.Text)
	}

	changes = slices.DeleteFunc(changes, GlobalChange.IsDeletion)
	if len(changes) > 0 {
		r.logOwn(GlobalEntry{Changes: changes})
		r.join(changes)
	}

	return Result{Code: Done}
}

func (r *regions) set(c SetRegion) Result {
	if reason := r.checkSettings(c); reason != "" {
		return invalid(reason)
	}

	if c.Cluster != r.ID.Cluster {
		r.bootstrap(c)
	}
	if c.Name != "" {
		r.ID.Name = c.Name
	}
	if c.LogLimit != 0 {
		r.LogLimit = c.LogLimit
	}

	r.Families = sortedUnion(r.Families, c.Families)
	r.drop(c.Drop)

	for _, name := range c.Others {
		if r.Other(name) == nil {
			r.Others = append(r.Others, LinkedRegion{ID: RegionID{Name: name}})
		}
	}

	return Result{Code: Done}
}

func sortedUnion(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// checkSettings returns why a SetRegion is refused, or "" if it is valid.
func (r *regions) checkSettings(c SetRegion) string {
	isNewCluster := c.Cluster != r.ID.Cluster
	others := len(r.Others)
	for _, name := range c.Others {
		if name == "" || name == c.Name || c.Name == "" || len(name) > MaxRegionName {
			return fmt.Sprintf("each linked region needs a name of its own, of at most %d bytes", MaxRegionName)
		}

		if r.Other(name) == nil {
			others++
		}
	}

	switch {
	case c.Cluster == "" || r.config.Number != 0:
		return "only ledger 0 of a cluster with an id can be a region"
	case c.Name != "" && r.ID.Name != "" && c.Name != r.ID.Name:
		return fmt.Sprintf("the cluster is region %q, and cannot become region %q. Keep the name, or found a new cluster", r.ID.Name, c.Name)
	case (isNewCluster || !r.Founded) && r.origin(RegionID{Cluster: c.Cluster}.Origin()) != nil:
		return "a restored region needs a new cluster id"
	case isNewCluster && len(r.Origins) >= MaxOrigins:
		return tooManyOriginsError().Text
	case len(sortedUnion(r.Families, c.Drop)) > len(r.Families):
		return fmt.Sprintf("the region has no global variable for one of %q. Drop it in a region that has had it", c.Drop)
	case others > MaxOthers:
		return fmt.Sprintf("a region can know %d others, with those that are removed. Use the name of a removed one", MaxOthers)
	}

	added := slices.DeleteFunc(slices.Clone(c.Families), r.IsGlobal)
	if len(added) == 0 {
		return ""
	}

	// A kind for which the ledger has a writer state has been changed as a local variable, and no other region would receive
	// those changes.
	if used := r.variables.withWriterState(func(kind string) bool { return slices.Contains(added, kind) }); len(used) > 0 {
		return fmt.Sprintf("variable %q has data of this cluster alone, and cannot become global. Declare a new variable", used[0].Kind())
	}

	return ""
}

func tooManyOriginsError() *LinkError {
	return LinkInvalid.Errorf("the regions have been founded or restored %d times, which is the limit. Export the data into new regions", MaxOrigins)
}

// bootstrap begins a new origin, which is a new actor. It drops the writer states of the global variables, which are the old
// actor's private data for creating deltas. In exported names and stored texts, to found a region is to bootstrap it.
func (r *regions) bootstrap(c SetRegion) {
	if r.ID.Founder == "" {
		r.ID.Founder, r.LogLimit = c.Cluster, DefaultLogLimit
	}

	r.ID.Cluster, r.ID.Since, r.Founded = c.Cluster, max(c.Now, r.ID.Since+1), true
	r.Origins = append(r.Origins, Origin{ID: r.ID.Origin()})

	for _, variable := range r.variables.withWriterState(r.IsGlobal) {
		r.variables.forgetWriterState(variable)
	}

	r.progress.raiseFormat(RegionFormat)
}

func (r *regions) setOther(c SetOther) Result {
	other := r.Other(c.Name)
	if other == nil {
		return invalid(fmt.Sprintf("region %q does not know a region %q", r.ID.Name, c.Name))
	}

	if other.Removed != c.Removed {
		*other = LinkedRegion{ID: RegionID{Name: c.Name}, Removed: c.Removed}
	}
	if c.Removed && r.Stage.Sender == c.Name && !r.Stage.Whole {
		r.Stage.discard()
	}

	return Result{Code: Done}
}

// applyImport applies an Import. It records which entries the sender has and which families it has dropped, even if it then
// refuses the entries. c.After covers the entries that the sender has omitted. The ledger must have all of them, or it would
// apply an entry before its causal predecessors.
func (r *regions) applyImport(c Import) *LinkError {
	if err := r.admit(c.From); err != nil {
		return err
	}
	if err := r.checkHistory(slices.Concat(c.Has, c.After)); err != nil {
		return err
	}

	*r.Other(c.From.Name) = LinkedRegion{ID: c.From, Has: c.Has, Purged: c.Purged}
	r.drop(c.Dropped)
	if c.Piece != nil { // a chunk of a state transfer, which stage stores until all chunks have arrived
		return r.stage(c.From.Name, c.After, c.Piece)
	}
	if !r.Has().Covers(c.After) {
		return lostMessageError()
	}

	for _, e := range c.Entries {
		if err := r.applyEntry(e); err != nil {
			return err
		}
	}

	r.discardObsoleteStage()
	return nil
}

func lostMessageError() *LinkError {
	return LinkGap.Errorf("a message from the other region was lost, and is asked for again")
}

// checkHistory returns an error if another region's vector proves that some region was rolled back. In addition to
// [Region.Contradicts], it refuses a vector with more of this region's entries than the ledger has. That test is valid only while
// an entry is being applied, because any other reader may be lagging.
func (r *regions) checkHistory(v Vector) *LinkError {
	own := r.origin(r.ID.Origin())
	if slices.ContainsFunc(v, func(s Serial) bool { return s.Origin == own.ID && s.Number > own.Number }) {
		return r.rollbackError(own.ID)
	}
	return r.Contradicts(v)
}

// applyEntry applies an entry of another origin, unless the ledger already has it. It also logs the entry, to forward it to other
// regions.
func (r *regions) applyEntry(e GlobalEntry) *LinkError {
	if err := r.checkHistory(Vector{e.Serial}); err != nil {
		return err
	}

	o, err := r.addOrigin(e.Origin)
	switch {
	case err != nil || e.Number <= o.Number:
		return err
	case e.Number > o.Number+1:
		return lostMessageError()
	}

	e.Changes, err = r.checkChanges(e.Changes)
	if err != nil {
		return err
	}

	r.log(o, e)
	r.join(e.Changes)
	return nil
}

// addOrigin returns the origin with the given id, and adds it if it is new. The pointer is valid until the next call.
func (r *regions) addOrigin(id crdt.Actor) (*Origin, *LinkError) {
	switch o := r.origin(id); {
	case o != nil:
		return o, nil
	case id == stageOrigin: // zero, which is reserved for the stored chunks of a state transfer
		return nil, LinkInvalid.Errorf("an entry has no origin")
	case len(r.Origins) >= MaxOrigins:
		return nil, tooManyOriginsError()
	}

	r.Origins = append(r.Origins, Origin{ID: id})
	return &r.Origins[len(r.Origins)-1], nil
}

// checkChanges checks whether the ledger can accept changes. It does not depend on the build, so all replicas agree. It returns
// the changes without those of dropped families, and with a deletion in place of each delta of a variable that is deleted in this
// region.
func (r *regions) checkChanges(changes []GlobalChange) ([]GlobalChange, *LinkError) {
	if sizeOfChanges(changes) > MaxGlobalBytes {
		return nil, LinkInvalid.Errorf("an entry has more than %d bytes", MaxGlobalBytes)
	}

	changes = slices.DeleteFunc(changes, func(c GlobalChange) bool { return r.IsDropped(c.Variable.Kind()) })
	for i, c := range changes {
		switch {
		case !r.IsGlobal(c.Variable.Kind()):
			return nil, LinkLacks.Errorf("region %q has no global variable %.100q. Give all its silos a build that has it, or drop the variable",
				r.ID.Name, c.Variable.Kind())
		case c.IsDeletion() != (len(c.Delta) == 0):
			return nil, LinkInvalid.Errorf("a change of %.100q must be either a delta or a deletion", c.Variable.Kind())
		case !c.IsDeletion() && r.deleted.at(c.Variable) != 0:
			changes[i] = DeletionOf(c.Variable)
		}
	}

	return changes, nil
}

// join applies changes from other regions in the same way as those of a local transaction: first the deltas, then the deletions.
// Deletions that are new to this region are logged as an entry of this region.
func (r *regions) join(changes []GlobalChange) {
	for _, c := range changes {
		if c.IsDeletion() {
			continue
		}
		if r.config.CanJoin != nil && r.progress.haltOn(r.config.CanJoin(c.Variable, c.Delta)) {
			return
		}

		r.variables.publish(Delta{Pos: r.progress.pos, Variable: c.Variable, Bytes: bytes.Clone(c.Delta)})
	}

	var newDeletions []GlobalChange
	for _, c := range changes {
		if !c.IsDeletion() {
			continue
		}

		// A deletion has only the tag, a hash of the variable's id. The ledger knows the variable's key if it has ever logged a
		// delta of it.
		switch name, hasName := r.nameOf(c.Deletes); {
		case name.isDeleted():
			continue
		case hasName:
			r.eraser.deleteVariable(name.variable)
		default: // the key is unknown, so the variable is deleted by its tag
			r.eraser.deleteUnnamed(c.Variable.Kind(), c.Deletes)
		}

		newDeletions = append(newDeletions, c)
	}

	r.logDeletions(newDeletions)
}

// erase applies an Erase, and notifies the other regions if it deletes a global variable.
func (r *regions) erase(c Erase) Result {
	if !c.Variable || !r.IsGlobal(c.Grain.Kind()) {
		return r.eraser.apply(c)
	}
	if !r.Founded {
		return invalid("the restored cluster is no region yet")
	}

	if name, _ := r.nameOf(TagOf(c.Grain)); !name.isDeleted() {
		r.logDeletions([]GlobalChange{DeletionOf(c.Grain)})
	}

	return r.eraser.apply(c)
}

// logDeletions removes the keys and deltas of deleted variables from the log, and logs the deletions as an entry of this region.
// Each region does this when it first learns of a deletion, because it may have received the deletion in place of a delta, in an
// entry that the other regions already have with the delta.
func (r *regions) logDeletions(deletions []GlobalChange) {
	if len(deletions) == 0 {
		return
	}

	serial := r.logOwn(GlobalEntry{Changes: deletions})
	for _, c := range deletions {
		r.scrub(c, serial)
	}
}

// WatchRegion registers f to be called after each entry that may have changed the [Region], and after a restore, until cancel is
// called. f must not block or call the ledger.
func (l *Ledger) WatchRegion(f func()) (cancel func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.regionWatchers = append(l.regionWatchers, &f)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.regionWatchers = slices.DeleteFunc(l.regionWatchers, func(g *func()) bool { return g == &f })
	}
}

func (l *Ledger) notifyRegionWatchers() {
	l.regions.changed = false
	for _, f := range l.regionWatchers {
		(*f)()
	}
}
