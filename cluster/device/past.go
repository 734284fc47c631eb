package device

import (
	"cmp"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The host puts Machine.Past into its hello to a silo. The silo answers with a Verdict in its Welcome, and Machine.Connect
// calls admit, which fails with a Mismatch if the store must not join. During a session, takeMarks collects the marks of
// each message. Marks that a peer brings may make the device ask for another verdict.
//
// meta keeps the outcome. ahead is set from a verdict WentBack until the store starts over, or a silo says Same. Meanwhile
// the device meets no peer or friend. wentBack stays set for good. cluster is "" in a new store and after StartOver, and
// former is then the cluster that the marks are of.

// history knows the cluster and the principal of the store, and which states of that cluster the store has seen. It keeps
// the device away from a silo that lacks any of those states.
//
// A cluster that is started from an old copy of its directories keeps its id, and uses its lost dots again for other
// elements. So the id alone does not tell. All data from a silo or a peer therefore comes with a mark. The device keeps the
// marks, and a silo checks them before it exchanges anything with the device.
type history struct {
	*env
	leftovers *leftoverList

	marked      uint64    // counts the changes of meta.marks
	presented   uint64    // that count at the last hello
	startedOver bool      // since the last hello
	mismatch    *Mismatch // of the last silo
	metAs       string    // the principal that the last silo has named
}

// Mark names one state of a cluster's ledger for good. A new era begins whenever the cluster may have gone back in time.
//
// Writes outside of blocks do not pass the ledger. So a mark with a Store names a state of that silo's variables, and its Era is
// an incarnation of the silo.
type Mark struct {
	Era      uint64 `pb:"1"`
	Position uint64 `pb:"2"`
	Store    uint64 `pb:"3"`
}

func (m Mark) ofLedger() bool { return m.Store == 0 }

// Verdict is what a silo says of the marks of a device. The numbers travel. Silos of earlier releases say nothing.
type Verdict uint8

const (
	// Same: the cluster has all states that the marks name.
	Same Verdict = iota + 1
	// WentBack: the cluster has the same id, but lacks some of those states.
	WentBack
	// Restored: it was restored from a backup of their cluster.
	Restored
	// Stranger: it is another cluster.
	Stranger
)

// MaxMarks bounds the marks of the ledger that a device keeps, and maxStoreMarks those of stores.
const MaxMarks, maxStoreMarks = 8, 16

// Past is what one side knows of the history of a cluster.
//
//pb:options append=*Append
type Past struct {
	// Marks has one for each era. Within a session, a silo leaves out the era of its Welcome.
	Marks   []Mark    `pb:"1,add=decodeMark"`
	Cluster string    `pb:"2"` // to a silo
	Verdict Verdict   `pb:"3"` // in a Welcome
	Can     Abilities `pb:"4"` // likewise
}

// DecodePast is the inverse of [Past.Append]. With an error it returns what it has read before.
func DecodePast(b []byte) (p Past, err error) {
	err = takePast(b, &p)
	return p, err
}

// Note adds a mark, and says whether it is news. Without room, it replaces the ledger's earliest mark, or the mark of a store
// that has not moved for longest.
func (p *Past) Note(mark Mark) bool {
	if mark.Era == 0 {
		return false
	}

	at := -1
	oldest := -1
	room := maxStoreMarks
	if mark.ofLedger() {
		room = MaxMarks
	}

	for i, had := range p.Marks {
		if had.ofLedger() != mark.ofLedger() {
			continue
		}

		room--
		if had.Era == mark.Era && had.Store == mark.Store {
			at = i
		}
		if oldest < 0 || had.ofLedger() && had.Position < p.Marks[oldest].Position {
			oldest = i
		}
	}

	// The marks of different stores or incarnations have positions that cannot be compared. All others can.
	ordered := at >= 0 || mark.ofLedger()
	if at < 0 && room <= 0 {
		at = oldest
	}

	if at >= 0 {
		if ordered && p.Marks[at].Position >= mark.Position {
			return false
		}
		p.Marks = slices.Delete(p.Marks, at, at+1)
	}

	p.Marks = append(p.Marks, mark)
	return true
}

// Confirm drops the marks that are needless after a silo has said Same and has sent a new mark of the ledger. The newest
// mark of each silo's store stays, because the cluster may later go back to before it.
func (p *Past) Confirm() {
	all := slices.Clone(p.Marks)
	p.Marks = slices.DeleteFunc(p.Marks, func(m Mark) bool {
		return m.ofLedger() || slices.ContainsFunc(all, func(later Mark) bool { return later.Store == m.Store && later.Era > m.Era })
	})
}

// Past returns what the device says in its hello: a Past that is never empty. The answer is in the next Welcome.
func (m *Machine) Past() string { return m.history.present() }

// present is [Machine.Past].
func (h *history) present() string {
	h.presented = h.marked
	h.startedOver = false
	past := Past{Marks: h.meta.marks, Cluster: h.meta.cluster + h.meta.former}
	if len(past.Marks) == 0 {
		// An empty mark keeps the encoding from being empty.
		past.Marks = []Mark{{}}
	}

	return string(past.Append(nil))
}

var errStartedOver = errors.New("the device has started over while it connected")

// admit returns a *Mismatch if the silo is of another cluster, has gone back in time, or names another principal. Otherwise
// it updates the marks by the silo's verdict, and returns the silo's era.
func (h *history) admit(w Welcome, past Past) (era uint64, err error) {
	if h.startedOver && w.Past != "" {
		return 0, errStartedOver
	}

	// A silo of an earlier release gives no verdict. The last verdict on that cluster then stands.
	wentBack := past.Verdict == WentBack || past.Verdict == 0 && h.meta.ahead && w.Cluster == h.meta.cluster
	first := h.meta.cluster == ""
	ahead := !first && (wentBack || h.meta.ahead && past.Verdict != Same)
	if wentBack && !h.meta.wentBack || ahead != h.meta.ahead {
		h.meta.wentBack, h.meta.ahead = h.meta.wentBack || wentBack, ahead
		h.meta.store()
	}

	h.mismatch = nil
	h.metAs = w.Principal

	switch {
	case first:
		// The store has started over, and the cluster turns out to have all that it had seen.
		if past.Verdict == Same && len(h.meta.marks) > 0 {
			h.leftovers.discardLastStartOver()
		}
	case wentBack || w.Cluster != h.meta.cluster:
		h.mismatch = &Mismatch{What: "cluster", Stored: h.meta.cluster, Found: w.Cluster, Earlier: wentBack || past.Verdict == Restored}
	case w.Principal != h.meta.principal:
		h.mismatch = &Mismatch{What: "principal", Stored: h.meta.principal, Found: w.Principal}
	}

	switch {
	case h.mismatch != nil:
		return 0, h.mismatch
	case first:
		h.meta.marks, h.meta.former = nil, ""
	case past.Verdict == Same && h.presented == h.marked:
		own := Past{Marks: h.meta.marks}
		own.Confirm()
		h.meta.marks, h.meta.former = own.Marks, ""
	case past.Verdict == Same:
		h.askVerdict() // a peer has brought more since the hello
	}

	for _, mark := range past.Marks {
		h.note(mark)
		era = mark.Era
	}

	return era, nil
}

// join takes the cluster, the principal and the limit of a silo that was admitted.
func (h *history) join(w Welcome) {
	h.meta.cluster, h.meta.principal, h.meta.maxMessage = w.Cluster, w.Principal, w.MaxMessage
}

// startOver ends the mismatch, because the store has given up all that it had seen.
func (h *history) startOver() {
	h.meta.ahead, h.meta.pos, h.mismatch, h.startedOver = false, 0, nil, true
}

// leaveCluster lets the store join any cluster, as any principal. The next silo still judges the marks.
func (h *history) leaveCluster() {
	h.meta.former, h.meta.cluster, h.meta.principal = cmp.Or(h.meta.cluster, h.meta.former), "", ""
}

// enterCluster gives the store to a cluster of which it has seen nothing.
func (h *history) enterCluster(cluster string) { h.meta.cluster, h.meta.marks = cluster, nil }

// notePosition notes a position of the ledger that the answer to a hand-in has named. The caller stores it.
func (h *history) notePosition(position uint64) { h.meta.pos = max(h.meta.pos, position) }

// askVerdict has the silo check the marks before it takes another message. The silo ends the session unless all is well.
func (h *history) askVerdict() {
	h.out.send(Silo, Message{Past: &Past{Marks: slices.Clone(h.meta.marks), Cluster: h.meta.cluster}})
}

// note keeps a mark, and says whether it is news. It is stored in the same write as what it has come with, or earlier.
func (h *history) note(mark Mark) bool {
	own := Past{Marks: h.meta.marks}
	if h.config.faults.noMarks.On() || !own.Note(mark) {
		return false
	}

	h.meta.marks = own.Marks
	h.marked++
	h.meta.store()

	return true
}

// takeMarks takes the marks of a message. It has the silo judge those of a peer that are of another era.
func (h *history) takeMarks(from PeerID, p *Past) {
	if p == nil {
		return
	}

	doubt := false
	ofOtherEra := func(mark Mark) bool { return mark.ofLedger() && mark.Era != h.silo.era }
	for _, mark := range p.Marks {
		if from == Silo && mark.Era == 0 {
			mark.Era = h.silo.era
		}
		if h.note(mark) && from != Silo && h.silo.online() {
			doubt = doubt || ofOtherEra(mark) || !mark.ofLedger() && slices.ContainsFunc(p.Marks, ofOtherEra)
		}
	}

	if doubt {
		h.askVerdict()
	}
}

// mayDiffer says whether the dots of an actor may mean other elements than before the store has started over. A restored cluster
// has new replicas, and one that went back has the same.
func (h *history) mayDiffer(a crdt.Actor, otherCluster bool) bool {
	return !h.config.faults.sameDots.On() && (otherCluster && a == commit.Actor || h.meta.wentBack && !a.OnDevice())
}
