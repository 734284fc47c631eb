package versions

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Every silo applies the entry of a block by itself. So blocks may change a variable only once the builds of all silos have
// it. Each member lists short hashes of its variables' names in its versions, and Builds compares these lists.

const (
	// settingVariables is the name of the versions that list variables, before a number.
	settingVariables = "variables-"
	// hashesInPair is how many hashes of names fit one.
	hashesInPair = 32
	// maxVariablePairs leaves room for other versions. Members with more variables show none of them, and are compared
	// by the hash of all kinds, as those of the first release are.
	maxVariablePairs = 48
)

// OfVariables lists the variables among kinds.
func OfVariables(kinds map[string]wire.Kind) []view.Pair {
	hashes := []string{}
	for name, k := range kinds {
		if k.Variable() != nil {
			hashes = append(hashes, view.ShortHash(name))
		}
	}

	slices.Sort(hashes)
	var pairs []view.Pair
	for part := range slices.Chunk(hashes, hashesInPair) {
		pairs = append(pairs, view.Pair{Name: fmt.Sprintf("%s%02d", settingVariables, len(pairs)), Value: strings.Join(part, "")})
	}

	if len(pairs) > maxVariablePairs {
		return nil
	}

	return pairs
}

// Config is what [Builds] depends on.
type Config struct {
	Self   *identity.Self
	Kinds  map[string]wire.Kind
	Ledger *commit.Ledger // ledger 0

	// As in silo.Config.
	AcceptSchemas []string
}

// Builds says which variables and fields all members have, and how the builds of linked regions differ from theirs.
type Builds struct {
	Config

	mu      sync.Mutex
	number  uint64              // of the view that lacking is about
	lacking map[string][]string // by kind, the addresses of silos; nil for a kind that all have

	schemaWrites atomic.Uint64 // counts the ledger's writes of schemas and profiles
	linked       atomic.Pointer[linked]
}

// New returns the Builds of an incarnation. It starts nothing.
func New(c Config) *Builds {
	s := &Builds{Config: c}
	c.Ledger.WatchWrites(s.noteWrites) // the ledger ends with the incarnation too
	return s
}

// check says who lacks a variable that a block would change. The error is a *wire.NotEverywhere.
func (s *Builds) check(t *view.Table, kind string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.lacking == nil || s.number != t.Number {
		s.number = t.Number
		s.lacking = map[string][]string{}
	}

	silos, ok := s.lacking[kind]
	if !ok {
		for i := range t.Members {
			if m := &t.Members[i]; (m.Alive() || m.Voter) && !s.has(m, kind) {
				silos = append(silos, m.Addr)
			}
		}

		s.lacking[kind] = silos
	}

	if len(silos) == 0 {
		return nil
	}

	return &wire.NotEverywhere{Variable: kind, Silos: silos}
}

// has says whether the build of a member surely has a variable. The member's list of hashes decides. A member without a list
// is judged by guess, and failing that by whether blocks have changed the variable before.
func (s *Builds) has(m *view.Member, kind string) bool {
	hash := view.ShortHash(kind)
	listed := false
	for _, p := range m.Versions {
		if !strings.HasPrefix(p.Name, settingVariables) {
			continue
		}

		listed = true
		for i := 0; i+view.HashText <= len(p.Value); i += view.HashText {
			if p.Value[i:i+view.HashText] == hash {
				return true
			}
		}
	}

	if listed {
		return false
	}
	if has, known := s.guess(m, kind); known {
		return has
	}

	return s.Ledger.Changed(kind) // by blocks that this member has decided too
}

// guess says whether a member that lists no variables has one. Such a member shows the hash of all its kinds, and the names
// of its grains and processes. guess adds this build's other kinds to those names, leaves out up to two, and compares the
// hashes. known is false if no try fits.
func (s *Builds) guess(m *view.Member, kind string) (has, known bool) {
	want := Setting(*m, SettingKinds)
	names := slices.DeleteFunc(slices.Clone(m.Kinds), func(k string) bool { return k == dataflow.NodeKind })
	others := slices.DeleteFunc(KindNames(s.Kinds), func(name string) bool {
		k, ok := s.Kinds[name]
		return ok && (k.Grain() != nil || k.Process() != nil)
	})

	slices.Sort(others)
	matches := func(without ...string) bool {
		all := slices.Clone(names)
		for _, name := range others {
			if !slices.Contains(without, name) {
				all = append(all, name)
			}
		}

		return KindsHash(all) == want
	}
	if matches() {
		return true, true
	}

	for i, one := range others {
		if matches(one) {
			return one != kind, true
		}
		if len(others) > guessPairs {
			continue
		}

		for _, two := range others[:i] {
			if matches(one, two) {
				return one != kind && two != kind, true
			}
		}
	}

	return false, false
}

// guessPairs is the number of variables and views up to which guess also tries to leave out two.
const guessPairs = 100

// KindNames returns the names whose hash a member shows. Each saga once had three views. Silos of release 0.5 still count their
// names, and the hashes of one application must be equal in both releases. For that reason the built-in
// global variables do not count.
func KindNames(kinds map[string]wire.Kind) (names []string) {
	for name, k := range kinds {
		if builtin.Is(name) {
			continue
		}

		names = append(names, name)
		if k.Grain() != nil && strings.HasPrefix(name, txn.SagaPrefix) {
			names = append(names, name+".states", name+".listed", name+".runs")
		}
	}

	return names
}

// KindsHash is the same for the same names.
func KindsHash(names []string) string {
	slices.Sort(names)
	return strconv.FormatUint(xxh3.HashString(strings.Join(names, "\n")), 16)
}

// Everywhere returns a *wire.NotEverywhere if the build of a member lacks a variable.
func (s *Builds) Everywhere(kind string) error { return s.check(s.Self.Views.Current(), kind) }

// Anywhere says whether the build of a living member may have a variable.
func (s *Builds) Anywhere(kind string) bool {
	if s.Kinds[kind].Variable() != nil {
		return true
	}
	own := KindsHash(KindNames(s.Kinds))
	return slices.ContainsFunc(s.Self.Views.Current().Members, func(m view.Member) bool { return m.Alive() && s.MayHave(&m, own, kind) })
}

// MayChange says whether blocks may change a variable now. The ledger would apply an early write of a global variable as a local
// one, and the variable could then never become global.
func (s *Builds) MayChange(kind string) error {
	err := s.Everywhere(kind)
	if k := s.Kinds[kind].Variable(); err != nil || k == nil || !k.Global {
		return err
	}

	switch r := s.Ledger.Region(); {
	case r.IsDropped(kind):
		return Dropped(kind)
	case !r.IsGlobal(kind):
		return fmt.Errorf("variable %s is global, and the cluster takes its writes only when the builds of all silos have it. Finish the upgrade: %w",
			kind, wire.ErrUnsupported)
	}

	return nil
}

// Dropped is the error of any use of a global variable that an administrator has dropped.
func Dropped(kind string) error {
	return fmt.Errorf("the global variable %s was dropped in all regions. Declare one with another name: %w", kind, wire.ErrDeleted)
}

// MayHave says whether a member may have a variable that this build lacks. own is the hash of this build's kinds.
func (s *Builds) MayHave(m *view.Member, own, kind string) bool {
	if Setting(*m, settingVariables+"00") == "" { // it does not list its variables
		return Setting(*m, SettingKinds) != own
	}
	return s.has(m, kind)
}
