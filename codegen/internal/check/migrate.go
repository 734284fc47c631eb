package check

import (
	"fmt"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file handles //grain:migrate. Check reads the functions (readMigrations). A migration function names no state or variable,
// so Model.Number works out where it applies (migrate). The result is a History, from which package emit generates the codec.
//
// A shape is the text by which the lock file describes the encoding of a type, such as "map[string]Order". "Locked" means recorded
// in that file. The entry of a stored value has the shape of its current version. A section "versions of TITLE NUMBER" has the
// shapes of the earlier ones, numbered from 1. Stored values name their version by that number, so all builds must number them
// identically. migrate does this:
//
//  1. If the declared shape differs from the locked one, it looks for a chain of functions from the locked shape to the current
//     type. The argument of each function becomes one more earlier version, and the entry gets the new shape.
//  2. It goes back through the versions that were locked before, and finds the function from each to the next.
//  3. Where a function is missing, this build cannot read that version or any older one. That needs a //grain:dropped.

// Migration is a function with //grain:migrate. It converts a stored value to its next version.
type Migration struct {
	Func     *types.Func
	Back     *types.Func // the reverse migration, or nil if there is none
	From, To *Type
	used     bool
}

// History lists the migrations through which a stored value has reached its current type.
type History struct {
	// Oldest is the oldest version that can be read. Versions are numbered from 1.
	Oldest uint32
	// Steps lead from that version to the current one.
	Steps []*Migration
}

// Back returns the number of earlier versions in which a value is also written. That is the number of trailing steps that have a
// reverse migration.
func (h History) Back() (n uint32) {
	for _, step := range slices.Backward(h.Steps) {
		if step.Back == nil {
			break
		}
		n++
	}

	return n
}

// readMigrations reads the functions with //grain:migrate.
func (c *checker) readMigrations() {
	var funcs []*types.Func
	for _, name := range c.p.Types.Scope().Names() {
		if f, ok := c.p.Types.Scope().Lookup(name).(*types.Func); ok {
			funcs = append(funcs, f)
		}
	}

	slices.SortFunc(funcs, func(a, b *types.Func) int { return load.InSource(c.program.Fset, a.Pos(), b.Pos()) })
	var reverseMigrations []*Migration
	for _, f := range funcs {
		directive := c.directives.find(f.Pos(), "//grain:", "migrate")
		if directive == nil {
			continue
		}

		directive.used = true
		switch m := c.readMigration(f); {
		case m == nil:
		case directive.arg == "":
			c.m.Migrations = append(c.m.Migrations, m)
		case directive.arg == "back":
			reverseMigrations = append(reverseMigrations, m)
		default:
			c.report(directive.pos,
				"//grain:migrate %s is not known: write //grain:migrate, or //grain:migrate back above the reverse migration", directive.arg)
		}
	}

	for _, reverse := range reverseMigrations {
		i := slices.IndexFunc(c.m.Migrations, func(m *Migration) bool { return m.From == reverse.To && m.To == reverse.From })
		if i < 0 || c.m.Migrations[i].Back != nil {
			c.report(reverse.Func.Pos(), "%s is the reverse of no migration, or a second one: remove it, or write a //grain:migrate function from %s to %s",
				reverse.Func.Name(), c.typeString(reverse.To.Go), c.typeString(reverse.From.Go))
			continue
		}

		c.m.Migrations[i].Back = reverse.Func
	}
}

// readMigration reads one function. It returns nil after reporting an error.
func (c *checker) readMigration(f *types.Func) *Migration {
	sig := f.Signature()
	if sig.Params().Len() != 1 || sig.Results().Len() != 1 || sig.Variadic() || sig.TypeParams().Len() > 0 {
		c.report(f.Pos(), "the migration %s must take one value and return one: func %[1]s(old PersonV1) Person", f.Name())
		return nil
	}

	from := c.typeOf(f.Pos(), "the argument of "+f.Name(), sig.Params().At(0).Type())
	to := c.typeOf(f.Pos(), "the result of "+f.Name(), sig.Results().At(0).Type())
	if from == nil || to == nil {
		return nil
	}

	return &Migration{Func: f, From: from, To: to}
}

// versionedValue is a stored value that migrations may convert: a state, an event, the data of a saga, a signal, or the values of
// a variable. typ is its current type, and migrate fills in *history.
type versionedValue struct {
	typ     *Type
	history *History
	// shapePrefix and shapeSuffix surround the type in the locked shape. A journal's suffix names the state that its method Fold
	// computes, which may change.
	shapePrefix, shapeSuffix string
	dropName                 string // its name in "//grain:dropped version N of NAME"
	prefixIntegers           int    // the number of integers in shapePrefix, which are those of a map's key
	neverRewritten           bool   // old values are never rewritten, so no version can be dropped
}

func (v *versionedValue) shape(ts *Types, t *Type) string {
	return v.shapePrefix + ts.Shape(t) + v.shapeSuffix
}

// migrate finds the migrations of spec, an entry of s, and fills in its History. If they explain a changed shape, it updates the
// entry, so that lock.Section.Take, which returns an entry's number and fails if its shape has changed, accepts the new shape.
// Earlier shapes are in a section of their own, numbered by version.
func (n *lockFileUpdater) migrate(s *lock.Section, spec entrySpec) {
	v := spec.versioned
	e := s.Entry(spec.name)
	*v.history = History{Oldest: 1}

	if e == nil {
		return
	}

	// Only a journal's events are migrated. Its folded state may change freely, so the entry adopts the current one.
	if stored, _, isJournal := strings.Cut(e.Shape, " to "); isJournal && v.shapeSuffix != "" {
		e.Shape = stored + v.shapeSuffix
	}

	title := fmt.Sprintf("versions of %s %d", s.Title, e.Number)
	steps := n.findMigrationChain(v.typ, func(t *Type) bool { return v.shape(n.m.Types, t) == e.Shape }, nil)

	// Either no chain explains the change, and Take will reject it, or the value has never had another version.
	if e.Shape != spec.shape && steps == nil || len(steps) == 0 && !n.f.Has(title) {
		return
	}

	earlier := n.f.Section(title)
	oldest := v.typ

	// First, record the versions that this build adds. count is the number of earlier versions that were locked before.
	count := uint32(len(earlier.Entries))
	for k, step := range steps {
		versionEntry := &lock.Entry{Number: count + uint32(k) + 1, Shape: n.m.Types.Shape(step.From)}
		versionEntry.Name = fmt.Sprint("version", versionEntry.Number)

		// The first step begins at the version that e has locked. That version inherits the integer widths that e has locked, so
		// that assignNumber below notices a narrower integer in it. Integers before the type, such as a map's key, are not
		// migrated, and stay in e.
		versionEntry.SetBits(integerWidths(step.From))
		if k == 0 {
			locked := e.Widths(v.prefixIntegers + len(integerWidths(step.From)))
			versionEntry.SetBits(locked[v.prefixIntegers:])
			e.SetBits(slices.Concat(locked[:v.prefixIntegers], spec.bits[v.prefixIntegers:]))
			e.Shape = spec.shape
			oldest = step.From
		}

		earlier.Entries = append(earlier.Entries, versionEntry)
	}

	// Then go back through the locked versions, for as long as a function migrates from each.
	for ; count > 0; count-- {
		index := slices.IndexFunc(earlier.Entries, func(e *lock.Entry) bool { return e.Number == count })
		if index < 0 {
			n.reportInvalid(spec.pos, "the section %q of %s lacks number %d: restore it from version control", title, lock.Name, count)
			return
		}

		versionEntry := earlier.Entries[index]
		step := n.findMigration(oldest, func(t *Type) bool { return n.m.Types.Shape(t) == versionEntry.Shape })
		if step == nil {
			break
		}

		versionEntry.Retired, oldest, steps = false, step.From, slices.Insert(steps, 0, step)
	}

	*v.history = History{Oldest: count + 1, Steps: steps}
	for k, step := range steps {
		version := count + uint32(k) + 1
		step.used = true
		n.refuseStaleDrop(fmt.Sprintf("version %d of %s", version, v.dropName))

		n.assignNumber(earlier, v.dropName+": ", entrySpec{
			pos:   step.Func.Pos(),
			name:  fmt.Sprint("version", version),
			shape: n.m.Types.Shape(step.From),
			bits:  integerWidths(step.From),
		})
	}

	// Versions that no function reads any more must have a //grain:dropped.
	for _, missing := range earlier.Missing() {
		if name := fmt.Sprintf("version %d of %s", missing.Number, v.dropName); v.neverRewritten {
			n.reportBreaksData(spec.pos, "the migration from %s is gone, and a variable's values are never rewritten, "+
				"so those of %s could not be read: keep the function and its type%s", missing.Shape, name, orMove)
		} else if !n.isDropped(name) {
			n.reportBreaksData(spec.pos, "the migration from %s is gone, so values of %s could not be read: "+
				"keep the function and its type until no such value is left (siloctl migrations says when), then write //grain:dropped %[2]s",
				missing.Shape, name)
		}
	}
}

// findMigration returns the migration whose result has the type to, and whose argument type satisfies matches. It returns nil if
// there is none, and reports an error if there are several.
func (n *lockFileUpdater) findMigration(to *Type, matches func(*Type) bool) (found *Migration) {
	for _, m := range n.m.Migrations {
		if m.To != to || !matches(m.From) || n.m.keepsShape(m) {
			continue
		}

		if found != nil {
			m.used = true
			n.reportInvalid(m.Func.Pos(), "%s and %s both migrate %s to %s, so grainc cannot choose: remove one, or give each its own new type",
				found.Func.Name(), m.Func.Name(), n.m.Types.Shape(m.From), n.m.Types.typeString(to.Go))
			continue
		}

		found = m
	}

	return found
}

// findMigrationChain returns a chain of migrations that begins at a type that satisfies matches, and ends at the type to. It
// returns nil if there is none, or if to itself matches. seen prevents endless recursion in cycles.
func (n *lockFileUpdater) findMigrationChain(to *Type, matches func(*Type) bool, seen []*Type) []*Migration {
	if matches(to) || slices.Contains(seen, to) {
		return nil
	}
	if last := n.findMigration(to, matches); last != nil {
		return []*Migration{last}
	}

	for _, m := range n.m.Migrations {
		if m.To == to && !n.m.keepsShape(m) {
			if chain := n.findMigrationChain(m.From, matches, append(seen, to)); chain != nil {
				return append(chain, m)
			}
		}
	}

	return nil
}

// keepsShape reports whether both types of a migration have the same shape. The lock file then cannot tell whether the
// migration still has to run.
func (m *Model) keepsShape(migration *Migration) bool {
	return m.Types.Shape(migration.From) == m.Types.Shape(migration.To)
}

// reportUnusedMigrations reports the migrations that would never run.
func (n *lockFileUpdater) reportUnusedMigrations() {
	for _, m := range n.m.Migrations {
		from := n.m.Types.typeString(m.From.Go)
		to := n.m.Types.typeString(m.To.Go)
		switch {
		case n.m.keepsShape(m):
			n.reportInvalid(m.Func.Pos(), "%s would never run: %s and %s are stored alike, so nothing could tell them apart: "+
				"make the new type a struct with another name", m.Func.Name(), from, to)
		case m.used:
		case n.f.IsNew():
			n.warn(m.Func.Pos(), "%s would never run, since there is no %s that knows of an earlier version: restore that file, or remove the function",
				m.Func.Name(), lock.Name)
		default:
			hint := ""
			if m.From.Class == Struct && m.To.Class == Struct && m.From.Was == "" {
				hint = fmt.Sprintf("; if %s is what was called %s, write //grain:was %[2]s directly above it", from, to)
			}

			n.reportInvalid(m.Func.Pos(), "%s would never run: no state, journal, stream, "+
				"saga or signal was stored as %s and has the type %s now, nor the value of a map, a register or a list%s. "+
				"A migration converts such a value as a whole; any other variable is moved with dataflow.Move", m.Func.Name(), from, to, hint)
		}
	}
}

// fingerprintFolds computes a fingerprint for each journal. It covers the method Fold, the code that Fold calls, and the state
// and event types with their field numbers. A silo uses a snapshot of the state only if a fold with the same fingerprint has
// produced it.
func (c *checker) fingerprintFolds() {
	for _, i := range c.m.Impls {
		for _, s := range i.States {
			if s.Event == nil || s.Type == nil {
				continue
			}

			o, _, _ := types.LookupFieldOrMethod(s.Folded, false, c.p.Types, "Fold")
			fold, ok := o.(*types.Func)
			if !ok {
				continue // the type-checker has reported the missing method
			}

			code := c.newNormalizer()
			code.writeType(s.Folded)
			code.writeObject(fold)
			s.Fold = hash64([]byte(code.finish()))
		}
	}
}
