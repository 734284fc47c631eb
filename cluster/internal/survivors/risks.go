package survivors

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// A survivor is the data directory of a stopped silo, from which a cluster that has lost its quorum is recovered. The lost silos
// are all the others.

// LastContact returns the last time at which a survivor is known to have had contact with a leader, or zero.
func (r *Report) LastContact() (last time.Time) {
	for _, survivor := range r.Survivors {
		if survivor.LastContact.After(last) {
			last = survivor.LastContact
		}
	}

	return last
}

// LostNames returns the address of each lost silo, or its id if the address is unknown.
func (r *Report) LostNames() (names []string) {
	for _, silo := range r.Lost {
		names = append(names, cmp.Or(silo.Addr, silo.Store))
	}

	return names
}

// Risks tells an administrator what a recovery from these survivors may lose or change.
func (r *Report) Risks() []string {
	var risks []string
	add := func(format string, args ...any) { risks = append(risks, fmt.Sprintf(format, args...)) }
	lost := strings.Join(r.LostNames(), ", ")

	for _, number := range r.MissingLedgers {
		add("No survivor has a usable replica of ledger %d. All its states are lost, and with them parts of transactions.", number)
	}

	for _, survivor := range r.Survivors {
		if survivor.Removed {
			add("The silo of %s had been removed from the cluster. Its data may be old, and it may have handed its variables over.", survivor.Dir)
		}
	}

	if len(r.Lost) > 0 {
		contact := "at an unknown time"
		if last := r.LastContact(); !last.IsZero() {
			contact = "at " + last.Format(time.RFC3339)
		}

		add("Transactions that reached only %s are lost, even if they were acknowledged. The survivors last heard from a leader %s.", lost, contact)
		add("Writes to variables that reached only those silos are lost. So is each variable whose replicas were all there, "+
			"which requires a replica count of at most %d (the default is %d).", len(r.Lost), view.DefaultReplicas)
		add("The rights to bounded counters are withheld until you run siloctl return-rights for each of those silos. " +
			"Amounts that they consumed without the survivors' knowledge can then be consumed again.")
	}

	add("A log does not record which entries were committed, so all take effect. " +
		"The last may be transactions whose callers got no answer, or learned from a later leader that they had aborted.")

	if r.Ledgers > 1 {
		add("If one ledger lacks its part of a transaction, the others go back to before that transaction. The silo logs how far.")
	}
	if slices.ContainsFunc(r.Survivors, func(s Survivor) bool { return s.Streams }) {
		add("The events and states in the embedded NATS servers are not recovered. Only a backup has them.")
	}

	return risks
}
