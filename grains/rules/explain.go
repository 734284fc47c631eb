package rules

import (
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file explains to administrators which rules caused a denial. A request is denied only if no applicable rule allows it, so
// the explanation lists all the rules that an evaluation (book.go) looks up.

// callSite is the top of the call stack on which a rule was created.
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
		return b.explain("writing", a.Variable.Kind(), actionWrite, actionUpdate, actionAdd, actionRemove)
	case a.Method == "":
		return b.explain("committing a state of", kind, actionCommit)
	default:
		return b.explain("calling "+a.Method+" of", kind, action(a.Method))
	}
}

// ExplainRead is ExplainAccess for a read.
func (b *Book) ExplainRead(r wire.Reading) string {
	switch kind := r.Variable.Kind(); {
	case r.View != "":
		return b.explain("reading the view", r.View, actionFollow, actionGroup)
	case r.Keys && r.Variable.Key() != "":
		return b.explain("holding a range of", kind, actionRange, actionList)
	case r.Keys:
		return b.explain("listing the keys of", kind, actionList)
	default:
		return b.explain("reading", kind, actionRead)
	}
}

func (b *Book) explain(operation, kind string, actions ...action) string {
	var specific []*Rule
	for _, a := range actions {
		specific = append(specific, b.index[ruleKey{kind, a}]...)
	}

	general := b.index[ruleKey{"", actionAdmin}]
	if !b.hasRules[kind] {
		general = slices.Concat(general, b.index[ruleKey{"", actionOthers}])
	}

	if len(specific) > 0 {
		return "Refused by " + describe(append(specific, general...)) + "."
	}

	message := fmt.Sprintf("No rule exists for %s %s.", operation, kind)
	if len(general) > 0 {
		message += " It was also refused by " + describe(general) + "."
	}

	return message
}

func describe(rules []*Rule) string {
	var texts []string
	for _, r := range rules {
		if text := fmt.Sprintf("rules.%s at %v", r.name, r.site); !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
	}

	return strings.Join(texts, ", ")
}
