package check

import (
	"go/token"
	"go/types"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file reads the directives that take no more than a value: the traits and limits of a method, the version and the kind
// of an interface, and the times of //grain:idle and //grain:expire. It also recognises methods that return an iterator,
// which have the trait Stream. checker.method, checker.iface and checker.impl call it. Each function reports a wrong value,
// and an absent directive gives the default.

// maxIdle is the longest time that //grain:idle may say: a year.
const maxIdle = 365 * 24 * time.Hour

// Traits say how a method is called. Each is set by the directive of its name, but Stream: that says that the method returns
// an iterator.
type Traits struct{ ReadOnly, Reentrant, OneWay, Idempotent, Reminder, Durable, Stream bool }

// Names lists the traits by the names of their fields in package wire.
func (t Traits) Names() []string {
	var all []string
	for _, one := range []struct {
		set  bool
		name string
	}{
		{t.ReadOnly, "ReadOnly"}, {t.Reentrant, "Reentrant"}, {t.OneWay, "OneWay"}, {t.Idempotent,
			"Idempotent"}, {t.Stream, "Stream"}, {t.Reminder, "Reminder"}, {t.Durable, "Durable"},
	} {
		if one.set {
			all = append(all, one.name)
		}
	}

	return all
}

// directives lists the traits that directives give, by their words.
func (t Traits) directives() []string {
	t.Stream = false
	names := t.Names()
	for n, name := range names {
		names[n] = strings.ToLower(name)
	}

	return names
}

// traits reads the directives above a method of i. conflicts reports contradictions later, once the method's results are
// known.
func (c *checker) traits(i *Interface, f *types.Func) Traits {
	has := func(word string) bool { return c.directives.has(f.Pos(), "//grain:", word) }
	return Traits{
		ReadOnly: has("readonly"), Reentrant: has("reentrant") || i.Reentrant, OneWay: has("oneway"),
		Idempotent: has("idempotent"), Reminder: has("reminder"), Durable: has("durable"),
	}
}

// Limits are what the directives timeout and tries say. Zero is the default.
type Limits struct {
	Timeout time.Duration
	Tries   int
}

// limits reads //grain:timeout and //grain:tries above a method. handler says that silos call the method by themselves: it
// is durable, a reminder or subscribed. Other methods must not have limits.
func (c *checker) limits(pos token.Pos, handler bool) (l Limits) {
	timeout := c.directives.argument(pos, "timeout")
	tries := c.directives.argument(pos, "tries")
	for _, one := range []*directive{timeout, tries} {
		if one != nil && !handler {
			c.report(one.pos, "%s belongs directly above %s: the caller's context bounds other calls", one.spec, aHandler)
			return l
		}
	}

	var err error
	if timeout != nil {
		l.Timeout, err = time.ParseDuration(timeout.arg)
		if err != nil || l.Timeout < time.Millisecond || l.Timeout > maxIdle {
			c.report(timeout.pos, "//grain:timeout %s: write a duration between a millisecond and a year, as 30s, 5m or 1h30m", timeout.arg)
		}
	}

	if tries != nil {
		l.Tries, err = strconv.Atoi(tries.arg)
		if err != nil || l.Tries < 1 || l.Tries > 1e9 {
			c.report(tries.pos, "//grain:tries %s: write a whole number from 1 to 1000000000: //grain:tries 5", tries.arg)
		}
	}

	return l
}

// isReminder says whether silos can call a method by a schedule.
func isReminder(m *Method) bool {
	if len(m.Params) != 1 || m.Result != nil || m.Stream || m.OneWay || m.ReadOnly {
		return false
	}
	_, tick := load.Is(m.Params[0].Type.Go, wirePath, "Tick")
	return tick
}

// conflicts reports directives of a method that cannot both be meant.
func (c *checker) conflicts(pos token.Pos, full string, m *Method) {
	if m.Ordered {
		orderedConflicts(c, pos, full, m)
		return
	}

	switch {
	case m.Reminder && !isReminder(m):
		_, name, _ := strings.Cut(full, ".")
		c.report(pos, "method %s is //grain:reminder, and silos could not call it: it should be %s(ctx context.Context, "+
			"t grains.Tick) error, without //grain:oneway and //grain:readonly", full, name)
	case m.Durable && (m.Result != nil || m.Stream || m.OneWay || m.ReadOnly || m.Reminder):
		c.report(pos, "method %s is //grain:durable, so it runs when its caller has gone on: it returns an error alone, "+
			"and is neither //grain:oneway nor //grain:readonly nor //grain:reminder", full)
	case m.OneWay && m.Stream:
		c.report(pos, "method %s is //grain:oneway and returns an iterator: nobody waits for it, so nobody could read it; remove the directive", full)
	case m.OneWay && m.Result != nil:
		c.report(pos, "method %s is //grain:oneway and returns a result (%s): nobody waits for it, so nobody would get it; "+
			"return an error alone, or remove the directive", full, c.show(m.Result.Go))
	}

	if m.OneWay && m.Idempotent {
		c.report(pos, "method %s is both %s: what nobody waits for is sent once, and never again; remove one", full, directiveList("oneway", "idempotent"))
	}
	if m.OneWay && m.ReadOnly {
		c.report(pos, "method %s is both %s: what nobody waits for and what changes nothing does nothing; remove one",
			full, directiveList("oneway", "readonly"))
	}
}

// iteratorElement returns T if a method's only result is an iter.Seq2[T, error], and else nil. It reports any other form of
// iterator.
func (c *checker) iteratorElement(pos token.Pos, full string, results *types.Tuple) types.Type {
	if !returnsIterator(results) {
		return nil
	}

	if form := hiddenSequence(results.At(0).Type()); len(form) == 2 {
		c.report(pos, "method %s returns %s, which is an iterator by another name: write iter.Seq2[%s, %s] itself",
			full, c.show(results.At(0).Type()), c.show(form[0]), c.show(form[1]))
		return nil
	}

	args, pairs := load.Is(results.At(0).Type(), "iter", "Seq2")
	switch {
	case !pairs:
		one, _ := load.Is(results.At(0).Type(), "iter", "Seq")
		c.report(pos, "method %s returns an iter.Seq, which has no place for an error, and every call can fail: return an iter.Seq2[%s, error]",
			full, c.show(one[0]))
	case !isError(args[1]):
		c.report(pos,
			"method %s returns an iterator whose second values are no errors: return an iter.Seq2[T, error], where T is a struct of the two, say", full)
	case results.Len() > 1:
		c.report(pos, "method %s returns more than an iterator: return the %s alone, whose elements have errors", full, c.show(results.At(0).Type()))
	default:
		return args[0]
	}

	return nil
}

// returnsIterator says whether the first result is an iterator of any form, allowed or not.
func returnsIterator(results *types.Tuple) bool {
	return results.Len() > 0 && (isSequence(results.At(0).Type()) || len(hiddenSequence(results.At(0).Type())) == 2)
}

// hiddenSequence returns the parameter types of yield if t has the form func(yield func(…) bool), but is neither iter.Seq
// nor iter.Seq2. It returns nil for any other type.
func hiddenSequence(t types.Type) (form []types.Type) {
	s, ok := t.Underlying().(*types.Signature)
	if !ok || isSequence(t) || s.Params().Len() != 1 || s.Results().Len() != 0 {
		return nil
	}

	yield, ok := s.Params().At(0).Type().Underlying().(*types.Signature)
	if !ok || yield.Results().Len() != 1 || !types.Identical(yield.Results().At(0).Type(), types.Typ[types.Bool]) {
		return nil
	}

	for v := range yield.Params().Variables() {
		form = append(form, v.Type())
	}

	return form
}

func isSequence(t types.Type) bool {
	_, seq := load.Is(t, "iter", "Seq")
	_, seq2 := load.Is(t, "iter", "Seq2")
	return seq || seq2
}

// version reads the version of an interface, 0 without one.
func (c *checker) version(pos token.Pos) uint32 {
	one := c.directives.argument(pos, "version")
	if one == nil {
		return 0
	}

	n, err := strconv.ParseUint(one.arg, 10, 32)
	if err != nil || n == 0 {
		c.report(one.pos, "//grain:version %s: a version is a whole number from 1 on: //grain:version 2", one.arg)
	}

	return uint32(n)
}

// kind returns the name by which silos know the grains of an interface: that in its //grain:kind, or package.Interface. The
// interface may be another package's.
func (c *checker) kind(of *types.TypeName) string {
	own := load.Prefix(of.Pkg()) + "." + of.Name()
	one := c.directives.argument(of.Pos(), "kind")
	if one == nil {
		return own
	}

	for part := range strings.SplitSeq(one.arg, ".") {
		if !token.IsIdentifier(part) {
			c.report(one.pos, "//grain:kind %s: a kind is a name, or several with dots between them: //grain:kind %s", one.arg, own)
			return own
		}
	}

	return one.arg
}

// idle reads how long grains of an implementation are kept without calls, 0 for as long as the silo says.
func (c *checker) idle(pos token.Pos) time.Duration {
	one := c.directives.argument(pos, "idle")
	if one == nil {
		return 0
	}

	d, err := time.ParseDuration(one.arg)
	switch {
	case err != nil:
		c.report(one.pos, "//grain:idle %s: that is no duration: write one as 30s, 5m or 1h30m", one.arg)
	case d < time.Second || d > maxIdle:
		c.report(one.pos, "//grain:idle %s: a grain is kept for a second at least, and for a year at most: write a duration between, as 5m", one.arg)
	}

	return d
}

// expire reads how long a state is kept after its last write, 0 for ever.
func (c *checker) expire(pos token.Pos) time.Duration {
	const day = 24 * time.Hour
	one := c.directives.argument(pos, "expire")
	if one == nil {
		return 0
	}

	d, _ := time.ParseDuration(one.arg) // 0 after an error
	if number, ok := strings.CutSuffix(one.arg, "d"); ok {
		days, _ := strconv.ParseUint(number, 10, 16) // 0, or too many
		d = time.Duration(days) * day
	}

	if d < time.Second || d > 36525*day {
		c.report(one.pos, "//grain:expire %s: write a duration between a second and 100 years, as 90s, 1h30m or 30d", one.arg)
	}

	return d
}
