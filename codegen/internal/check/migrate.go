package check

import (
	"fmt"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file handles //grain:migrate. Check reads the functions (migrations). A function names no state or variable, so
// Model.Number works out where it applies (migrate). The result is a History, from which package emit makes the codec.
//
// The entry of a stored value has the shape of its present version. A section "versions of TITLE NUMBER" has the shapes of
// the earlier ones, numbered from 1. Stored values name their version by that number, so all builds must count alike.
// migrate does this:
//
//  1. If the declared shape differs from the locked one, it looks for a chain of functions from the locked shape to the
//     present type. The argument of each function becomes one more earlier version, and the entry gets the new shape.
//  2. It goes back through the versions that were locked before, and finds the function from each to the next.
//  3. Where a function is missing, this build cannot read that version or any older one. That needs a //grain:dropped.

// Migration is a function with //grain:migrate. It converts a stored value to its next version.
type Migration struct {
	Func     *types.Func
	Back     *types.Func // the opposite, nil if there is none
	From, To *Type
	used     bool
}

// History is how a stored value has come to its present type.
type History struct {
	// Oldest is the oldest version that is read, from 1 on.
	Oldest uint32
	// Steps lead from that version to the present one.
	Steps []*Migration
}

// Back returns in how many earlier versions a value is written too: the number of last steps that have a way back.
func (h History) Back() (n uint32) {
	for _, step := range slices.Backward(h.Steps) {
		if step.Back == nil {
			break
		}
		n++
	}

	return n
}

// migrations reads the functions with //grain:migrate.
func (c *checker) migrations() {
	var funcs []*types.Func
	for _, name := range c.p.Types.Scope().Names() {
		if f, ok := c.p.Types.Scope().Lookup(name).(*types.Func); ok {
			funcs = append(funcs, f)
		}
	}

	slices.SortFunc(funcs, func(a, b *types.Func) int { return load.InSource(c.program.Fset, a.Pos(), b.Pos()) })
	var backs []*Migration
	for _, f := range funcs {
		one := c.directives.find(f.Pos(), "//grain:", "migrate")
		if one == nil {
			continue
		}

		one.used = true
		switch m := c.migration(f); {
		case m == nil:
		case one.arg == "":
			c.m.Migrations = append(c.m.Migrations, m)
		case one.arg == "back":
			backs = append(backs, m)
		default:
			c.report(one.pos, "//grain:migrate %s is not known: write //grain:migrate, or //grain:migrate back above the way back", one.arg)
		}
	}

	for _, back := range backs {
		at := slices.IndexFunc(c.m.Migrations, func(m *Migration) bool { return m.From == back.To && m.To == back.From })
		if at < 0 || c.m.Migrations[at].Back != nil {
			c.report(back.Func.Pos(), "%s is the way back of no migration, or a second one: remove it, or write a //grain:migrate function from %s to %s",
				back.Func.Name(), c.show(back.To.Go), c.show(back.From.Go))
			continue
		}

		c.m.Migrations[at].Back = back.Func
	}
}

// migration reads one function. It returns nil after a report.
func (c *checker) migration(f *types.Func) *Migration {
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

// versioned is a stored value that migrations may convert: a state, an event, the data of a saga, a signal, or the values of
// a variable. t is its present type, and migrate fills in *history.
type versioned struct {
	t       *Type
	history *History
	// before and after surround the type in the locked shape. A journal's after names its folded state, which may change.
	before, after  string
	called         string // its name in "//grain:dropped version N of NAME"
	bitsBefore     int    // how many integers the shape has before the type: those of a map's key
	neverRewritten bool   // old values are never rewritten, so no version can be dropped
}

func (v *versioned) shape(ts *Types, t *Type) string { return v.before + ts.Shape(t) + v.after }

// migrate finds the migrations of one, an entry of s, and fills in its History. If they explain a changed shape, it updates
// the entry, so that Take accepts the new shape. Earlier shapes are in a section of their own, numbered by version.
func (n *numberer) migrate(s *lock.Section, one numbered) {
	v := one.versioned
	e := s.Entry(one.name)
	*v.history = History{Oldest: 1}

	if e == nil {
		return
	}

	// Only a journal's events are migrated. Its folded state may change freely, so the entry takes over the present one.
	if stored, _, isJournal := strings.Cut(e.Shape, " to "); isJournal && v.after != "" {
		e.Shape = stored + v.after
	}

	title := fmt.Sprintf("versions of %s %d", s.Title, e.Number)
	steps := n.steps(v.t, func(t *Type) bool { return v.shape(n.m.Types, t) == e.Shape }, nil)

	// Either no chain explains the change, and Take will refuse it, or the value has never had another version.
	if e.Shape != one.shape && steps == nil || len(steps) == 0 && !n.f.Has(title) {
		return
	}

	earlier := n.f.Section(title)
	oldest := v.t

	// First, record the versions that this build adds. count is the number of earlier versions that were locked before.
	count := uint32(len(earlier.Entries))
	for k, step := range steps {
		kept := &lock.Entry{Number: count + uint32(k) + 1, Shape: n.m.Types.Shape(step.From)}
		kept.Name = fmt.Sprint("version", kept.Number)

		// The first step begins at the version that e has locked. That version inherits e's widths, so that assignNumber
		// below notices a narrower integer in it. Integers before the type, such as a map's key, are not migrated, and stay
		// in e.
		kept.SetBits(bitsOf(step.From))
		if k == 0 {
			locked := e.Widths(v.bitsBefore + len(bitsOf(step.From)))
			kept.SetBits(locked[v.bitsBefore:])
			e.SetBits(slices.Concat(locked[:v.bitsBefore], one.bits[v.bitsBefore:]))
			e.Shape = one.shape
			oldest = step.From
		}

		earlier.Entries = append(earlier.Entries, kept)
	}

	// Then go back through the locked versions, for as long as a function migrates from each.
	for ; count > 0; count-- {
		at := slices.IndexFunc(earlier.Entries, func(e *lock.Entry) bool { return e.Number == count })
		if at < 0 {
			n.mistake(one.pos, "the section %q of %s lacks number %d: restore it from version control", title, lock.Name, count)
			return
		}

		kept := earlier.Entries[at]
		step := n.step(oldest, func(t *Type) bool { return n.m.Types.Shape(t) == kept.Shape })
		if step == nil {
			break
		}

		kept.Retired, oldest, steps = false, step.From, slices.Insert(steps, 0, step)
	}

	*v.history = History{Oldest: count + 1, Steps: steps}
	for k, step := range steps {
		version := count + uint32(k) + 1
		step.used = true
		n.refuseStaleDrop(fmt.Sprintf("version %d of %s", version, v.called))

		n.assignNumber(earlier, v.called+": ", numbered{
			pos:   step.Func.Pos(),
			name:  fmt.Sprint("version", version),
			shape: n.m.Types.Shape(step.From),
			bits:  bitsOf(step.From),
		})
	}

	// Versions that no function reads any more must have been dropped.
	for _, gone := range earlier.Missing() {
		if name := fmt.Sprintf("version %d of %s", gone.Number, v.called); v.neverRewritten {
			n.report(one.pos, "the migration from %s is gone, and a variable's values are never rewritten, "+
				"so those of %s could not be read: keep the function and its type%s", gone.Shape, name, orMove)
		} else if !n.isDropped(name) {
			n.report(one.pos, "the migration from %s is gone, so values of %s could not be read: "+
				"keep the function and its type until no such value is left (siloctl migrations says when), then write //grain:dropped %[2]s", gone.Shape, name)
		}
	}
}

// step returns the migration whose result has the type to, and whose argument has a type for which fits is true. It returns
// nil if there is none, and reports a second one.
func (n *numberer) step(to *Type, fits func(*Type) bool) (found *Migration) {
	for _, m := range n.m.Migrations {
		if m.To != to || !fits(m.From) || n.m.isUndetectable(m) {
			continue
		}

		if found != nil {
			m.used = true
			n.mistake(m.Func.Pos(), "%s and %s both migrate %s to %s, so grainc cannot choose: remove one, or give each its own new type",
				found.Func.Name(), m.Func.Name(), n.m.Types.Shape(m.From), n.m.Types.show(to.Go))
			continue
		}

		found = m
	}

	return found
}

// steps returns a chain of migrations that begins at a type for which fits is true, and ends at to. It returns nil if there
// is none, or if to fits already. seen ends cycles.
func (n *numberer) steps(to *Type, fits func(*Type) bool, seen []*Type) []*Migration {
	if fits(to) || slices.Contains(seen, to) {
		return nil
	}
	if last := n.step(to, fits); last != nil {
		return []*Migration{last}
	}

	for _, m := range n.m.Migrations {
		if m.To == to && !n.m.isUndetectable(m) {
			if before := n.steps(m.From, fits, append(seen, to)); before != nil {
				return append(before, m)
			}
		}
	}

	return nil
}

// isUndetectable says whether both types of a migration have the same shape. The lock file then cannot tell whether the
// migration is due.
func (m *Model) isUndetectable(one *Migration) bool {
	return m.Types.Shape(one.From) == m.Types.Shape(one.To)
}

// reportUnusedMigrations reports the migrations that would never run.
func (n *numberer) reportUnusedMigrations() {
	for _, m := range n.m.Migrations {
		from := n.m.Types.show(m.From.Go)
		to := n.m.Types.show(m.To.Go)
		switch {
		case n.m.isUndetectable(m):
			n.mistake(m.Func.Pos(), "%s would never run: %s and %s are stored alike, so nothing could tell them apart: "+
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

			n.mistake(m.Func.Pos(), "%s would never run: no state, journal, stream, "+
				"saga or signal was stored as %s and has the type %s now, nor the value of a map, a register or a list%s. "+
				"A migration converts such a value as a whole; any other variable is moved with dataflow.Move", m.Func.Name(), from, to, hint)
		}
	}
}

// folds computes a fingerprint for each journal: of its method Fold, of what that calls, and of the types of state and event
// with their field numbers. A silo uses a snapshot of the state only if a fold with the same fingerprint has made it.
func (c *checker) folds() {
	for _, i := range c.m.Impls {
		for _, s := range i.States {
			if s.Event == nil || s.Type == nil {
				continue
			}

			o, _, _ := types.LookupFieldOrMethod(s.Folded, false, c.p.Types, "Fold")
			fold, ok := o.(*types.Func)
			if !ok {
				continue // which the type-checker has reported
			}

			code := c.normalizer()
			code.typ(s.Folded)
			code.object(fold)
			s.Fold = hash64([]byte(code.finish()))
		}
	}
}
