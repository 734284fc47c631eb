package rules

import (
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file tells administrators which rules are behind a denial. A request is denied only if no rule about it allows it, so those
// are all the rules that a verdict (book.go) looks up.

// callSite is the top of the stack on which a rule was made.
type callSite [8]uintptr

//go:noinline
func newCallSite() (s callSite) {
	runtime.Callers(2, s[:])
	return s
}

// String returns the directory, the file and the line of the first caller outside this package.
func (s callSite) String() string {
	for frames, more := runtime.CallersFrames(s[:]), true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if f.File != "" && !strings.Contains(f.Function, "/grains/rules.") {
			return fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(f.File)), path.Base(f.File), f.Line)
		}
	}

	return "an unknown line"
}

// ExplainAccess names the rules that have denied a call or a write, or says that none exists.
func (b *Book) ExplainAccess(a wire.Access) string {
	switch kind := a.Grain.Kind(); {
	case !a.Variable.IsZero():
		return b.explain("writing", a.Variable.Kind(), writes, updates, gives, takes)
	case a.Method == "":
		return b.explain("committing a state of", kind, commits)
	default:
		return b.explain("calling "+a.Method+" of", kind, action(a.Method))
	}
}

// ExplainRead is ExplainAccess for a read.
func (b *Book) ExplainRead(r wire.Reading) string {
	switch kind := r.Variable.Kind(); {
	case r.View != "":
		return b.explain("reading the view", r.View, follows, groups)
	case r.Keys && r.Variable.Key() != "":
		return b.explain("holding a range of", kind, ranges, lists)
	case r.Keys:
		return b.explain("listing the keys of", kind, lists)
	default:
		return b.explain("reading", kind, reads)
	}
}

func (b *Book) explain(doing, kind string, actions ...action) string {
	var own []*Rule
	for _, a := range actions {
		own = append(own, b.about[subject{kind, a}]...)
	}

	general := b.about[subject{"", everything}]
	if !b.ruled[kind] {
		general = slices.Concat(general, b.about[subject{"", unruled}])
	}

	if len(own) > 0 {
		return "Refused by " + describe(append(own, general...)) + "."
	}

	none := fmt.Sprintf("No rule exists for %s %s.", doing, kind)
	if len(general) > 0 {
		none += " It was also refused by " + describe(general) + "."
	}

	return none
}

func describe(all []*Rule) string {
	var texts []string
	for _, r := range all {
		if text := fmt.Sprintf("rules.%s at %v", r.name, r.site); !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
	}

	return strings.Join(texts, ", ")
}
