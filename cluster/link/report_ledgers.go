package link

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ReportLedgers is what a silo says of several ledgers. It is zero in a cluster with one.
type ReportLedgers struct {
	Ledgers view.Ledgers
	// Replicas are those that the silo has.
	Replicas []ReportLedger
}

// ReportLedger is a ledger as one of its replicas sees it.
type ReportLedger struct {
	Number   int
	Leads    bool
	Term     uint64
	Applied  uint64
	Prepares int // that wait for their decisions
	Replicas []ReportReplica
}

// ReportReplica is a member of a ledger's group.
type ReportReplica struct {
	ID    view.SiloID
	Voter bool
	// Current says that it answers the leader and is up to date. Only the leader knows that.
	Current bool
}

func (r *ReportLedgers) append(b []byte, n protowire.Number) []byte {
	if r.Ledgers.Count == 0 {
		return b
	}
	all := appendUint(appendUint(nil, 1, uint64(r.Ledgers.Count)), 2, uint64(r.Ledgers.Replicas))
	for _, l := range r.Replicas {
		p := wire.AppendBool(appendUint(nil, 1, uint64(l.Number)), 2, l.Leads)
		p = appendUint(appendUint(appendUint(p, 3, l.Term), 4, l.Applied), 5, uint64(l.Prepares))
		for _, m := range l.Replicas {
			p = appendBytes(p, 6, wire.AppendBool(wire.AppendBool(appendText(nil, 1, string(m.ID)), 2, m.Voter), 3, m.Current))
		}
		all = appendBytes(all, 3, p)
	}
	return appendBytes(b, n, all)
}

func (r *ReportLedgers) decode(f wire.Field) (err error) {
	switch f.Number {
	case 1:
		if r.Ledgers.Count, err = countOf(f); r.Ledgers.Count > view.MaxLedgers {
			err = f.Errorf("more than %d ledgers", view.MaxLedgers)
		}
	case 2:
		r.Ledgers.Replicas, err = countOf(f)
	case 3:
		var l ReportLedger
		err = eachFieldOf(f, l.decode)
		r.Replicas = append(r.Replicas, l)
	}
	return err
}

func (l *ReportLedger) decode(f wire.Field) (err error) {
	switch f.Number {
	case 1:
		l.Number, err = countOf(f)
	case 2:
		l.Leads, err = f.Bool()
	case 3:
		l.Term, err = f.Uint()
	case 4:
		l.Applied, err = f.Uint()
	case 5:
		l.Prepares, err = countOf(f)
	case 6:
		var m ReportReplica
		err = eachFieldOf(f, m.decode)
		l.Replicas = append(l.Replicas, m)
	}
	return err
}

func (m *ReportReplica) decode(f wire.Field) (err error) {
	switch f.Number {
	case 1:
		var id string
		id, err = f.String()
		m.ID = view.SiloID(id)
	case 2:
		m.Voter, err = f.Bool()
	case 3:
		m.Current, err = f.Bool()
	}
	return err
}
