package device

import (
	"cmp"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The host puts Machine.Past into its hello, the first message to a silo. The silo answers with a Verdict in its Welcome, and
// Machine.Connect calls admit, which fails with a Mismatch if the store must not join. During a session, recordMarks collects the
// marks (see Mark) of each message. Marks from a peer may make the device ask for another check.
//
// The outcome is kept in meta. meta.ahead is set from the answer WentBack until the store starts over or a silo answers Same.
// During that time the device connects to no peer or friend. meta.wasRolledBack stays set permanently. meta.cluster is "" in a new
// store and after StartOver, and meta.formerCluster is then the cluster that the marks belong to.
//
// See doc.go for the terms that this file uses.

// history records the cluster and the principal of the store, and which states of that cluster the store has seen. It keeps the
// device away from a silo that lacks any of those states.
//
// A cluster that is started from an old copy of its directories keeps its id, and reuses its lost dots for other elements. So the
// id alone does not identify its state. All data from a silo or a peer therefore comes with a high-water mark (Mark). The device
// keeps the marks, and a silo checks them before it exchanges anything with the device.
type history struct {
	*env
	leftovers *leftoverList

	marksVersion  uint64    // counts the changes of meta.marks
	helloVersion  uint64    // marksVersion at the last hello
	startedOver   bool      // the store has started over since the last hello
	mismatch      *Mismatch // the mismatch with the last silo, if any
	lastPrincipal string    // the principal that the last silo has named
}

// Mark permanently identifies one state of a cluster's ledger. Era is the restore epoch: a new epoch begins whenever the cluster
// may have been rolled back.
//
// Writes outside of transactions bypass the ledger. So a mark with a Store, which here is the data directory of a silo and not
// the device's database, identifies a state of that silo's variables, and its Era is an incarnation of the silo.
type Mark struct {
	Era      uint64 `pb:"1"`
	Position uint64 `pb:"2"`
	Store    uint64 `pb:"3"`
}

func (m Mark) ofLedger() bool { return m.Store == 0 }

// Verdict is the result of a silo's check of a device's marks. The values are part of the protocol. Silos of earlier releases
// send none.
type Verdict uint8

const (
	// Same means that the cluster has all states that the marks identify.
	Same Verdict = iota + 1
	// WentBack means that the cluster has the same id, but lacks some of those states.
	WentBack
	// Restored means that the cluster was restored from a backup of the cluster that the marks belong to.
	Restored
	// Stranger means that it is a different cluster.
	Stranger
)

// MaxMarks limits the ledger marks that a device keeps, and maxStoreMarks limits the marks of silos' stores.
const MaxMarks, maxStoreMarks = 8, 16

// Past is what one side knows of the history of a cluster.
//
//pb:options append=*Append
type Past struct {
	// Marks has one mark per epoch. Within a session, a silo omits the epoch if it is the one in its Welcome.
	Marks   []Mark    `pb:"1,add=decodeMark"`
	Cluster string    `pb:"2"` // sent to a silo
	Verdict Verdict   `pb:"3"` // sent in a Welcome
	Can     Abilities `pb:"4"` // sent in a Welcome
}

// DecodePast is the inverse of [Past.Append]. On an error it also returns what it had decoded up to that point.
func DecodePast(b []byte) (p Past, err error) {
	err = consumePast(b, &p)
	return p, err
}

// Note adds a mark, and reports whether it contains new information. If the list is full, it replaces the ledger's earliest mark,
// or the store mark that has gone longest without advancing.
func (p *Past) Note(mark Mark) bool {
	if mark.Era == 0 {
		return false
	}

	index := -1
	oldest := -1
	free := maxStoreMarks
	if mark.ofLedger() {
		free = MaxMarks
	}

	for i, known := range p.Marks {
		if known.ofLedger() != mark.ofLedger() {
			continue
		}

		free--
		if known.Era == mark.Era && known.Store == mark.Store {
			index = i
		}
		if oldest < 0 || known.ofLedger() && known.Position < p.Marks[oldest].Position {
			oldest = i
		}
	}

	// The positions of marks from different stores or incarnations cannot be compared. All other positions can.
	ordered := index >= 0 || mark.ofLedger()
	if index < 0 && free <= 0 {
		index = oldest
	}

	if index >= 0 {
		if ordered && p.Marks[index].Position >= mark.Position {
			return false
		}
		p.Marks = slices.Delete(p.Marks, index, index+1)
	}

	p.Marks = append(p.Marks, mark)
	return true
}

// Confirm drops the marks that are redundant after a silo has answered Same and has sent a new ledger mark. The newest mark of
// each silo's store is kept, because the cluster may later be rolled back to a state before it.
func (p *Past) Confirm() {
	marks := slices.Clone(p.Marks)
	p.Marks = slices.DeleteFunc(p.Marks, func(m Mark) bool {
		return m.ofLedger() || slices.ContainsFunc(marks, func(later Mark) bool { return later.Store == m.Store && later.Era > m.Era })
	})
}

// Past returns the encoded Past for the device's hello, which is never empty. The answer is in the next Welcome.
func (m *Machine) Past() string { return m.history.encodePast() }

// encodePast implements [Machine.Past].
func (h *history) encodePast() string {
	h.helloVersion = h.marksVersion
	h.startedOver = false
	past := Past{Marks: h.meta.marks, Cluster: h.meta.cluster + h.meta.formerCluster}
	if len(past.Marks) == 0 {
		// An empty mark keeps the encoding from being empty.
		past.Marks = []Mark{{}}
	}

	return string(past.Append(nil))
}

var errStartedOver = errors.New("the device has started over while it connected")

// admit returns a *Mismatch if the silo belongs to another cluster, has been rolled back, or names another principal. Otherwise
// it updates the marks according to the result of the silo's check, and returns the silo's epoch.
func (h *history) admit(w Welcome, past Past) (epoch uint64, err error) {
	if h.startedOver && w.Past != "" {
		return 0, errStartedOver
	}

	// A silo of an earlier release does not check the marks. The last result for that cluster then remains valid.
	wasRolledBack := past.Verdict == WentBack || past.Verdict == 0 && h.meta.ahead && w.Cluster == h.meta.cluster
	first := h.meta.cluster == ""
	ahead := !first && (wasRolledBack || h.meta.ahead && past.Verdict != Same)
	if wasRolledBack && !h.meta.wasRolledBack || ahead != h.meta.ahead {
		h.meta.wasRolledBack, h.meta.ahead = h.meta.wasRolledBack || wasRolledBack, ahead
		h.meta.store()
	}

	h.mismatch = nil
	h.lastPrincipal = w.Principal

	switch {
	case first:
		// The store has started over, and the cluster turns out to have everything that the store had seen.
		if past.Verdict == Same && len(h.meta.marks) > 0 {
			h.leftovers.discardLastStartOver()
		}
	case wasRolledBack || w.Cluster != h.meta.cluster:
		h.mismatch = &Mismatch{What: "cluster", Stored: h.meta.cluster, Found: w.Cluster, Earlier: wasRolledBack || past.Verdict == Restored}
	case w.Principal != h.meta.principal:
		h.mismatch = &Mismatch{What: "principal", Stored: h.meta.principal, Found: w.Principal}
	}

	switch {
	case h.mismatch != nil:
		return 0, h.mismatch
	case first:
		h.meta.marks, h.meta.formerCluster = nil, ""
	case past.Verdict == Same && h.helloVersion == h.marksVersion:
		own := Past{Marks: h.meta.marks}
		own.Confirm()
		h.meta.marks, h.meta.formerCluster = own.Marks, ""
	case past.Verdict == Same:
		h.requestMarkCheck() // a peer has supplied more marks since the hello
	}

	for _, mark := range past.Marks {
		h.note(mark)
		epoch = mark.Era
	}

	return epoch, nil
}

// join records the cluster, the principal and the message size limit of a silo that was admitted.
func (h *history) join(w Welcome) {
	h.meta.cluster, h.meta.principal, h.meta.maxMessage = w.Cluster, w.Principal, w.MaxMessage
}

// startOver clears the mismatch, because the store has discarded everything that it had seen.
func (h *history) startOver() {
	h.meta.ahead, h.meta.pos, h.mismatch, h.startedOver = false, 0, nil, true
}

// leaveCluster lets the store join any cluster, as any principal. The next silo still checks the marks.
func (h *history) leaveCluster() {
	h.meta.formerCluster, h.meta.cluster, h.meta.principal = cmp.Or(h.meta.cluster, h.meta.formerCluster), "", ""
}

// enterCluster assigns the store to a cluster of which it has seen no state yet.
func (h *history) enterCluster(cluster string) { h.meta.cluster, h.meta.marks = cluster, nil }

// notePosition records a ledger position from the answer to a push. The caller stores it.
func (h *history) notePosition(position uint64) { h.meta.pos = max(h.meta.pos, position) }

// requestMarkCheck asks the silo to check the marks before it handles another message. The silo ends the session if the check
// fails.
func (h *history) requestMarkCheck() {
	h.out.send(Silo, Message{Past: &Past{Marks: slices.Clone(h.meta.marks), Cluster: h.meta.cluster}})
}

// note keeps a mark, and reports whether it contains new information. The mark is stored in the same write as the data that it
// came with, or earlier.
func (h *history) note(mark Mark) bool {
	own := Past{Marks: h.meta.marks}
	if h.config.faults.noMarks.On() || !own.Note(mark) {
		return false
	}

	h.meta.marks = own.Marks
	h.marksVersion++
	h.meta.store()

	return true
}

// recordMarks records the marks of a message. If a peer's marks belong to another epoch, it asks the silo to check them.
func (h *history) recordMarks(from PeerID, p *Past) {
	if p == nil {
		return
	}

	needsMarkCheck := false
	inOtherEpoch := func(mark Mark) bool { return mark.ofLedger() && mark.Era != h.silo.epoch }
	for _, mark := range p.Marks {
		if from == Silo && mark.Era == 0 {
			mark.Era = h.silo.epoch
		}
		if h.note(mark) && from != Silo && h.silo.online() {
			needsMarkCheck = needsMarkCheck || inOtherEpoch(mark) || !mark.ofLedger() && slices.ContainsFunc(p.Marks, inOtherEpoch)
		}
	}

	if needsMarkCheck {
		h.requestMarkCheck()
	}
}

// mayDiffer reports whether the dots of an actor may stand for other elements than they did before the store started over. A
// restored cluster has new replicas, whereas a cluster that was rolled back under its id has the same replicas.
func (h *history) mayDiffer(a crdt.Actor, otherCluster bool) bool {
	return !h.config.faults.sameDots.On() && (otherCluster && a == commit.Actor || h.meta.wasRolledBack && !a.OnDevice())
}
