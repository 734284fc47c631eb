package check

import (
	"go/types"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file handles //grain:place, which specifies on which silos the grains of an implementation are activated. Usually a hash of
// a grain's key determines its slot. With "local" and "least-loaded", the first call to the grain chooses the slot instead. The
// checker reads the directive. The lockFileUpdater records in the lock file which of these two strategies a kind uses.

// maxLabelBytes is the maximum length of the label in //grain:place. It is limited because silos advertise the labels that they
// lack to each other.
const maxLabelBytes = 100

// readPlacement reads on which silos the grains of an implementation may be activated.
func (c *checker) readPlacement(t *types.TypeName, m *Impl) {
	directive := c.directives.withArgument(t.Pos(), "place")
	if directive == nil {
		return
	}

	switch strategy, value, _ := strings.Cut(directive.arg, "="); {
	case m.Workers > 0:
		c.report(directive.pos, "%s is a //grain:worker, which runs on the silo that calls it: remove that or //grain:place", m.Name)
	case directive.arg == "local":
		m.PreferLocal = true
	case directive.arg == "ledger":
		m.WithLedger = true
	case directive.arg == "least-loaded":
		m.LeastLoadedOf = 2
	case strategy == "least-loaded":
		n, err := strconv.Atoi(value)
		if err != nil || n < 2 || n > maxComparedSilos {
			c.report(directive.pos, "//grain:place %s: it says how many silos are compared, from 2 to %d: //grain:place least-loaded=3",
				directive.arg, maxComparedSilos)
		}
		m.LeastLoadedOf = n
	case strategy == "label":
		c.readLabel(directive, value, m)
	default:
		c.report(directive.pos,
			"//grain:place %s is not known: write ledger, local, least-loaded, or a label of silo.Config.Labels: label=gpu, or label=zone=eu", directive.arg)
	}
}

// maxComparedSilos bounds how many silos a first call asks for their load.
const maxComparedSilos = 16

func (c *checker) readLabel(directive *directive, label string, m *Impl) {
	switch name, value, hasValue := strings.Cut(label, "="); {
	case name == "" || hasValue && value == "" || strings.ContainsAny(label, " \t"):
		c.report(directive.pos,
			"//grain:place %s: the label is a name, or a name and a value, without spaces: //grain:place label=gpu, or label=zone=eu", directive.arg)
	case len(label) > maxLabelBytes:
		c.report(directive.pos, "//grain:place: a label of %d bytes: %d at most", len(label), maxLabelBytes)
	default:
		m.Label = label
	}
}

// lockPlacement rejects a change between slots that a hash determines and slots that the first call chooses. Silos of the two
// builds would each activate the same grain. It must be called before Model.Number has added the kind's other sections to the
// lock file: see wasPlaced.
func (n *lockFileUpdater) lockPlacement(i *Impl) {
	title := "place " + i.ClusterKind

	// Only a kind whose first call chooses the slot has the section. The other arguments of //grain:place, label=… and ledger, are
	// not recorded.
	isChosen, wasChosen := i.PreferLocal || i.LeastLoadedOf > 0, n.f.Has(title)
	if (wasChosen || n.wasPlaced(i)) && isChosen != wasChosen {
		descriptions := map[bool]string{false: "by a hash", true: "by their first call"}
		n.addError(load.BreaksBuilds, i.Pos, "grains of %s were placed %s and are now placed %s, "+
			"so two builds would look for a grain on different silos: keep //grain:place as it was, "+
			"and declare another interface for the new placement (or, if no cluster has had these grains, delete their sections in %s)",
			i.Kind, descriptions[wasChosen], descriptions[isChosen], lock.Name)
	}

	if isChosen {
		n.assignNumbers(n.f.Section(title), "placement ", []entrySpec{{pos: i.Pos, name: "slot", shape: "chosen", fix: "restore it"}})
	}
}

// wasPlaced reports whether the lock file has the states or the interface of the grains, so that an earlier build has placed
// them.
func (n *lockFileUpdater) wasPlaced(i *Impl) bool {
	return n.f.Has("state "+i.ClusterKind) || i.Local != nil && n.f.Has("interface "+i.Local.Name)
}
