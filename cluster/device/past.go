package device

import (
	"errors"
	"slices"
)

// A cluster that is started from a copy of its directories keeps its id, and gives the dots that it has lost to other elements.
// So all that a silo sends has a mark, and so has all that a peer sends. The device keeps the marks, and a silo judges them before
// it exchanges anything with the device.

// Mark names one state of a cluster's ledger for good. A new era begins whenever the cluster may have gone back in time.
//
// Writes outside of blocks do not pass the ledger. So a mark with a Store names a state of that silo's variables, and its Era is
// a run of the silo.
type Mark struct {
	Era      uint64 `pb:"1"`
	Position uint64 `pb:"2"`
	Store    uint64 `pb:"3"`
}

func (m Mark) ofLedger() bool { return m.Store == 0 }

// Verdict is what a silo says of the marks of a device. The numbers travel. Silos of earlier releases say nothing.
type Verdict uint8

const (
	// Same: the cluster has all that they stand for.
	Same Verdict = iota + 1
	// WentBack: it has their cluster's id, and lacks some of that.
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
	at, oldest, room := -1, -1, maxStoreMarks
	if mark.ofLedger() {
		room = MaxMarks
	}
	for i, had := range p.Marks {
		if had.ofLedger() != mark.ofLedger() {
			continue
		}
		if room--; had.Era == mark.Era && had.Store == mark.Store {
			at = i
		}
		if oldest < 0 || had.ofLedger() && had.Position < p.Marks[oldest].Position {
			oldest = i
		}
	}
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

// Confirm drops the marks that are needless when a silo has said Same, and has sent a mark of the ledger. The newest of each store
// stays: the cluster may go back to before it later.
func (p *Past) Confirm() {
	all := slices.Clone(p.Marks)
	p.Marks = slices.DeleteFunc(p.Marks, func(m Mark) bool {
		return m.ofLedger() || slices.ContainsFunc(all, func(later Mark) bool { return later.Store == m.Store && later.Era > m.Era })
	})
}

// Past returns what the device says in its hello: a Past that is never empty. The answer is in the next Welcome.
func (m *Machine) Past() string {
	m.presented, m.startedOver = m.marked, false
	past := Past{Marks: m.meta.marks, Cluster: m.meta.cluster + m.meta.former}
	if len(past.Marks) == 0 {
		past.Marks = []Mark{{}}
	}
	return string(past.Append(nil))
}

var errStartedOver = errors.New("the device has started over while it connected")

// admit says why a silo is not the store's. Otherwise it takes the silo's verdict, and returns the silo's era.
func (m *Machine) admit(w Welcome, past Past) (era uint64, err error) {
	if m.startedOver && w.Past != "" {
		return 0, errStartedOver
	}
	wentBack := past.Verdict == WentBack || past.Verdict == 0 && m.meta.ahead && w.Cluster == m.meta.cluster
	first := m.meta.cluster == ""
	ahead := !first && (wentBack || m.meta.ahead && past.Verdict != Same)
	if wentBack && !m.meta.wentBack || ahead != m.meta.ahead {
		m.meta.wentBack, m.meta.ahead = m.meta.wentBack || wentBack, ahead
		m.storeMeta()
	}
	switch m.mismatch, m.metAs = nil, w.Principal; {
	case first:
		if past.Verdict == Same && len(m.meta.marks) > 0 {
			m.discardSpare()
		}
	case wentBack || w.Cluster != m.meta.cluster:
		m.mismatch = &Mismatch{What: "cluster", Stored: m.meta.cluster, Found: w.Cluster, Earlier: wentBack || past.Verdict == Restored}
	case w.Principal != m.meta.principal:
		m.mismatch = &Mismatch{What: "principal", Stored: m.meta.principal, Found: w.Principal}
	}
	switch {
	case m.mismatch != nil:
		return 0, m.mismatch
	case first:
		m.meta.marks, m.meta.former = nil, ""
	case past.Verdict == Same && m.presented == m.marked:
		own := Past{Marks: m.meta.marks}
		own.Confirm()
		m.meta.marks, m.meta.former = own.Marks, ""
	case past.Verdict == Same:
		m.askVerdict() // a peer has brought more since the hello
	}
	for _, mark := range past.Marks {
		m.note(mark)
		era = mark.Era
	}
	return era, nil
}

// askVerdict has the silo judge the marks before it takes another message. It ends the session unless all is well.
func (m *Machine) askVerdict() {
	m.send(Silo, Message{Past: &Past{Marks: slices.Clone(m.meta.marks), Cluster: m.meta.cluster}})
}

// note keeps a mark, and says whether it is news. It is stored in the same write as what it has come with, or earlier.
func (m *Machine) note(mark Mark) bool {
	own := Past{Marks: m.meta.marks}
	if m.config.faults.noMarks.On() || !own.Note(mark) {
		return false
	}
	m.meta.marks = own.Marks
	m.marked++
	m.storeMeta()
	return true
}

// takeMarks takes those of a message.
func (m *Machine) takeMarks(from PeerID, p *Past) {
	if p == nil {
		return
	}
	l, doubt := m.silo, false
	ofOtherEra := func(mark Mark) bool { return mark.ofLedger() && mark.Era != l.era }
	for _, mark := range p.Marks {
		if from == Silo && mark.Era == 0 {
			mark.Era = l.era
		}
		if m.note(mark) && from != Silo && l != nil {
			doubt = doubt || ofOtherEra(mark) || !mark.ofLedger() && slices.ContainsFunc(p.Marks, ofOtherEra)
		}
	}
	if doubt {
		m.askVerdict()
	}
}

// marksFor returns the marks that a peer has not been sent; nil for none.
func (m *Machine) marksFor(id PeerID) *Past {
	for _, p := range m.peers {
		if p.id == id && p.marked != m.marked {
			p.marked = m.marked
			return &Past{Marks: slices.Clone(m.meta.marks)}
		}
	}
	return nil
}
