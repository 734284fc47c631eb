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
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Every silo applies a transaction's entry independently, so transactions may change a variable only once the builds of all silos
// have that variable. Each member lists short hashes of its variables' names in its metadata (view.Member.Versions), and Builds
// compares these lists. A kind is the declared name of a grain type, a variable, a view or a process.

const (
	// variablePairPrefix is the prefix of the numbered name-value pairs that list a member's variables.
	variablePairPrefix = "variables-"
	// hashesInPair is how many name hashes fit into one pair.
	hashesInPair = 32
	// maxVariablePairs leaves capacity for other pairs. A member with more variables lists none of them, and is compared by the
	// hash of all its kinds, like a member of release 0.1.
	maxVariablePairs = 48
)

// OfVariables returns the name-value pairs that advertise the variables among kinds.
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
		pairs = append(pairs, view.Pair{Name: fmt.Sprintf("%s%02d", variablePairPrefix, len(pairs)), Value: strings.Join(part, "")})
	}

	if len(pairs) > maxVariablePairs {
		return nil
	}

	return pairs
}

// Config holds the dependencies of [Builds].
type Config struct {
	Self   *identity.Self
	Kinds  map[string]wire.Kind
	Ledger *commit.Ledger // ledger 0

	// As in silo.Config.
	AcceptSchemas []string
}

// Builds determines which variables and fields all members have, and how the builds of linked regions differ from theirs.
type Builds struct {
	Config

	mu         sync.Mutex
	viewNumber uint64              // the number of the membership version for which the map "lacking" is valid
	lacking    map[string][]string // by kind, the addresses of the silos that lack it; nil for a kind that all silos have

	schemaWrites atomic.Uint64 // counts the ledger's writes of schemas and profiles
	cache        atomic.Pointer[regionCache]
}

// New returns the Builds of an incarnation. It starts nothing.
func New(c Config) *Builds {
	s := &Builds{Config: c}
	c.Ledger.WatchWrites(s.countSchemaWrites) // no need to unsubscribe: the ledger ends with the incarnation too
	return s
}

// checkVariable returns a *wire.NotEverywhere that names the silos that lack a variable, or nil if all silos have it.
func (s *Builds) checkVariable(t *view.Table, kind string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.lacking == nil || s.viewNumber != t.Number {
		s.viewNumber = t.Number
		s.lacking = map[string][]string{}
	}

	silos, ok := s.lacking[kind]
	if !ok {
		for i := range t.Members {
			if m := &t.Members[i]; (m.Alive() || m.Voter) && !s.hasVariable(m, kind) {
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

// hasVariable reports whether the build of a member is certain to have a variable. The member's list of hashes decides. For a
// member without a list, inferVariable decides. If that is inconclusive, the result is whether transactions have changed the
// variable before.
func (s *Builds) hasVariable(m *view.Member, kind string) bool {
	hash := view.ShortHash(kind)
	listed := false
	for _, p := range m.Versions {
		if !strings.HasPrefix(p.Name, variablePairPrefix) {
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
	if found, known := s.inferVariable(m, kind); known {
		return found
	}

	return s.Ledger.Changed(kind) // this member has applied those transactions too
}

// inferVariable reports whether a member that does not list its variables has the given variable. Such a member advertises the
// hash of all its kinds, and the names of its grains and processes. inferVariable adds this build's other kinds to those names,
// leaves out up to two of them, and compares the hashes. known is false if no combination matches.
func (s *Builds) inferVariable(m *view.Member, kind string) (found, known bool) {
	want := Setting(*m, SettingKinds)
	names := slices.DeleteFunc(slices.Clone(m.Kinds), func(k string) bool { return k == flowhost.NodeKind })
	others := slices.DeleteFunc(KindNames(s.Kinds), func(name string) bool {
		k, ok := s.Kinds[name]
		return ok && (k.Grain() != nil || k.Process() != nil)
	})

	slices.Sort(others)
	matches := func(omitted ...string) bool {
		all := slices.Clone(names)
		for _, name := range others {
			if !slices.Contains(omitted, name) {
				all = append(all, name)
			}
		}

		return KindsHash(all) == want
	}
	if matches() {
		return true, true
	}

	for i, first := range others {
		if matches(first) {
			return first != kind, true
		}
		if len(others) > maxKindsForPairSearch {
			continue
		}

		for _, second := range others[:i] {
			if matches(first, second) {
				return first != kind && second != kind, true
			}
		}
	}

	return false, false
}

// maxKindsForPairSearch is the maximum number of variables and views for which inferVariable also tries leaving out two of them.
const maxKindsForPairSearch = 100

// KindNames returns the names whose hash a member advertises. The hash of one application must be the same as in release 0.5,
// whose silos count the names of three views per saga. For the same reason, the built-in global variables do not count.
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

// KindsHash returns a hash of names that does not depend on their order. It sorts names in place.
func KindsHash(names []string) string {
	slices.Sort(names)
	return strconv.FormatUint(xxh3.HashString(strings.Join(names, "\n")), 16)
}

// Everywhere returns a *wire.NotEverywhere if the build of a member lacks a variable.
func (s *Builds) Everywhere(kind string) error { return s.checkVariable(s.Self.Views.Current(), kind) }

// Anywhere reports whether the build of a live member may have a variable.
func (s *Builds) Anywhere(kind string) bool {
	if s.Kinds[kind].Variable() != nil {
		return true
	}
	own := KindsHash(KindNames(s.Kinds))
	return slices.ContainsFunc(s.Self.Views.Current().Members, func(m view.Member) bool { return m.Alive() && s.MayHave(&m, own, kind) })
}

// MayChange returns nil if transactions may change a variable now. The ledger would apply a premature write to a global variable
// (one that linked regions share) as a local write, and the variable could then never become global.
func (s *Builds) MayChange(kind string) error {
	err := s.Everywhere(kind)
	if k := s.Kinds[kind].Variable(); err != nil || k == nil || !k.Global {
		return err
	}

	switch r := s.Ledger.Region(); {
	case r.IsDropped(kind):
		return Dropped(kind)
	case !r.IsGlobal(kind):
		return fmt.Errorf("variable %s is global, and the cluster accepts its writes only when the builds of all silos have it. Finish the upgrade: %w",
			kind, wire.ErrUnsupported)
	}

	return nil
}

// Dropped returns the error for any use of a global variable that an administrator has dropped.
func Dropped(kind string) error {
	return fmt.Errorf("the global variable %s was dropped in all regions. Declare one with another name: %w", kind, wire.ErrDeleted)
}

// MayHave reports whether a member may have a variable that this build lacks. own is the hash of this build's kinds.
func (s *Builds) MayHave(m *view.Member, own, kind string) bool {
	if Setting(*m, variablePairPrefix+"00") == "" { // the member does not list its variables
		return Setting(*m, SettingKinds) != own
	}
	return s.hasVariable(m, kind)
}
