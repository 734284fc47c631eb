package friend

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Silo is what a Notary needs for one request. Its methods may wait. An error that is a Refusal is final.
type Silo interface {
	Now() int64
	// CatchUp waits until Receipts has all that was committed before the call.
	CatchUp() error
	// Receipts is that of the silo's commit.Ledger, and Lineage that of one of its positions.
	Receipts(commit.Tag) (all []commit.Owned, position uint64)
	Lineage(position uint64) grant.Lineage

	// Rights says whether the device may share a scope, and write it.
	Rights(grant.Scope) (write bool, err error)
	// State returns a variable that the device may read, as of a position or later, and its marks.
	State(id wire.ID, position uint64) (state, past []byte, err error)

	// Vet says why a parcel must not be looked at further: it is too heavy, or its author has seen what the cluster has lost.
	Vet(*Opened) error
	// Renamed gives other names to the dots that an operation has observed.
	Renamed(id wire.ID, op []byte, by crdt.Renaming) ([]byte, error)
	// Apply authorizes changes of one device as their author's, and hands in those that are allowed. It has the ledger count no
	// refusal: the author may have made a change before them that allows them, and is to hear the verdict itself. It returns why
	// sequences have stopped. Receipts shows the rest afterwards.
	Apply(author string, changes []commit.Change) (stopped map[commit.Sequence]error, err error)
}

// Refusal is an error that trying again does not mend.
type Refusal struct{ Why error }

func (r Refusal) Error() string { return r.Why.Error() }

func failed(err error) Result {
	r := Result{Outcome: Later, Reason: err.Error()}
	if r.Reason = r.Reason[:min(len(r.Reason), commit.MaxReason)]; errors.As(err, new(Refusal)) {
		r.Outcome = Never
	}
	return r
}

// Notary answers one request of a device.
type Notary struct {
	Silo      Silo
	Authority grant.Signer
	// Bulletin is the newest. It was read before Silo is asked for any right, so a revocation that comes meanwhile ends the grant.
	Bulletin  grant.Bulletin
	Principal string
	GrantTime time.Duration
	Faults    Faults

	began int64
}

// requestTime is for how long a request begins further parts.
const requestTime = int64(2 * time.Second)

func (n *Notary) late() bool { return n.Silo.Now()-n.began > requestTime }

// Answer returns the answer. The silo has caught up just before.
func (n *Notary) Answer(r Request) (a Answer, err error) {
	switch n.began = n.Silo.Now(); {
	case len(r.Parcels) > 0:
		a.Results = n.deliver(r.Parcels)
	case len(r.Wants) > 0:
		a.Results, err = n.state(r.Wants)
	default:
		a = n.issue(r.Key, r.Scopes)
	}
	return a, err
}

func (n *Notary) issue(key []byte, scopes []grant.Scope) Answer {
	a := Answer{Authority: n.Authority.Public, Bulletin: n.Authority.Seal(grant.OfBulletin, n.Bulletin.Append(nil))}
	if len(key) == 0 {
		return a
	}
	c := grant.Certificate{Principal: n.Principal, Key: key, Serial: n.Bulletin.Serial, Until: n.began + int64(n.GrantTime)}
	a.Certificate, a.Results = n.Authority.Seal(grant.OfCertificate, c.Append(nil)), make([]Result, len(scopes))
	for i, scope := range scopes {
		if write, err := n.Silo.Rights(scope); err != nil {
			a.Results[i] = failed(err)
		} else {
			g := grant.Grant{Principal: c.Principal, Scope: scope, Write: write, Serial: c.Serial, Until: c.Until}
			a.Results[i] = Result{Outcome: Done, Signed: n.Authority.Seal(grant.OfGrant, g.Append(nil))}
		}
		if n.late() {
			break
		}
	}
	return a
}

// stateTries is how often a variable is read while hand-ins keep changing it.
const stateTries = 3

// state makes statements. A replica may be ahead of the receipts. If these are still the same when the silo has caught up again,
// it was not. A variable that never rests gets a statement all the same, which may contain more than it says.
func (n *Notary) state(wants []Want) ([]Result, error) {
	results, counts := make([]Result, len(wants)), make([]uint64, len(wants))
	for range stateTries {
		var read []int
		size := 0
		for i, w := range wants {
			if results[i].Outcome == Again && size < BatchBytes && (i == 0 || !n.late()) {
				results[i], counts[i] = n.stateOne(w)
				read = append(read, i)
			}
			size += len(results[i].Signed) + len(results[i].State)
		}
		if len(read) == 0 {
			break
		}
		if err := n.Silo.CatchUp(); err != nil {
			return nil, err
		}
		for _, i := range read {
			if all, _ := n.Silo.Receipts(commit.TagOf(wants[i].Variable)); results[i].Outcome == Done && counted(all) != counts[i] {
				results[i].Outcome = Again
			}
		}
	}
	return results, nil
}

// counted changes whenever one of some receipts does.
func counted(all []commit.Owned) (sum uint64) {
	for _, r := range all {
		sum += r.Count * (uint64(r.Opening) | 1)
	}
	return sum
}

// TooLarge is why a variable of so many bytes has no statement.
func TooLarge(size int) error {
	return Refusal{fmt.Errorf("it takes %d bytes, and a shared variable may take %d. Split it over the keys of a family", size, MaxState)}
}

func (n *Notary) stateOne(w Want) (Result, uint64) {
	all, position := n.Silo.Receipts(commit.TagOf(w.Variable))
	state, past, err := n.Silo.State(w.Variable, position)
	if err != nil {
		return failed(err), 0
	}
	sum := n.Authority.Hash(state)
	s := Statement{Variable: w.Variable, Lineage: n.Silo.Lineage(position), At: n.Silo.Now(), Hash: sum[:], Past: past}
	for _, r := range all {
		if r.Variable != w.Variable || !r.Shared {
			continue
		}
		r.Refusals = slices.Clone(r.Refusals)
		for i := range r.Refusals {
			r.Refusals[i].Reason = "" // a hook has written it for the author
		}
		s.Receipts = append(s.Receipts, Receipt{Alias(n.Authority.Scheme, r.Owner, r.Opening), r.Receipt})
	}
	slices.SortFunc(s.Receipts, func(a, b Receipt) int { return cmp.Compare(a.Alias, b.Alias) })
	body := s.Append(nil)
	if size := len(body) + len(state); size > MaxState {
		return failed(TooLarge(size)), 0
	}
	if bytes.Equal(w.Hash, s.Hash) {
		state = nil
	}
	return Result{Outcome: Done, Signed: n.Authority.Seal(grant.OfStatement, body), State: state}, counted(all)
}
