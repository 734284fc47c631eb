package check

import (
	"go/token"
	"go/types"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file reads the directives that take at most one value: the traits (properties such as ReadOnly) and limits of a method, the
// version and the kind of an interface, and the durations of //grain:idle and //grain:expire. It also recognises methods that
// return an iterator, which have the trait Stream. readMethod, readInterface and readImpl call these functions. Each function
// reports an invalid value, and an absent directive yields the default.

// maxIdleTime is the longest duration that //grain:idle accepts: a year.
const maxIdleTime = 365 * 24 * time.Hour

// Traits describe how a method is called. Each is set by the directive of the same name, except for Stream, which means that the
// method returns an iterator.
type Traits struct{ ReadOnly, Reentrant, OneWay, Idempotent, Reminder, Durable, Stream bool }

// Names lists the traits by the names of their fields in package wire.
func (t Traits) Names() []string {
	var all []string
	for _, trait := range []struct {
		set  bool
		name string
	}{
		{t.ReadOnly, "ReadOnly"}, {t.Reentrant, "Reentrant"}, {t.OneWay, "OneWay"}, {t.Idempotent,
			"Idempotent"}, {t.Stream, "Stream"}, {t.Reminder, "Reminder"}, {t.Durable, "Durable"},
	} {
		if trait.set {
			all = append(all, trait.name)
		}
	}

	return all
}

// directives returns the names of the directives that set the traits, such as "readonly".
func (t Traits) directives() []string {
	t.Stream = false
	names := t.Names()
	for n, name := range names {
		names[n] = strings.ToLower(name)
	}

	return names
}

// readTraits reads the directives above a method of i. checkConflicts reports contradictions later, once the method's results are
// known.
func (c *checker) readTraits(i *Interface, f *types.Func) Traits {
	has := func(word string) bool { return c.directives.has(f.Pos(), "//grain:", word) }
	return Traits{
		ReadOnly: has("readonly"), Reentrant: has("reentrant") || i.Reentrant, OneWay: has("oneway"),
		Idempotent: has("idempotent"), Reminder: has("reminder"), Durable: has("durable"),
	}
}

// Limits holds the values of //grain:timeout and //grain:tries (the maximum number of attempts). Zero means the default.
type Limits struct {
	Timeout time.Duration
	Tries   int
}

// readLimits reads //grain:timeout and //grain:tries above a method. isHandler is true if silos call the method by themselves: it
// is durable, a reminder or subscribed. Other methods must not have limits.
func (c *checker) readLimits(pos token.Pos, isHandler bool) (l Limits) {
	timeout := c.directives.withArgument(pos, "timeout")
	attempts := c.directives.withArgument(pos, "tries")
	for _, directive := range []*directive{timeout, attempts} {
		if directive != nil && !isHandler {
			c.report(directive.pos, "%s belongs directly above %s: the caller's context bounds other calls", directive.spec, targetHandler)
			return l
		}
	}

	var err error
	if timeout != nil {
		l.Timeout, err = time.ParseDuration(timeout.arg)
		if err != nil || l.Timeout < time.Millisecond || l.Timeout > maxIdleTime {
			c.report(timeout.pos, "//grain:timeout %s: write a duration between a millisecond and a year, as 30s, 5m or 1h30m", timeout.arg)
		}
	}

	if attempts != nil {
		l.Tries, err = strconv.Atoi(attempts.arg)
		if err != nil || l.Tries < 1 || l.Tries > 1e9 {
			c.report(attempts.pos, "//grain:tries %s: write a whole number from 1 to 1000000000: //grain:tries 5", attempts.arg)
		}
	}

	return l
}

// isReminder reports whether silos can call a method on a schedule.
func isReminder(m *Method) bool {
	if len(m.Params) != 1 || m.Result != nil || m.Stream || m.OneWay || m.ReadOnly {
		return false
	}
	_, tick := load.Is(m.Params[0].Type.Go, wirePath, "Tick")
	return tick
}

// checkConflicts reports directives of a method that contradict each other or its signature.
func (c *checker) checkConflicts(pos token.Pos, fullName string, m *Method) {
	if m.Ordered {
		checkOrderedConflicts(c, pos, fullName, m)
		return
	}

	switch {
	case m.Reminder && !isReminder(m):
		_, name, _ := strings.Cut(fullName, ".")
		c.report(pos, "method %s is //grain:reminder, and silos could not call it: it should be %s(ctx context.Context, "+
			"t grains.Tick) error, without //grain:oneway and //grain:readonly", fullName, name)
	case m.Durable && (m.Result != nil || m.Stream || m.OneWay || m.ReadOnly || m.Reminder):
		c.report(pos, "method %s is //grain:durable, so it runs when its caller has gone on: it returns an error alone, "+
			"and is neither //grain:oneway nor //grain:readonly nor //grain:reminder", fullName)
	case m.OneWay && m.Stream:
		c.report(pos, "method %s is //grain:oneway and returns an iterator: nobody waits for it, so nobody could read it; remove the directive", fullName)
	case m.OneWay && m.Result != nil:
		c.report(pos, "method %s is //grain:oneway and returns a result (%s): nobody waits for it, so nobody would get it; "+
			"return an error alone, or remove the directive", fullName, c.typeString(m.Result.Go))
	}

	if m.OneWay && m.Idempotent {
		c.report(pos, "method %s is both %s: what nobody waits for is sent once, and never again; remove one", fullName, directiveList("oneway", "idempotent"))
	}
	if m.OneWay && m.ReadOnly {
		c.report(pos, "method %s is both %s: what nobody waits for and what changes nothing does nothing; remove one",
			fullName, directiveList("oneway", "readonly"))
	}
}

// iteratorElement returns T if a method's only result is an iter.Seq2[T, error], and nil otherwise. It reports any other form of
// iterator.
func (c *checker) iteratorElement(pos token.Pos, fullName string, results *types.Tuple) types.Type {
	if !returnsIterator(results) {
		return nil
	}

	if yieldParams := yieldParamsOf(results.At(0).Type()); len(yieldParams) == 2 {
		c.report(pos, "method %s returns %s, which is an iterator by another name: write iter.Seq2[%s, %s] itself",
			fullName, c.typeString(results.At(0).Type()), c.typeString(yieldParams[0]), c.typeString(yieldParams[1]))
		return nil
	}

	args, isSeq2 := load.Is(results.At(0).Type(), "iter", "Seq2")
	switch {
	case !isSeq2:
		seqArgs, _ := load.Is(results.At(0).Type(), "iter", "Seq")
		c.report(pos, "method %s returns an iter.Seq, which has no place for an error, and every call can fail: return an iter.Seq2[%s, error]",
			fullName, c.typeString(seqArgs[0]))
	case !isError(args[1]):
		c.report(pos,
			"method %s returns an iterator whose second values are not errors: return an iter.Seq2[T, error], where T is a struct of the two, say", fullName)
	case results.Len() > 1:
		c.report(pos, "method %s returns more than an iterator: return the %s alone, whose elements have errors", fullName, c.typeString(results.At(0).Type()))
	default:
		return args[0]
	}

	return nil
}

// returnsIterator reports whether the first result is an iterator of any form, allowed or not.
func returnsIterator(results *types.Tuple) bool {
	return results.Len() > 0 && (isIterSeq(results.At(0).Type()) || len(yieldParamsOf(results.At(0).Type())) == 2)
}

// yieldParamsOf returns the parameter types of yield if t has the form func(yield func(…) bool), but is neither iter.Seq
// nor iter.Seq2. It returns nil for any other type.
func yieldParamsOf(t types.Type) (yieldParams []types.Type) {
	s, ok := t.Underlying().(*types.Signature)
	if !ok || isIterSeq(t) || s.Params().Len() != 1 || s.Results().Len() != 0 {
		return nil
	}

	yield, ok := s.Params().At(0).Type().Underlying().(*types.Signature)
	if !ok || yield.Results().Len() != 1 || !types.Identical(yield.Results().At(0).Type(), types.Typ[types.Bool]) {
		return nil
	}

	for v := range yield.Params().Variables() {
		yieldParams = append(yieldParams, v.Type())
	}

	return yieldParams
}

func isIterSeq(t types.Type) bool {
	_, seq := load.Is(t, "iter", "Seq")
	_, seq2 := load.Is(t, "iter", "Seq2")
	return seq || seq2
}

// readVersion reads the version of an interface, or returns 0 if it has none.
func (c *checker) readVersion(pos token.Pos) uint32 {
	directive := c.directives.withArgument(pos, "version")
	if directive == nil {
		return 0
	}

	n, err := strconv.ParseUint(directive.arg, 10, 32)
	if err != nil || n == 0 {
		c.report(directive.pos, "//grain:version %s: a version is a whole number from 1 on: //grain:version 2", directive.arg)
	}

	return uint32(n)
}

// readKind returns the name by which silos know the grains of an interface: the argument of its //grain:kind, or
// package.Interface. The interface may belong to another package.
func (c *checker) readKind(iface *types.TypeName) string {
	defaultKind := load.Prefix(iface.Pkg()) + "." + iface.Name()
	directive := c.directives.withArgument(iface.Pos(), "kind")
	if directive == nil {
		return defaultKind
	}

	for part := range strings.SplitSeq(directive.arg, ".") {
		if !token.IsIdentifier(part) {
			c.report(directive.pos, "//grain:kind %s: a kind is a name, or several with dots between them: //grain:kind %s", directive.arg, defaultKind)
			return defaultKind
		}
	}

	return directive.arg
}

// readIdle reads how long grains of an implementation stay active without calls. Zero means the silo's default.
func (c *checker) readIdle(pos token.Pos) time.Duration {
	directive := c.directives.withArgument(pos, "idle")
	if directive == nil {
		return 0
	}

	d, err := time.ParseDuration(directive.arg)
	switch {
	case err != nil:
		c.report(directive.pos, "//grain:idle %s: that is not a duration: write one as 30s, 5m or 1h30m", directive.arg)
	case d < time.Second || d > maxIdleTime:
		c.report(directive.pos,
			"//grain:idle %s: a grain is kept for a second at least, and for a year at most: write a duration between, as 5m", directive.arg)
	}

	return d
}

// readExpire reads the TTL of a state after its last write. Zero means that the state never expires.
func (c *checker) readExpire(pos token.Pos) time.Duration {
	const day = 24 * time.Hour
	directive := c.directives.withArgument(pos, "expire")
	if directive == nil {
		return 0
	}

	d, _ := time.ParseDuration(directive.arg) // 0 after an error
	if number, ok := strings.CutSuffix(directive.arg, "d"); ok {
		days, _ := strconv.ParseUint(number, 10, 16) // after an error this is 0 or too large, and is rejected below
		d = time.Duration(days) * day
	}

	if d < time.Second || d > 36525*day {
		c.report(directive.pos, "//grain:expire %s: write a duration between a second and 100 years, as 90s, 1h30m or 30d", directive.arg)
	}

	return d
}
