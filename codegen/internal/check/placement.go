package check

import (
	"go/types"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file handles //grain:place, which says on which silos the grains of an implementation are activated. Usually a hash
// of its key gives a grain its slot. With "local" and "least-loaded", the first call chooses the slot instead. The checker
// reads the directive. The numberer locks which of these two ways a kind uses.

// maxLabel is how long the label of //grain:place may be, in bytes. Silos tell each other which they lack.
const maxLabel = 100

// place reads on which silos the grains of an implementation may be.
func (c *checker) place(t *types.TypeName, m *Impl) {
	one := c.directives.argument(t.Pos(), "place")
	if one == nil {
		return
	}

	switch how, with, _ := strings.Cut(one.arg, "="); {
	case m.Workers > 0:
		c.report(one.pos, "%s is a //grain:worker, which runs on the silo that calls it: remove that or //grain:place", m.Name)
	case one.arg == "local":
		m.PreferLocal = true
	case one.arg == "ledger":
		m.WithLedger = true
	case one.arg == "least-loaded":
		m.LeastLoadedOf = 2
	case how == "least-loaded":
		n, err := strconv.Atoi(with)
		if err != nil || n < 2 || n > maxCompared {
			c.report(one.pos, "//grain:place %s: it says how many silos are compared, from 2 to %d: //grain:place least-loaded=3", one.arg, maxCompared)
		}
		m.LeastLoadedOf = n
	case how == "label":
		c.label(one, with, m)
	default:
		c.report(one.pos,
			"//grain:place %s is not known: write ledger, local, least-loaded, or a label of silo.Config.Labels: label=gpu, or label=zone=eu", one.arg)
	}
}

// maxCompared bounds how many silos a first call asks for their load.
const maxCompared = 16

func (c *checker) label(one *directive, label string, m *Impl) {
	switch name, value, exact := strings.Cut(label, "="); {
	case name == "" || exact && value == "" || strings.ContainsAny(label, " \t"):
		c.report(one.pos, "//grain:place %s: the label is a name, or a name and a value, without spaces: //grain:place label=gpu, or label=zone=eu", one.arg)
	case len(label) > maxLabel:
		c.report(one.pos, "//grain:place: a label of %d bytes: %d at most", len(label), maxLabel)
	default:
		m.Label = label
	}
}

// place refuses a change between slots by hash and slots that the first call chooses. Silos of the two builds would each
// activate the same grain. It must be called before Number has added the kind's other sections to the lock file: see
// wasPlaced.
func (n *numberer) place(i *Impl) {
	title := "place " + i.ClusterKind

	// Only a kind whose first call chooses the slot has the section. Labels and "ledger" are not locked.
	chooses, chose := i.PreferLocal || i.LeastLoadedOf > 0, n.f.Has(title)
	if (chose || n.wasPlaced(i)) && chooses != chose {
		how := map[bool]string{false: "by a hash", true: "by their first call"}
		n.refuse(load.BreaksBuilds, i.Pos, "grains of %s were placed %s and are now placed %s, "+
			"so two builds would look for a grain on different silos: keep //grain:place as it was, "+
			"and declare another interface for the new placement (or, if no cluster has had these grains, delete their sections in %s)",
			i.Kind, how[chose], how[chooses], lock.Name)
	}

	if chooses {
		n.assignNumbers(n.f.Section(title), "placement ", []numbered{{pos: i.Pos, name: "slot", shape: "chosen", fix: "restore it"}})
	}
}

// wasPlaced says whether the lock file has the states or the interface of the grains, so that an earlier build has placed
// them.
func (n *numberer) wasPlaced(i *Impl) bool {
	return n.f.Has("state "+i.ClusterKind) || i.Local != nil && n.f.Has("interface "+i.Local.Name)
}
