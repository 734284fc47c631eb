package check

import (
	"go/types"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// maxLabel is how long the label of //grain:place may be, in bytes. Silos tell each other which they lack.
const maxLabel = 100

// place reads on which silos the grains of an implementation may be.
func (c *checker) place(t *types.TypeName, m *Impl) {
	one := c.notes.argument(t.Pos(), "place")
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
		c.report(one.pos, "//grain:place %s is not known: write ledger, local, least-loaded, or a label of silo.Config.Labels: label=gpu, or label=zone=eu", one.arg)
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

// place keeps a kind from changing between slots by hash and slots by choice. Silos of the two builds would each activate
// the same grain. It looks at the file before anything of this run is in it.
func (n *numberer) place(i *Impl) {
	title := "place " + i.Hosted
	chooses, chose := i.PreferLocal || i.LeastLoadedOf > 0, n.f.Has(title)
	if (chose || n.wasPlaced(i)) && chooses != chose {
		how := map[bool]string{false: "by a hash", true: "by their first call"}
		n.report(i.Pos, "grains of %s were placed %s and are now placed %s, so two builds would look for a grain on different silos: keep //grain:place as it was, and declare another interface for the new placement (or, if no cluster has had these grains, delete their sections in %s)", i.Kind, how[chose], how[chooses], lock.Name)
	}
	if chooses {
		n.take(n.f.Section(title), "placement ", []numbered{{pos: i.Pos, name: "slot", shape: "chosen", fix: "restore it"}})
	}
}

// wasPlaced says whether the file knows the grains from an earlier run.
func (n *numberer) wasPlaced(i *Impl) bool {
	return n.f.Has("state "+i.Hosted) || i.Local != nil && n.f.Has("interface "+i.Local.Name)
}
